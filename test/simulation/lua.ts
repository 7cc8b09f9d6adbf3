import { requireEdited } from './requireEdited';

// Fengari clears every stack slot with `delete`, for which V8 leaves optimized code. That took a third of its time.
const { lauxlib, lua, lualib, to_luastring } = requireEdited(
    () => require('fengari'),
    (code) => code.replaceAll(/delete (L\.stack\[.+?\]);/g, '$1 = undefined;'),
);

/** A Redis reply. Error replies are thrown instead. */
export type Reply = string | number | null | Reply[];
/** Executes a Redis command. */
export type Call = (name: string, ...args: string[]) => Reply;

export const WRITE_COMMANDS = new Set(['del', 'pexpire', 'set', 'zadd', 'zrem', 'zremrangebyscore']);
const NONDETERMINISTIC_COMMANDS = new Set(['info', 'pttl', 'time']);

const L = lauxlib.luaL_newstate();
const KEYS = to_luastring('KEYS');
const ARGV = to_luastring('ARGV');
/** The Lua registry reference of each compiled script, by its source. */
const compiled = new Map<string, number>();
let redis: Call = () => null;
/**
 * What the running script has done so far. The interpreter enforces the rule of Redis 6.2 with
 * `lua-replicate-commands no`: a script may write after a nondeterministic command only if it has called
 * `redis.replicate_commands` before its first write.
 */
const history = new Set<'write' | 'nondeterministic' | 'replicate_commands'>();

// Load only libraries that Redis provides. The io library would also open stdin.
for (const name of ['base', 'math', 'string', 'table'] as const) {
    lualib[`luaopen_${name}`](L);
    lua.lua_setglobal(L, to_luastring(name));
}
lua.lua_createtable(L, 0, 3);
// No command that the scripts send through pcall can fail here, so both share one implementation.
for (const name of ['call', 'pcall']) {
    lua.lua_pushjsfunction(L, redisCall);
    lua.lua_setfield(L, -2, to_luastring(name));
}
lua.lua_pushjsfunction(L, replicateCommands);
lua.lua_setfield(L, -2, to_luastring('replicate_commands'));
lua.lua_setglobal(L, to_luastring('redis'));

/** Runs a script as Redis does, with KEYS, ARGV and `redis.call`. */
export function runScript(call: Call, source: string, keys: string[], args: string[]): Reply {
    redis = call;
    history.clear();
    if (!compiled.has(source)) {
        if (lauxlib.luaL_loadstring(L, to_luastring(source)) !== 0) throw new Error(lua.lua_tojsstring(L, -1));
        compiled.set(source, lauxlib.luaL_ref(L, lua.LUA_REGISTRYINDEX));
    }
    push(keys);
    lua.lua_setglobal(L, KEYS);
    push(args);
    lua.lua_setglobal(L, ARGV);
    lua.lua_rawgeti(L, lua.LUA_REGISTRYINDEX, compiled.get(source));
    const hasFailed = lua.lua_pcall(L, 0, 1, 0) !== 0;
    const reply = pop();
    if (hasFailed) throw new Error(`ERR ${String(reply)}`);
    return reply;
}

/** Implements `redis.call`. */
function redisCall(): number {
    const args: string[] = [];
    for (let index = 2; index <= lua.lua_gettop(L); index += 1) args.push(argumentAt(index));
    try {
        const name = argumentAt(1);
        recordCommand(name);
        push(redis(name, ...args));
        return 1;
    } catch (error) {
        push((error as Error).message);
        return lua.lua_error(L);
    }
}

/** Implements `redis.replicate_commands`. */
function replicateCommands(): number {
    if (!history.has('write')) history.add('replicate_commands');
    return 0;
}

/** @throws if the script may not run this command after those in its {@link history} */
function recordCommand(name: string): void {
    if (NONDETERMINISTIC_COMMANDS.has(name)) history.add('nondeterministic');
    if (!WRITE_COMMANDS.has(name)) return;
    if (history.has('nondeterministic') && !history.has('replicate_commands')) {
        throw new Error(`${name} follows a nondeterministic command, without redis.replicate_commands`);
    }
    history.add('write');
}

/** Reads an argument of a command. Unlike in a reply, a number keeps its fraction. */
function argumentAt(index: number): string {
    return lua.lua_type(L, index) === lua.LUA_TNUMBER
        ? String(lua.lua_tonumber(L, index))
        : lua.lua_tojsstring(L, index);
}

/** Pushes a value. Numbers become doubles, as in Redis, because Fengari's integers have only 32 bits. */
function push(value: Reply): void {
    if (value === null) lua.lua_pushboolean(L, false);
    else if (typeof value === 'number') lua.lua_pushnumber(L, value);
    else if (typeof value === 'string') lua.lua_pushstring(L, Buffer.from(value, 'latin1'));
    else {
        lua.lua_createtable(L, value.length, 0);
        for (const [index, item] of value.entries()) {
            push(item);
            lua.lua_rawseti(L, -2, index + 1);
        }
    }
}

/** Pops a value and converts it as Redis does: numbers are truncated, and an array ends at its first nil. */
function pop(): Reply {
    const type = lua.lua_type(L, -1);
    let value: Reply = null;
    if (type === lua.LUA_TNUMBER) value = Math.trunc(lua.lua_tonumber(L, -1));
    else if (type === lua.LUA_TSTRING) value = lua.lua_tojsstring(L, -1);
    else if (type === lua.LUA_TBOOLEAN) value = lua.lua_toboolean(L, -1) ? 1 : null;
    else if (type !== lua.LUA_TNIL) {
        value = [];
        while (lua.lua_rawgeti(L, -1, value.length + 1) !== lua.LUA_TNIL) value.push(pop());
        lua.lua_pop(L, 1);
    }
    lua.lua_pop(L, 1);
    return value;
}
