/*
 * Selects and orders the files of `npm test`. The options that every run of Mocha shares are in package.json. The list
 * cannot be there too, because Mocha would add it to a single file that is named on the command line.
 */
const { readdirSync } = require('node:fs');
const { sep } = require('node:path');

// These tests connect only to local servers. With this variable, Node.js parses all trusted certificates at the start
// of each process, and the tests start hundreds of processes.
delete process.env.NODE_EXTRA_CA_CERTS;

/**
 * The workers take the files in this order. The slow ones start first, so that none of them runs on alone at the end.
 * A file goes with the longest prefix that it matches.
 */
const ORDER = [
    'simulation/',
    'cli/',
    'examples/',
    'search/',
    'contract/',
    'docs/',
    'unit/cluster/router.',
    'unit/holding/memory-usage.',
    'unit/stores/memory-store.',
    '', // Every other file, such as the integration tests.
    'unit/',
];

function positionOf(file) {
    const [longest] = ORDER.filter((prefix) => file.startsWith(prefix)).sort((a, b) => b.length - a.length);
    return ORDER.indexOf(longest);
}

const files = readdirSync('obj/test', { recursive: true })
    .map((file) => file.replaceAll(sep, '/'))
    // The mutants test the checkers rather than the lock, and run with `npm run test:mutants`.
    // The instructions need a registry, and run with `npm run test:instructions`.
    .filter((file) => file.endsWith('.test.js') && !/^(mutants|instructions)\//.test(file))
    .sort((a, b) => positionOf(a) - positionOf(b) || a.localeCompare(b));

module.exports = {
    require: './obj/test/support/providePrograms.js',
    spec: files.map((file) => `obj/test/${file}`),
};
