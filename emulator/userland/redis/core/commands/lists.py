"""Commands for lists, including the blocking ones."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import (
    Blocked,
    Command,
    deadline,
    option_value,
    span,
)
from podwire.emulator.userland.redis.core.resp import NULL_LIST, OK, Reply
from podwire.emulator.userland.redis.core.values import SYNTAX, CommandError, List, parse_int

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call

_OUT_OF_RANGE: Final = "ERR value is out of range, must be positive"


def _push(*, left: bool, existing: bool = False) -> Command:
    def run(call: Call, args: Args) -> Reply:
        key, *values = args
        if existing and call.lookup(key, List) is None:
            return 0
        found = call.make(key, List)
        if left:
            found[:0] = values[::-1]
        else:
            found += values
        call.changed(key, len(values))
        return len(found)

    return Command(run, -3, "wm", 1, 1)


def _take(call: Call, key: bytes, found: List, count: int, *, left: bool) -> list[Reply]:
    """Remove elements from one end, in the order in which they go."""
    part = found[:count] if left else found[::-1][:count]
    del found[slice(0, count) if left else slice(max(0, len(found) - count), None)]
    call.changed(key, len(part))
    return list(part)


def _pop(name: str, *, left: bool) -> Command:
    def run(call: Call, args: Args) -> Reply:
        if len(args) > 2:
            raise CommandError(f"ERR wrong number of arguments for '{name}' command")
        count = parse_int(args[1], _OUT_OF_RANGE) if len(args) == 2 else 1
        if count < 0:
            raise CommandError(_OUT_OF_RANGE)
        found = call.lookup(args[0], List)
        if found is None:
            return None if len(args) == 1 else NULL_LIST
        taken = _take(call, args[0], found, count, left=left)
        return taken if len(args) == 2 else taken[0]

    return Command(run, -2, "w", 1, 1)


def _llen(call: Call, args: Args) -> Reply:
    return len(call.lookup(args[0], List) or ())


def _lrange(call: Call, args: Args) -> Reply:
    parse_int(args[1]), parse_int(args[2])
    found = call.lookup(args[0], List) or List()
    start, stop = span(len(found), args[1], args[2])
    return list(found[start:stop])


def _lindex(call: Call, args: Args) -> Reply:
    found = call.lookup(args[0], List)
    index = parse_int(args[1]) if found is not None else 0
    return found[index] if found is not None and -len(found) <= index < len(found) else None


def _lset(call: Call, args: Args) -> Reply:
    found = call.lookup(args[0], List)
    if found is None:
        raise CommandError("ERR no such key")
    index = parse_int(args[1])
    if not -len(found) <= index < len(found):
        raise CommandError("ERR index out of range")
    found[index] = args[2]
    call.changed(args[0])
    return OK


def _ltrim(call: Call, args: Args) -> Reply:
    parse_int(args[1]), parse_int(args[2])
    found = call.lookup(args[0], List)
    if found is not None:
        start, stop = span(len(found), args[1], args[2])
        found[:] = found[start:stop]
        call.changed(args[0])
    return OK


def _lrem(call: Call, args: Args) -> Reply:
    key, count, value = args[0], parse_int(args[1]), args[2]
    found = call.lookup(key, List)
    if found is None:
        return 0
    places = [at for at, each in enumerate(found) if each == value]
    if count:
        places = places[:count] if count > 0 else places[count:]
    removed = set(places)
    found[:] = [each for at, each in enumerate(found) if at not in removed]
    call.changed(key, len(places))
    return len(places)


def _linsert(call: Call, args: Args) -> Reply:
    key, where, pivot, value = args
    if where.upper() not in (b"BEFORE", b"AFTER"):
        raise CommandError(SYNTAX)
    found = call.lookup(key, List)
    if found is None:
        return 0
    if pivot not in found:
        return -1
    found.insert(found.index(pivot) + (where.upper() == b"AFTER"), value)
    call.changed(key)
    return len(found)


def _lpos(call: Call, args: Args) -> Reply:
    key, value, *options = args
    rank, count, length = 1, -1, 0
    for at in range(0, len(options), 2):
        number = option_value(options, at)
        match options[at].upper():
            case b"RANK":
                rank = parse_int(number)
                if not rank:
                    raise CommandError(
                        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the "
                        "second ... or use negative to start from the end of the list"
                    )
            case b"COUNT":
                count = parse_int(number, "ERR COUNT can't be negative")
                if count < 0:
                    raise CommandError("ERR COUNT can't be negative")
            case b"MAXLEN":
                length = parse_int(number, "ERR MAXLEN can't be negative")
                if length < 0:
                    raise CommandError("ERR MAXLEN can't be negative")
            case _:
                raise CommandError(SYNTAX)
    found = call.lookup(key, List) or List()
    places = range(len(found)) if rank > 0 else range(len(found) - 1, -1, -1)
    hits = [at for at in places[: length or None] if found[at] == value][abs(rank) - 1 :]
    if count < 0:
        return hits[0] if hits else None
    return list(hits[: count or None])


def _side(word: bytes) -> bool:
    if word.upper() not in (b"LEFT", b"RIGHT"):
        raise CommandError(SYNTAX)
    return word.upper() == b"LEFT"


def _move(call: Call, source: bytes, target: bytes, take: bytes, put: bytes) -> bytes | None:
    from_left, to_left = _side(take), _side(put)
    found = call.lookup(source, List)
    if found is None:
        return None
    call.lookup(target, List)
    value = found[0 if from_left else -1]
    _take(call, source, found, 1, left=from_left)
    there = call.make(target, List)
    there.insert(0 if to_left else len(there), value)
    call.changed(target)
    call.replicate([b"LMOVE", source, target, take, put])
    return value


def _lmove(call: Call, args: Args) -> Reply:
    return _move(call, args[0], args[1], args[2], args[3])


def _rpoplpush(call: Call, args: Args) -> Reply:
    return _move(call, args[0], args[1], b"RIGHT", b"LEFT")


def _blmove(call: Call, args: Args) -> Reply:
    until = deadline(call, args[4])
    value = _move(call, args[0], args[1], args[2], args[3])
    if value is None:
        raise Blocked([args[0]], until, lambda: None)
    return value


def _brpoplpush(call: Call, args: Args) -> Reply:
    return _blmove(call, [*args[:2], b"RIGHT", b"LEFT", args[2]])


def _blocking_pop(*, left: bool) -> Command:
    def run(call: Call, args: Args) -> Reply:
        *keys, timeout = args
        until = deadline(call, timeout)
        for key in keys:
            found = call.lookup(key, List)
            if found is not None:
                call.replicate([b"LPOP" if left else b"RPOP", key])
                return [key, *_take(call, key, found, 1, left=left)]
        raise Blocked(keys, until, lambda: NULL_LIST)

    return Command(run, -3, "w", 1, -2)


COMMANDS: Final = {
    "lpush": _push(left=True),
    "rpush": _push(left=False),
    "lpushx": _push(left=True, existing=True),
    "rpushx": _push(left=False, existing=True),
    "lpop": _pop("lpop", left=True),
    "rpop": _pop("rpop", left=False),
    "llen": Command(_llen, 2, "r", 1, 1),
    "lrange": Command(_lrange, 4, "r", 1, 1),
    "lindex": Command(_lindex, 3, "r", 1, 1),
    "lset": Command(_lset, 4, "wm", 1, 1),
    "ltrim": Command(_ltrim, 4, "w", 1, 1),
    "lrem": Command(_lrem, 4, "w", 1, 1),
    "linsert": Command(_linsert, 5, "wm", 1, 1),
    "lpos": Command(_lpos, -3, "r", 1, 1),
    "lmove": Command(_lmove, 5, "wm", 1, 2),
    "rpoplpush": Command(_rpoplpush, 3, "wm", 1, 2),
    "blmove": Command(_blmove, 6, "wm", 1, 2),
    "brpoplpush": Command(_brpoplpush, 4, "wm", 1, 2),
    "blpop": _blocking_pop(left=True),
    "brpop": _blocking_pop(left=False),
}
