import type { Scenario as ScenarioOf } from '../../Scenario';
import type { World, WorldOptions } from '../World';

export type Scenario = ScenarioOf<World> & WorldOptions;

export type Scenarios = Readonly<Record<string, Scenario>>;
