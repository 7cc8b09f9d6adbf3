import type { Scenarios } from './common';
import { FAILOVERS } from './failovers';
import { MEMBERSHIP } from './membership';
import { OUTAGES } from './outages';
import { STALE } from './stale';
import { STRANGERS } from './strangers';

/** The groups with the slowest scenarios come first. */
export const SENTINEL_SCENARIOS: Scenarios = { ...OUTAGES, ...MEMBERSHIP, ...STRANGERS, ...FAILOVERS, ...STALE };
