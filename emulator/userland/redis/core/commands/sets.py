"""Commands for sets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import Command
from podwire.emulator.userland.redis.core.commands.keys import cursor_of, random_members, scan
from podwire.emulator.userland.redis.core.resp import Members, Reply
from podwire.emulator.userland.redis.core.values import SYNTAX, CommandError, Set, parse_int

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.redis.core.call import Args, Call

    Combine = Callable[[list[Set]], Set]

_OUT_OF_RANGE: Final = "ERR value is out of range, must be positive"


def _set(call: Call, key: bytes) -> Set:
    return call.lookup(key, Set) or Set()


def _sadd(call: Call, args: Args) -> Reply:
    found = call.make(args[0], Set)
    before = len(found)
    found.update(dict.fromkeys(args[1:]))
    call.changed(args[0], len(found) - before)
    return len(found) - before


def _srem(call: Call, args: Args) -> Reply:
    found = _set(call, args[0])
    removed = sum(found.pop(each, b"") is None for each in args[1:])
    call.changed(args[0], removed)
    return removed


def _smembers(call: Call, args: Args) -> Reply:
    return Members(_set(call, args[0]).members())


def _smismember(call: Call, args: Args) -> Reply:
    found = _set(call, args[0])
    return [int(each in found) for each in args[1:]]


def _smove(call: Call, args: Args) -> Reply:
    source, target, member = args
    found = call.lookup(source, Set)
    if found is None:
        return 0
    call.lookup(target, Set)
    if member not in found:
        return 0
    if source != target:
        del found[member]
        call.changed(source)
        call.make(target, Set)[member] = None
        call.changed(target)
    return 1


def _spop(call: Call, args: Args) -> Reply:
    count = parse_int(args[1], _OUT_OF_RANGE) if len(args) == 2 else 1
    if len(args) > 2:
        raise CommandError(SYNTAX)
    if count < 0:
        raise CommandError(_OUT_OF_RANGE)
    found = _set(call, args[0])
    taken = random_members(call, found.members(), count)
    for each in taken:
        del found[each]
    if taken:
        call.changed(args[0], len(taken))
        call.replicate([b"SREM", args[0], *taken])
    if len(args) == 2:
        return Members(taken)
    return taken[0] if taken else None


def _srandmember(call: Call, args: Args) -> Reply:
    if len(args) > 2:
        raise CommandError(SYNTAX)
    count = parse_int(args[1]) if len(args) == 2 else 1
    taken = random_members(call, _set(call, args[0]).members(), count)
    if len(args) == 2:
        return list(taken)
    return taken[0] if taken else None


def _union(sets: list[Set]) -> Set:
    return Set({each: None for found in sets for each in found})


def _intersection(sets: list[Set]) -> Set:
    first, *others = sets
    return Set({each: None for each in first if all(each in other for other in others)})


def _difference(sets: list[Set]) -> Set:
    first, *others = sets
    return Set({each: None for each in first if not any(each in other for other in others)})


def _combined(combine: Combine) -> Command:
    def run(call: Call, args: Args) -> Reply:
        return Members(combine([_set(call, key) for key in args]).members())

    return Command(run, -2, "r", 1, -1)


def _stored(combine: Combine) -> Command:
    def run(call: Call, args: Args) -> Reply:
        target, *sources = args
        result = combine([_set(call, key) for key in sources])
        if result:
            call.put(target, result)
        else:
            call.remove(target)
        return len(result)

    return Command(run, -3, "wm", 1, -1)


def _sintercard(call: Call, args: Args) -> Reply:
    count = parse_int(args[0], "ERR numkeys should be greater than 0")
    if count <= 0:
        raise CommandError("ERR numkeys should be greater than 0")
    if count > len(args) - 1:
        raise CommandError("ERR Number of keys can't be greater than number of args")
    keys, options, limit = args[1 : count + 1], args[count + 1 :], 0
    if options:
        if len(options) != 2 or options[0].upper() != b"LIMIT":
            raise CommandError(SYNTAX)
        limit = parse_int(options[1], "ERR LIMIT can't be negative")
        if limit < 0:
            raise CommandError("ERR LIMIT can't be negative")
    found = len(_intersection([_set(call, key) for key in keys]))
    return min(found, limit) if limit else found


def _sscan(call: Call, args: Args) -> Reply:
    cursor_of(args[1])
    found = _set(call, args[0])
    if not found:
        return [b"0", []]
    cursor, members = scan(found.members(), args[1:])
    return [cursor, list(members)]


COMMANDS: Final = {
    "sadd": Command(_sadd, -3, "wm", 1, 1),
    "srem": Command(_srem, -3, "w", 1, 1),
    "smembers": Command(_smembers, 2, "r", 1, 1),
    "sismember": Command(lambda call, args: int(args[1] in _set(call, args[0])), 3, "r", 1, 1),
    "smismember": Command(_smismember, -3, "r", 1, 1),
    "scard": Command(lambda call, args: len(_set(call, args[0])), 2, "r", 1, 1),
    "smove": Command(_smove, 4, "w", 1, 2),
    "spop": Command(_spop, -2, "w", 1, 1),
    "srandmember": Command(_srandmember, -2, "r", 1, 1),
    "sunion": _combined(_union),
    "sinter": _combined(_intersection),
    "sdiff": _combined(_difference),
    "sunionstore": _stored(_union),
    "sinterstore": _stored(_intersection),
    "sdiffstore": _stored(_difference),
    "sintercard": Command(_sintercard, -3, "r"),
    "sscan": Command(_sscan, -3, "r", 1, 1),
}
