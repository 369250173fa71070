"""Commands for hashes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import Command, checked
from podwire.emulator.userland.redis.core.commands.keys import cursor_of, random_members, scan
from podwire.emulator.userland.redis.core.resp import OK, Pairs, Reply
from podwire.emulator.userland.redis.core.values import (
    SYNTAX,
    CommandError,
    Hash,
    add_decimal,
    parse_int,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call


def _hash(call: Call, key: bytes) -> Hash:
    return call.lookup(key, Hash) or Hash()


def _store(call: Call, args: Args, name: str) -> int:
    if len(args) % 2 == 0:
        raise CommandError(f"ERR wrong number of arguments for '{name}' command")
    found = call.make(args[0], Hash)
    before = len(found)
    found.update(zip(args[1::2], args[2::2], strict=True))
    call.changed(args[0], len(args) // 2)
    return len(found) - before


def _hset(call: Call, args: Args) -> Reply:
    return _store(call, args, "hset")


def _hmset(call: Call, args: Args) -> Reply:
    _store(call, args, "hmset")
    return OK


def _hsetnx(call: Call, args: Args) -> Reply:
    if args[1] in _hash(call, args[0]):
        return 0
    return _store(call, args, "hsetnx")


def _hget(call: Call, args: Args) -> Reply:
    return _hash(call, args[0]).get(args[1])


def _hmget(call: Call, args: Args) -> Reply:
    found = _hash(call, args[0])
    return [found.get(name) for name in args[1:]]


def _hgetall(call: Call, args: Args) -> Reply:
    return Pairs(each for pair in _hash(call, args[0]).items() for each in pair)


def _hdel(call: Call, args: Args) -> Reply:
    found = _hash(call, args[0])
    removed = sum(found.pop(name, None) is not None for name in args[1:])
    call.changed(args[0], removed)
    return removed


def _hincrby(call: Call, args: Args) -> Reply:
    by = parse_int(args[2])
    old = parse_int(_hash(call, args[0]).get(args[1], b"0"), "ERR hash value is not an integer")
    new = checked(old + by)
    call.make(args[0], Hash)[args[1]] = b"%d" % new
    call.changed(args[0])
    return new


def _hincrbyfloat(call: Call, args: Args) -> Reply:
    if args[2].lower().lstrip(b"+-") in (b"inf", b"infinity"):
        raise CommandError("ERR value is NaN or Infinity")
    add_decimal(b"0", args[2])
    old = _hash(call, args[0]).get(args[1], b"0")
    new = add_decimal(old, args[2], "ERR hash value is not a float")
    call.make(args[0], Hash)[args[1]] = new
    call.changed(args[0])
    call.replicate([b"HSET", args[0], args[1], new])
    return new


def _hrandfield(call: Call, args: Args) -> Reply:
    found = _hash(call, args[0])
    if len(args) == 1:
        return call.server.rng.choice(list(found)) if found else None
    with_values = len(args) == 3 and args[2].upper() == b"WITHVALUES"
    if len(args) > 2 and not with_values:
        raise CommandError(SYNTAX)
    names = random_members(call, list(found), parse_int(args[1]))
    if not with_values:
        return list(names)
    return [each for name in names for each in (name, found[name])]


def _hscan(call: Call, args: Args) -> Reply:
    cursor_of(args[1])
    found = _hash(call, args[0])
    if not found:
        return [b"0", []]
    cursor, names = scan(list(found), args[1:])
    return [cursor, [each for name in names for each in (name, found[name])]]


COMMANDS: Final = {
    "hset": Command(_hset, -4, "wm", 1, 1),
    "hmset": Command(_hmset, -4, "wm", 1, 1),
    "hsetnx": Command(_hsetnx, 4, "wm", 1, 1),
    "hget": Command(_hget, 3, "r", 1, 1),
    "hmget": Command(_hmget, -3, "r", 1, 1),
    "hgetall": Command(_hgetall, 2, "r", 1, 1),
    "hdel": Command(_hdel, -3, "w", 1, 1),
    "hlen": Command(lambda call, args: len(_hash(call, args[0])), 2, "r", 1, 1),
    "hexists": Command(lambda call, args: int(args[1] in _hash(call, args[0])), 3, "r", 1, 1),
    "hkeys": Command(lambda call, args: list(_hash(call, args[0])), 2, "r", 1, 1),
    "hvals": Command(lambda call, args: list(_hash(call, args[0]).values()), 2, "r", 1, 1),
    "hstrlen": Command(
        lambda call, args: len(_hash(call, args[0]).get(args[1], b"")), 3, "r", 1, 1
    ),
    "hincrby": Command(_hincrby, 4, "wm", 1, 1),
    "hincrbyfloat": Command(_hincrbyfloat, 4, "wm", 1, 1),
    "hrandfield": Command(_hrandfield, -2, "r", 1, 1),
    "hscan": Command(_hscan, -3, "r", 1, 1),
}
