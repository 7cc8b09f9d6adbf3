/** Finds the calls of the lock in printed code, and evaluates those arguments that a configuration can reject. */
import { runInThisContext } from 'node:vm';
import { assert } from 'chai';
import ts from 'typescript5';
import type { AcquireOptions, LockConfig } from '../../src';

export interface PrintedCall {
    readonly method: string;
    /** The key as the code spells it, which identifies the recipe in a failure. */
    readonly key: string;
    readonly options: AcquireOptions;
}

/** Where each method takes its options, or its TTL if it has no options. */
const OPTIONS_POSITIONS = new Map([
    ...['withLock', 'tryWithLock', 'acquire', 'tryAcquire', 'campaign', 'acquireLock', 'tryAcquireLock'].map(
        (method) => [method, 2] as const,
    ),
    ['resume', 3],
    ['renew', 3],
]);

/** Their values come from the application, and no configuration rejects them. */
const IGNORED_OPTIONS = ['signal', 'owner', 'timeout'];

export function callsIn(code: string): PrintedCall[] {
    const nodes = parse(code);
    return nodes.filter(ts.isCallExpression).flatMap(({ expression, arguments: args }) => {
        const [, method = ''] = /\block\.(\w+)$/.exec(expression.getText()) ?? [];
        const position = OPTIONS_POSITIONS.get(method);
        if (position === undefined) return [];
        const takesCallback = ['withLock', 'tryWithLock', 'campaign'].includes(method);
        const argument = (takesCallback ? args.slice(0, -1) : args)[position];
        const value = argument === undefined ? {} : evaluate(argument, nodes);
        const options = typeof value === 'number' ? { ttl: value } : (value as AcquireOptions);
        return [{ method, key: args[1]?.getText() ?? '', options }];
    });
}

/** Returns the configurations that the code passes to the constructor as plain objects. */
export function configurationsIn(code: string): LockConfig[] {
    const nodes = parse(code);
    return nodes
        .filter(ts.isNewExpression)
        .flatMap(({ expression, arguments: args = [] }) => (expression.getText() === 'RedisLock' ? args : []))
        .filter(ts.isObjectLiteralExpression)
        .map((argument) => runInThisContext(`(${argument.getText()})`) as LockConfig);
}

/** Returns all nodes of the code's syntax tree. */
function parse(code: string): ts.Node[] {
    const flatten = (node: ts.Node): ts.Node[] => [node, ...node.getChildren().flatMap(flatten)];
    return flatten(ts.createSourceFile('printed.ts', code, ts.ScriptTarget.Latest, true));
}

/** Follows the constants that `nodes` declare. Throws for a value that is unknown, so that no call goes unchecked. */
function evaluate(node: ts.Node, nodes: readonly ts.Node[]): unknown {
    if (ts.isObjectLiteralExpression(node)) {
        const entries = node.properties.flatMap((property): [string, unknown][] => {
            if (ts.isSpreadAssignment(property)) return Object.entries(evaluate(property.expression, nodes) as object);
            const name = property.name.getText();
            if (IGNORED_OPTIONS.includes(name)) return [];
            return [[name, evaluate(ts.isPropertyAssignment(property) ? property.initializer : property.name, nodes)]];
        });
        return Object.fromEntries(entries);
    }
    const constant = nodes.filter(ts.isVariableDeclaration).find(({ name }) => name.getText() === node.getText());
    if (constant === undefined) return runInThisContext(node.getText());
    return evaluate(constant.initializer ?? assert.fail(`${node.getText()} has no value.`), nodes);
}
