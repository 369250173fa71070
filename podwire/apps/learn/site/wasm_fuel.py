"""Adds a limit on function calls to a WebAssembly module: nothing else can interrupt it.

Every function first decrements an exported global, and traps if that is zero.  The global comes
last, so no index changes, and the instructions need not be parsed.
"""

from __future__ import annotations

from typing import Final

# The name of the global, a mutable 32-bit integer.  It begins at its largest value.
FUEL: Final = b"fuel"
_HEADER_BYTES: Final = 8
_GLOBALS: Final = 6
_EXPORTS: Final = 7
_CODE: Final = 10
_GLOBAL_KIND: Final = b"\x03"
# i32, mutable, i32.const -1, end
_DEFINITION: Final = b"\x7f\x01\x41\x7f\x0b"


def with_fuel(module: bytes) -> bytes:
    """Return the limited module; it must define a global, and import none."""
    sections: list[tuple[int, bytes]] = []
    at = _HEADER_BYTES
    while at < len(module):
        content, end = _read_sized(module, at + 1)
        sections.append((module[at], content))
        at = end
    index = _number(_read_number(dict(sections)[_GLOBALS], 0)[0])
    changes = {
        _GLOBALS: lambda content: _appended(content, _DEFINITION),
        _EXPORTS: lambda content: _appended(content, _sized(FUEL) + _GLOBAL_KIND + index),
        _CODE: lambda content: _metered(content, index),
    }
    return module[:_HEADER_BYTES] + b"".join(
        bytes([kind]) + _sized(changes[kind](content) if kind in changes else content)
        for kind, content in sections
    )


def _metered(code: bytes, index: bytes) -> bytes:
    """Return the code section with a check after the locals of each function."""
    get, put = b"\x23" + index, b"\x24" + index
    # get, i32.eqz, if, unreachable, end; get, i32.const 1, i32.sub, set
    check = get + b"\x45\x04\x40\x00\x0b" + get + b"\x41\x01\x6b" + put
    count, at = _read_number(code, 0)
    parts = [_number(count)]
    for _ in range(count):
        body, at = _read_sized(code, at)
        groups, start = _read_number(body, 0)
        for _ in range(groups):
            start = _read_number(body, start)[1] + 1  # a count and a type
        parts.append(_sized(body[:start] + check + body[start:]))
    return b"".join(parts)


def _appended(vector: bytes, item: bytes) -> bytes:
    count, at = _read_number(vector, 0)
    return _number(count + 1) + vector[at:] + item


def _read_number(data: bytes, at: int) -> tuple[int, int]:
    """Return an unsigned LEB128 number, and the index after it."""
    value = shift = 0
    while True:
        value |= (data[at] & 0x7F) << shift
        at, shift = at + 1, shift + 7
        if data[at - 1] < 0x80:
            return value, at


def _read_sized(data: bytes, at: int) -> tuple[bytes, int]:
    size, at = _read_number(data, at)
    return data[at : at + size], at + size


def _number(value: int) -> bytes:
    low, high = value & 0x7F, value >> 7
    return bytes([low | 0x80]) + _number(high) if high else bytes([low])


def _sized(data: bytes) -> bytes:
    return _number(len(data)) + data
