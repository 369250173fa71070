"""Commands for strings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import Command, checked, option_value, span
from podwire.emulator.userland.redis.core.resp import MAX_BULK_BYTES, OK, Reply
from podwire.emulator.userland.redis.core.values import (
    SYNTAX,
    CommandError,
    add_decimal,
    parse_int,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call

TOO_LONG: Final = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"
# Unit in milliseconds, and whether the time is a date.
EXPIRY_OPTIONS: Final = {
    b"EX": (1000, False), b"PX": (1, False), b"EXAT": (1000, True), b"PXAT": (1, True),
}  # fmt: skip


def expiry_ms(call: Call, option: bytes, text: bytes, name: str) -> int:
    """The Unix time of ``EX 10`` and the like; raises CommandError."""
    unit, absolute = EXPIRY_OPTIONS[option]
    number = parse_int(text)
    time_ms = number * unit + (0 if absolute else call.now_ms)
    if number <= 0 or time_ms >= 2**63:
        raise CommandError(f"ERR invalid expire time in '{name}' command")
    return time_ms


def _get(call: Call, args: Args) -> Reply:
    return call.lookup(args[0], bytes)


def _set(call: Call, args: Args) -> Reply:
    key, value, *options = args
    expires: int | None = None
    flags: set[bytes] = set()
    at = 0
    while at < len(options):
        option = options[at].upper()
        if option in EXPIRY_OPTIONS and not flags & {b"KEEPTTL", b"EXPIRES"}:
            expires = expiry_ms(call, option, option_value(options, at), "set")
            flags.add(b"EXPIRES")
            at += 1
        elif option in (b"NX", b"XX", b"GET", b"KEEPTTL"):
            flags.add(option)
        else:
            raise CommandError(SYNTAX)
        at += 1
    if {b"NX", b"XX"} <= flags or {b"KEEPTTL", b"EXPIRES"} <= flags:
        raise CommandError(SYNTAX)
    old = call.lookup(key, bytes) if b"GET" in flags else None
    exists = call.find(key) is not None
    if (b"NX" in flags and exists) or (b"XX" in flags and not exists):
        return old
    call.put(key, value, keep_expiry=b"KEEPTTL" in flags)
    if expires is not None:
        call.store.expire_at(call.db, key, expires)
        call.replicate([b"SET", key, value, b"PXAT", b"%d" % expires])
    return old if b"GET" in flags else OK


def _setnx(call: Call, args: Args) -> Reply:
    if call.find(args[0]) is not None:
        return 0
    call.put(args[0], args[1])
    return 1


def _set_for(name: str, option: bytes) -> Command:
    def run(call: Call, args: Args) -> Reply:
        key, time, value = args
        expires = expiry_ms(call, option, time, name)
        call.put(key, value)
        call.store.expire_at(call.db, key, expires)
        call.replicate([b"SET", key, value, b"PXAT", b"%d" % expires])
        return OK

    return Command(run, 4, "wm", 1, 1)


def _getset(call: Call, args: Args) -> Reply:
    old = call.lookup(args[0], bytes)
    call.put(args[0], args[1])
    return old


def _getdel(call: Call, args: Args) -> Reply:
    old = call.lookup(args[0], bytes)
    if old is not None:
        call.remove(args[0])
    return old


def _getex(call: Call, args: Args) -> Reply:
    key, *options = args
    expires: int | None = None
    option = options[0].upper() if options else b""
    if option in EXPIRY_OPTIONS and len(options) == 2:
        expires = expiry_ms(call, option, options[1], "getex")
    elif options and (option != b"PERSIST" or len(options) > 1):
        raise CommandError(SYNTAX)
    value = call.lookup(key, bytes)
    if value is not None and expires is not None:
        call.store.expire_at(call.db, key, expires)
        call.changed(key)
        call.replicate([b"PEXPIREAT", key, b"%d" % expires])
    elif value is not None and options and call.db.expires.pop(key, None) is not None:
        call.changed(key)
        call.replicate([b"PERSIST", key])
    return value


def _mget(call: Call, args: Args) -> Reply:
    found = [call.find(key) for key in args]
    return [value if isinstance(value, bytes) else None for value in found]


def _pairs(args: Args, name: str) -> list[tuple[bytes, bytes]]:
    if len(args) % 2:
        raise CommandError(f"ERR wrong number of arguments for '{name}' command")
    return list(zip(args[::2], args[1::2], strict=True))


def _mset(call: Call, args: Args) -> Reply:
    for key, value in _pairs(args, "mset"):
        call.put(key, value)
    return OK


def _msetnx(call: Call, args: Args) -> Reply:
    pairs = _pairs(args, "msetnx")
    if any(call.find(key) is not None for key, _ in pairs):
        return 0
    for key, value in pairs:
        call.put(key, value)
    return 1


def _append(call: Call, args: Args) -> Reply:
    value = (call.lookup(args[0], bytes) or b"") + args[1]
    if len(value) > MAX_BULK_BYTES:
        raise CommandError(TOO_LONG)
    call.put(args[0], value, keep_expiry=True)
    return len(value)


def _strlen(call: Call, args: Args) -> Reply:
    return len(call.lookup(args[0], bytes) or b"")


def _getrange(call: Call, args: Args) -> Reply:
    parse_int(args[1]), parse_int(args[2])
    value = call.lookup(args[0], bytes) or b""
    start, stop = span(len(value), args[1], args[2])
    return value[start:stop]


def _setrange(call: Call, args: Args) -> Reply:
    key, offset, part = args[0], parse_int(args[1]), args[2]
    if offset < 0:
        raise CommandError("ERR offset is out of range")
    value = call.lookup(key, bytes) or b""
    if not part:
        return len(value)
    if offset + len(part) > MAX_BULK_BYTES:
        raise CommandError(TOO_LONG)
    call.store.memory.grow(max(0, offset - len(value)))
    value = value[:offset].ljust(offset, b"\0") + part + value[offset + len(part) :]
    call.put(key, value, keep_expiry=True)
    return len(value)


def _step(call: Call, key: bytes, by: int) -> Reply:
    value = call.lookup(key, bytes)
    old = 0 if value is None else parse_int(value)
    new = checked(old + by)
    call.put(key, b"%d" % new, keep_expiry=True)
    return new


def _incrbyfloat(call: Call, args: Args) -> Reply:
    value = call.lookup(args[0], bytes)
    new = add_decimal(b"0" if value is None else value, args[1])
    call.put(args[0], new, keep_expiry=True)
    call.replicate([b"SET", args[0], new, b"KEEPTTL"])
    return new


def _bit_offset(text: bytes) -> int:
    error = "ERR bit offset is not an integer or out of range"
    offset = parse_int(text, error)
    if not 0 <= offset < MAX_BULK_BYTES * 8:
        raise CommandError(error)
    return offset


def _setbit(call: Call, args: Args) -> Reply:
    offset = _bit_offset(args[1])
    if args[2] not in (b"0", b"1"):
        raise CommandError("ERR bit is not an integer or out of range")
    value = bytearray(call.lookup(args[0], bytes) or b"")
    byte, mask = offset // 8, 0x80 >> offset % 8
    missing = max(0, byte + 1 - len(value))
    call.store.memory.grow(missing)
    value += bytes(missing)
    old = int(bool(value[byte] & mask))
    value[byte] = value[byte] | mask if args[2] == b"1" else value[byte] & ~mask
    call.put(args[0], bytes(value), keep_expiry=True)
    return old


def _getbit(call: Call, args: Args) -> Reply:
    offset = _bit_offset(args[1])
    value = call.lookup(args[0], bytes) or b""
    byte = value[offset // 8] if offset // 8 < len(value) else 0
    return int(bool(byte & 0x80 >> offset % 8))


def _bitcount(call: Call, args: Args) -> Reply:
    value = call.lookup(args[0], bytes)
    if value is None:
        return 0
    if len(args) == 1:
        return int.from_bytes(value).bit_count()
    if len(args) in (3, 4):
        parse_int(args[1]), parse_int(args[2])
    unit = args[3].upper() if len(args) == 4 else b"BYTE"
    if len(args) not in (3, 4) or unit not in (b"BYTE", b"BIT"):
        raise CommandError(SYNTAX)
    if unit == b"BYTE":
        start, stop = span(len(value), args[1], args[2])
        return int.from_bytes(value[start:stop]).bit_count()
    start, stop = span(len(value) * 8, args[1], args[2])
    return f"{int.from_bytes(value):0{len(value) * 8}b}"[start:stop].count("1")


def _by(sign: int) -> Command:
    def run(call: Call, args: Args) -> Reply:
        by = sign * parse_int(args[1])
        return _step(call, args[0], checked(by, "ERR decrement would overflow"))

    return Command(run, 3, "wm", 1, 1)


COMMANDS: Final = {
    "get": Command(_get, 2, "r", 1, 1),
    "set": Command(_set, -3, "wm", 1, 1),
    "setnx": Command(_setnx, 3, "wm", 1, 1),
    "setex": _set_for("setex", b"EX"),
    "psetex": _set_for("psetex", b"PX"),
    "getset": Command(_getset, 3, "wm", 1, 1),
    "getdel": Command(_getdel, 2, "w", 1, 1),
    "getex": Command(_getex, -2, "w", 1, 1),
    "mget": Command(_mget, -2, "r", 1, -1),
    "mset": Command(_mset, -3, "wm", 1, -1, 2),
    "msetnx": Command(_msetnx, -3, "wm", 1, -1, 2),
    "append": Command(_append, 3, "wm", 1, 1),
    "strlen": Command(_strlen, 2, "r", 1, 1),
    "getrange": Command(_getrange, 4, "r", 1, 1),
    "substr": Command(_getrange, 4, "r", 1, 1),
    "setrange": Command(_setrange, 4, "wm", 1, 1),
    "incr": Command(lambda call, args: _step(call, args[0], 1), 2, "wm", 1, 1),
    "decr": Command(lambda call, args: _step(call, args[0], -1), 2, "wm", 1, 1),
    "incrby": _by(1),
    "decrby": _by(-1),
    "incrbyfloat": Command(_incrbyfloat, 3, "wm", 1, 1),
    "setbit": Command(_setbit, 4, "wm", 1, 1),
    "getbit": Command(_getbit, 3, "r", 1, 1),
    "bitcount": Command(_bitcount, -2, "r", 1, 1),
}
