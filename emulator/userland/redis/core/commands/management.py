"""Server commands: state, configuration, and operations on all keys."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import Command, text_of
from podwire.emulator.userland.redis.core.config import SEVERAL, ConfigError
from podwire.emulator.userland.redis.core.info import info_text
from podwire.emulator.userland.redis.core.resp import OK, Pairs, Reply, Simple, Verbatim
from podwire.emulator.userland.redis.core.values import (
    OVERHEAD_BYTES,
    SYNTAX,
    CommandError,
    cost_of,
    parse_int,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call

_CONFIG_HELP: Final = (
    "CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "GET <pattern>",
    "    Return parameters matching the glob-like <pattern> and their values.",
    "SET <directive> <value>",
    "    Set the configuration <directive> to <value>.",
    "RESETSTAT",
    "    Reset statistics reported by the INFO command.",
    "REWRITE",
    "    Rewrite the configuration file.",
    "HELP",
    "    Prints this help.",
)


def _unknown(container: str, verb: bytes) -> CommandError:
    return CommandError(f"ERR unknown subcommand '{text_of(verb)}'. Try {container} HELP.")


def _info(call: Call, args: Args) -> Reply:
    return Verbatim(info_text(call.server, [text_of(each) for each in args]).encode())


def _config(call: Call, args: Args) -> Reply:
    verb, rest = text_of(args[0]).lower(), args[1:]
    if verb not in ("get", "set", "resetstat", "rewrite", "help"):
        raise _unknown("CONFIG", args[0])
    if (verb == "get" and not rest) or (verb == "set" and len(rest) < 2):
        raise CommandError(f"ERR wrong number of arguments for 'config|{verb}' command")
    if verb == "get":
        found = call.server.config.matching(rest)
        return Pairs(each.encode() for pair in found.items() for each in pair)
    if verb == "set":
        return _config_set(call, rest)
    if verb == "resetstat":
        server = call.server
        server.commands = server.connections = server.hits = server.misses = 0
        return OK
    if verb == "rewrite":
        raise CommandError("ERR The server is running without a config file")
    return [Simple(line) for line in _CONFIG_HELP]


def _config_set(call: Call, args: Args) -> Reply:
    if len(args) % 2:
        raise CommandError(SYNTAX)
    config = call.server.config
    before = dict(config.values)
    seen: set[bytes] = set()
    for name, value in zip(args[::2], args[1::2], strict=True):
        words = text_of(value).split() or [""]
        if len(words) > 1 and text_of(name).lower() not in SEVERAL:
            words = [text_of(value)]
        try:
            if name in seen:
                raise ConfigError("duplicate parameter")
            seen.add(name)
            config.set(text_of(name), words, running=True)
        except ConfigError as error:
            config.values = before
            if "Bad directive" in str(error):
                raise CommandError(
                    f"ERR Unknown option or number of arguments for CONFIG SET - '{text_of(name)}'"
                ) from None
            raise CommandError(
                f"ERR CONFIG SET failed (possibly related to argument '{text_of(name)}') - {error}"
            ) from None
    call.server.apply_limits()
    return OK


def _flush(call: Call, args: Args, numbers: list[int]) -> Reply:
    if len(args) > 1 or (args and args[0].upper() not in (b"SYNC", b"ASYNC")):
        raise CommandError(SYNTAX)
    for number in numbers:
        db = call.store.database(number)
        call.server.flushed(db)
        db.values.clear()
        db.expires.clear()
    # Replicas get the command even if there was nothing.
    call.changes += 1
    return OK


def _flushall(call: Call, args: Args) -> Reply:
    return _flush(call, args, [db.number for db in call.store])


def _flushdb(call: Call, args: Args) -> Reply:
    return _flush(call, args, [call.client.db])


def _swapdb(call: Call, args: Args) -> Reply:
    first = parse_int(args[0], "ERR invalid first DB index")
    second = parse_int(args[1], "ERR invalid second DB index")
    call.store.swap(first, second)
    for number in (first, second):
        call.server.flushed(call.store.database(number))
    call.changes += 1
    return OK


def _dbsize(call: Call, args: Args) -> Reply:
    return len(call.db.values)


def _time(call: Call, args: Args) -> Reply:
    return [b"%d" % (call.now_ms // 1000), b"%d" % (call.now_ms % 1000 * 1000)]


def _save(call: Call, args: Args) -> Reply:
    call.server.save()
    return OK


def _bgsave(call: Call, args: Args) -> Reply:
    if args and [each.upper() for each in args] != [b"SCHEDULE"]:
        raise CommandError(SYNTAX)
    call.server.save()
    return Simple("Background saving started")


def _shutdown(call: Call, args: Args) -> Reply:
    words = {each.upper() for each in args}
    if words - {b"SAVE", b"NOSAVE", b"NOW", b"FORCE"} or {b"SAVE", b"NOSAVE"} <= words:
        raise CommandError(SYNTAX)
    call.server.stopping = b"SAVE" in words or (
        b"NOSAVE" not in words and bool(call.server.config.get("save"))
    )
    call.server.close(call.client)
    return OK


def _memory(call: Call, args: Args) -> Reply:
    match text_of(args[0]).lower():
        case "usage" if len(args) >= 2:
            value = call.find(args[1])
            if value is None:
                return None
            return len(args[1]) + 2 * OVERHEAD_BYTES + cost_of(value)
        case "usage":
            raise CommandError("ERR wrong number of arguments for 'memory|usage' command")
        case "purge":
            return OK
        case _:
            raise _unknown("MEMORY", args[0])


def _slowlog(call: Call, args: Args) -> Reply:
    """No command is slow here: the log is empty."""
    match text_of(args[0]).lower():
        case "get":
            return []
        case "len":
            return 0
        case "reset":
            return OK
        case _:
            raise _unknown("SLOWLOG", args[0])


def _acl(call: Call, args: Args) -> Reply:
    match text_of(args[0]).lower():
        case "whoami":
            return b"default"
        case "users":
            return [b"default"]
        case _:
            raise _unknown("ACL", args[0])


def _command(call: Call, args: Args) -> Reply:
    table = call.server.table
    if not args:
        return [_described(name, each) for name, each in table.items()]
    verb, rest = text_of(args[0]).lower(), args[1:]
    match verb:
        case "count" if rest:
            raise CommandError("ERR wrong number of arguments for 'command|count' command")
        case "count":
            return len(table)
        case "list":
            return [name.encode() for name in table]
        case "docs":
            return Pairs()
        case "info":
            names = [text_of(each).lower() for each in rest] or list(table)
            return [_described(name, table[name]) if name in table else None for name in names]
        case "getkeys" if len(rest) < 2:
            raise CommandError("ERR wrong number of arguments for 'command|getkeys' command")
        case "getkeys":
            command = table.get(text_of(rest[0]).lower())
            if command is None:
                raise CommandError("ERR Invalid command specified")
            keys = command.keys(rest)
            if not keys:
                raise CommandError("ERR The command has no key arguments")
            return list(keys)
        case _:
            raise _unknown("COMMAND", args[0])


def _described(name: str, command: Command) -> Reply:
    flags = [Simple("write" if "w" in command.flags else "readonly")]
    if "m" in command.flags:
        flags.append(Simple("denyoom"))
    step = command.step if command.first else 0
    return [name.encode(), command.arity, flags, command.first, command.last, step]


def _lolwut(call: Call, args: Args) -> Reply:
    return Verbatim(f"Redis ver. {call.server.version_text}\n".encode())


COMMANDS: Final = {
    "info": Command(_info, -1),
    "config": Command(_config, -2),
    "dbsize": Command(_dbsize, 1, "r"),
    "flushall": Command(_flushall, -1, "w"),
    "flushdb": Command(_flushdb, -1, "w"),
    "swapdb": Command(_swapdb, 3, "w"),
    "time": Command(_time, 1),
    "save": Command(_save, 1, "n"),
    "bgsave": Command(_bgsave, -1, "n"),
    "lastsave": Command(lambda call, args: call.server.saved_ms // 1000, 1),
    "shutdown": Command(_shutdown, -1, "n"),
    "memory": Command(_memory, -2, "r"),
    "slowlog": Command(_slowlog, -2),
    "acl": Command(_acl, -2),
    "command": Command(_command, -1),
    "lolwut": Command(_lolwut, -1),
}
