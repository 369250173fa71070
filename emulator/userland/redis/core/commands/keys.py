"""Commands for keys of any type: existence, expiry, names, iteration."""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import Command, checked, option_value, text_of
from podwire.emulator.userland.redis.core.patterns import compile_pattern
from podwire.emulator.userland.redis.core.resp import MAX_WORDS, OK, Failure, Reply, Simple
from podwire.emulator.userland.redis.core.values import (
    SYNTAX,
    CommandError,
    Hash,
    List,
    Set,
    SortedSet,
    encoding_of,
    kind_of,
    parse_int,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.userland.redis.core.call import Args, Call
    from podwire.emulator.userland.redis.core.values import Value

SCAN_COUNT: Final = 10
# Collections of up to this size are scanned in one answer, as those of compact encodings.
_AT_ONCE: Final = 128


def cursor_of(text: bytes) -> int:
    """The number of a cursor; like strtoul, it takes an empty text and negative numbers."""
    digits = text.removeprefix(b"-")
    if text and (not digits.isdigit() or len(digits) > 20 or int(digits) >= 2**64):
        raise CommandError("ERR invalid cursor")
    return int(text or b"0") % 2**64


def scan(
    items: Sequence[bytes], args: Args, *, call: Call | None = None, at_once: int = _AT_ONCE
) -> tuple[bytes, list[bytes]]:
    """The next cursor and items for ``CURSOR [MATCH pattern] [COUNT count]``.

    Items go in the order of a checksum and the cursor is one, so that an item that stays is found
    whatever is added or removed in between.  With ``call``, items are keys and TYPE is an option.
    """
    start = cursor_of(args[0])
    count, matches, kind = SCAN_COUNT, None, ""
    for at in range(1, len(args), 2):
        value = option_value(args, at)
        match args[at].upper():
            case b"COUNT":
                count = parse_int(value)
                if count < 1:
                    raise CommandError(SYNTAX)
            case b"MATCH":
                matches = compile_pattern(value).fullmatch
            case b"TYPE" if call is not None:
                kind = text_of(value).lower()
            case _:
                raise CommandError(SYNTAX)
    following = b"0"
    if len(items) > at_once and (start or len(items) > count):
        ordered = sorted((zlib.crc32(item), item) for item in items)
        ordered = [pair for pair in ordered if pair[0] >= start]
        end = min(count, len(ordered))
        while 0 < end < len(ordered) and ordered[end][0] == ordered[end - 1][0]:
            end += 1
        if end < len(ordered):
            following = b"%d" % ordered[end][0]
        items = [item for _, item in ordered[:end]]
    found = [item for item in items if matches is None or matches(item)]
    if call is not None:
        values = [(item, call.find(item)) for item in found]
        found = [
            item for item, value in values
            if value is not None and (not kind or kind_of(value) == kind)
        ]  # fmt: skip
    return following, found


def random_members(call: Call, members: Sequence[bytes], count: int) -> list[bytes]:
    """Different members at random; with a negative count, the same may come several times."""
    if not members:
        return []
    if count >= 0:
        return call.server.rng.sample(members, min(count, len(members)))
    if count < -MAX_WORDS:
        raise CommandError("ERR value is out of range")
    return call.server.rng.choices(members, k=-count)


def _del(call: Call, args: Args) -> Reply:
    return sum(call.remove(key) for key in args)


def _exists(call: Call, args: Args) -> Reply:
    return sum(call.find(key) is not None for key in args)


def _type(call: Call, args: Args) -> Reply:
    value = call.find(args[0])
    return Simple("none" if value is None else kind_of(value))


def _expire(name: str, unit: int, *, absolute: bool) -> Command:
    def run(call: Call, args: Args) -> Reply:
        key, text, *options = args
        flags = {each.upper() for each in options}
        for option in options:
            if option.upper() not in (b"NX", b"XX", b"GT", b"LT"):
                raise CommandError(f"ERR Unsupported option {text_of(option)}")
        if b"NX" in flags and len(flags) > 1:
            raise CommandError(
                "ERR NX and XX, GT or LT options at the same time are not compatible"
            )
        if {b"GT", b"LT"} <= flags:
            raise CommandError("ERR GT and LT options at the same time are not compatible")
        time_ms = parse_int(text) * unit + (0 if absolute else call.now_ms)
        checked(time_ms, f"ERR invalid expire time in '{name}' command")
        if call.find(key) is None:
            return 0
        old = call.db.expires.get(key)
        if (
            (b"NX" in flags and old is not None)
            or (b"XX" in flags and old is None)
            or (b"GT" in flags and (old is None or time_ms <= old))
            or (b"LT" in flags and old is not None and time_ms >= old)
        ):
            return 0
        if time_ms <= call.now_ms and not call.store.is_replica:
            call.remove(key)
            call.replicate([b"DEL", key])
            return 1
        call.store.expire_at(call.db, key, time_ms)
        call.changed(key)
        call.replicate([b"PEXPIREAT", key, b"%d" % time_ms])
        return 1

    return Command(run, -3, "w", 1, 1)


def _time_left(unit: int, *, absolute: bool = False) -> Command:
    def run(call: Call, args: Args) -> Reply:
        if call.find(args[0]) is None:
            return -2
        expires = call.db.expires.get(args[0])
        if expires is None:
            return -1
        left = expires if absolute else max(0, expires - call.now_ms)
        return (left + unit // 2) // unit if not absolute else left // unit

    return Command(run, 2, "r", 1, 1)


def _persist(call: Call, args: Args) -> Reply:
    if call.find(args[0]) is None or call.db.expires.pop(args[0], None) is None:
        return 0
    call.changed(args[0])
    return 1


def _keys(call: Call, args: Args) -> Reply:
    matches = compile_pattern(args[0]).fullmatch
    return [key for key in list(call.db.values) if matches(key) and call.find(key) is not None]


def _scan(call: Call, args: Args) -> Reply:
    cursor, keys = scan(list(call.db.values), args, call=call, at_once=0)
    return [cursor, list(keys)]


def _randomkey(call: Call, args: Args) -> Reply:
    alive = [key for key in list(call.db.values) if call.find(key) is not None]
    return call.server.rng.choice(alive) if alive else None


def _rename(call: Call, args: Args, *, replace: bool) -> bool:
    source, target = args
    value = call.find(source)
    if value is None:
        raise CommandError("ERR no such key")
    if not replace and call.find(target) is not None:
        return False
    if source != target:
        expires = call.db.expires.get(source)
        call.remove(source)
        call.db.expires.pop(target, None)
        call.db.values[target] = value
        if expires is not None:
            call.store.expire_at(call.db, target, expires)
        call.changed(target)
    return True


def _rename_any(call: Call, args: Args) -> Reply:
    _rename(call, args, replace=True)
    return OK


def copied(value: Value) -> Value:
    """A value that does not change with the first."""
    match value:
        case bytes():
            return value
        case SortedSet():
            return SortedSet(value.scores.items())
        case List():
            return List(value)
        case Hash():
            return Hash(value)
        case Set():
            return Set(value)


def _copy(call: Call, args: Args) -> Reply:
    source, target, *options = args
    number, replace, at = call.client.db, False, 0
    while at < len(options):
        match options[at].upper():
            case b"REPLACE":
                replace = True
            case b"DB":
                at += 1
                number = parse_int(option_value(options, at - 1))
            case _:
                raise CommandError(SYNTAX)
        at += 1
    return int(_transfer(call, source, number, target, replace=replace))


def _transfer(call: Call, source: bytes, number: int, target: bytes, *, replace: bool) -> bool:
    """Copy a key to another database or name."""
    there = call.store.database(number)
    if there is call.db and source == target:
        raise CommandError("ERR source and destination objects are the same")
    value = call.find(source)
    exists = target in there.values and not call.store.is_expired(there, target, call.now_ms)
    if value is None or (exists and not replace):
        return False
    expires = call.db.expires.get(source)
    here, call.db = call.db, there
    call.put(target, copied(value))
    call.db = here
    if isinstance(value, bytes):
        call.store.memory.grow(len(value))
    if expires is not None:
        call.store.expire_at(there, target, expires)
    return True


def _move(call: Call, args: Args) -> Reply:
    moved = _transfer(call, args[0], parse_int(args[1]), args[0], replace=False)
    return int(moved and call.remove(args[0]))


_OBJECT_HELP: Final = (
    "OBJECT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "ENCODING <key>",
    "    Return the kind of internal representation used in order to store the value",
    "    associated with a <key>.",
    "FREQ <key>",
    "    Return the access frequency index of the <key>. The returned integer is",
    "    proportional to the logarithm of the recent access frequency of the key.",
    "IDLETIME <key>",
    "    Return the idle time of the <key>, that is the approximated number of",
    "    seconds elapsed since the last access to the key.",
    "REFCOUNT <key>",
    "    Return the number of references of the value associated with the specified",
    "    <key>.",
    "HELP",
    "    Prints this help.",
)


def _object(call: Call, args: Args) -> Reply:
    verb = text_of(args[0]).lower()
    if verb == "help":
        return [Simple(line) for line in _OBJECT_HELP]
    if verb not in ("encoding", "refcount", "idletime", "freq"):
        raise CommandError(f"ERR unknown subcommand '{text_of(args[0])}'. Try OBJECT HELP.")
    if len(args) != 2:
        raise CommandError(f"ERR wrong number of arguments for 'object|{verb}' command")
    value = call.find(args[1])
    if value is None:
        return None
    if verb == "freq":
        return Failure(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please "
            "note that when switching between policies at runtime LRU and LFU data will take some "
            "time to adjust."
        )
    return encoding_of(value).encode() if verb == "encoding" else int(verb == "refcount")


COMMANDS: Final = {
    "del": Command(_del, -2, "w", 1, -1),
    "unlink": Command(_del, -2, "w", 1, -1),
    "exists": Command(_exists, -2, "r", 1, -1),
    "touch": Command(_exists, -2, "r", 1, -1),
    "type": Command(_type, 2, "r", 1, 1),
    "expire": _expire("expire", 1000, absolute=False),
    "pexpire": _expire("pexpire", 1, absolute=False),
    "expireat": _expire("expireat", 1000, absolute=True),
    "pexpireat": _expire("pexpireat", 1, absolute=True),
    "ttl": _time_left(1000),
    "pttl": _time_left(1),
    "expiretime": _time_left(1000, absolute=True),
    "pexpiretime": _time_left(1, absolute=True),
    "persist": Command(_persist, 2, "w", 1, 1),
    "keys": Command(_keys, 2, "r"),
    "scan": Command(_scan, -2, "r"),
    "randomkey": Command(_randomkey, 1, "r"),
    "rename": Command(_rename_any, 3, "w", 1, 2),
    "renamenx": Command(lambda call, args: int(_rename(call, args, replace=False)), 3, "w", 1, 2),
    "copy": Command(_copy, -3, "wm", 1, 2),
    "move": Command(_move, 3, "w", 1, 1),
    "object": Command(_object, -2, "r", 2, 2),
}
