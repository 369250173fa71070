"""RDB files: a server's whole data, as replicas get it and as it is saved.

Files are written in version 6, that of Redis 2.8, which every later Redis reads.  All versions up
to 12 (Redis 7.4) are read, except for the data types that this server lacks.
"""

from __future__ import annotations

import math
import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.userland.redis.core.packed import intset, listpack, unpack_lzf, ziplist
from podwire.emulator.userland.redis.core.resp import MAX_BULK_BYTES
from podwire.emulator.userland.redis.core.store import MAX_MEMORY_BYTES, Database
from podwire.emulator.userland.redis.core.values import Hash, List, Set, SortedSet, cost_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.userland.redis.core.values import Value

_CHECKSUM_BYTES: Final = 8
_NEWEST: Final = 12
# Kinds of values.
_STRING, _LIST, _SET, _ZSET, _HASH, _ZSET_2 = range(6)
_LIST_ZIPLIST, _SET_INTSET, _ZSET_ZIPLIST, _HASH_ZIPLIST, _QUICKLIST = range(10, 15)
_HASH_LISTPACK, _ZSET_LISTPACK, _QUICKLIST_2, _SET_LISTPACK = 16, 17, 18, 20
# Other marks.
_FUNCTION, _MODULE, _IDLE, _FREQUENCY = 245, 247, 248, 249
_AUX, _SIZES, _EXPIRES_MS, _EXPIRES_S, _SELECT, _END = range(250, 256)


def _length(size: int) -> bytes:
    if size < 1 << 6:
        return bytes([size])
    if size < 1 << 14:
        return struct.pack(">H", size | 0x4000)
    return struct.pack(">BI", 0x80, size)


def _text(data: bytes) -> bytes:
    return _length(len(data)) + data


def _score(score: float) -> bytes:
    if math.isinf(score):
        return b"\xfe" if score > 0 else b"\xff"
    text = f"{score:.17g}".encode()
    return bytes([len(text)]) + text


def _written(value: Value) -> tuple[int, bytes]:
    match value:
        case bytes():
            return _STRING, _text(value)
        case List():
            return _LIST, _length(len(value)) + b"".join(map(_text, value))
        case Set():
            return _SET, _length(len(value)) + b"".join(map(_text, value))
        case Hash():
            pairs = (_text(each) for pair in value.items() for each in pair)
            return _HASH, _length(len(value)) + b"".join(pairs)
        case SortedSet():
            pairs = (_text(member) + _score(score) for score, member in value.order)
            return _ZSET, _length(len(value)) + b"".join(pairs)


def dump(databases: Iterable[Database]) -> bytes:
    """The file of these databases."""
    out = bytearray(b"REDIS0006")
    for db in databases:
        if not db.values:
            continue
        out += bytes([_SELECT]) + _length(db.number)
        for key, value in db.values.items():
            expires = db.expires.get(key)
            if expires is not None:
                out += struct.pack("<Bq", _EXPIRES_MS, expires)
            kind, data = _written(value)
            out += bytes([kind]) + _text(key) + data
    # A checksum of 0 means that there is none.
    return bytes(out) + bytes([_END]) + bytes(_CHECKSUM_BYTES)


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def rest(self) -> bytes:
        return self._data[self._at :]

    def take(self, size: int) -> bytes:
        part = self._data[self._at : self._at + size]
        if len(part) != size:
            raise WireError("truncated RDB file")
        self._at += size
        return part

    def number(self, form: str) -> int:
        found: int = struct.unpack(form, self.take(struct.calcsize(form)))[0]
        return found

    def _head(self) -> tuple[int, bool]:
        """Read a length and False, or the number of a string's special encoding and True."""
        first = self.number("B")
        if first >> 6 == 0:
            return first, False
        if first >> 6 == 1:
            return (first & 0x3F) << 8 | self.number("B"), False
        if first >> 6 == 3:
            return first & 0x3F, True
        return self.number(">Q" if first == 0x81 else ">I"), False

    def integer(self) -> int:
        """Read a number that is encoded like a length, but counts nothing in the file."""
        value, encoded = self._head()
        if encoded:
            raise WireError("invalid length in an RDB file")
        return value

    def length(self) -> int:
        size = self.integer()
        # Every element takes a byte or more.
        if size > len(self._data):
            raise WireError("invalid length in an RDB file")
        return size

    def text(self) -> bytes:
        size, encoded = self._head()
        if not encoded:
            return self.take(size)
        if size < 3:
            return b"%d" % self.number(("<b", "<h", "<i")[size])
        packed, size = self.length(), self._head()[0]
        if size > MAX_BULK_BYTES:
            raise WireError(f"a value in an RDB file is longer than {MAX_BULK_BYTES} bytes")
        return unpack_lzf(self.take(packed), size)

    def score(self) -> float:
        size = self.number("B")
        if size >= 253:
            return (math.nan, math.inf, -math.inf)[size - 253]
        return float(self.take(size))

    def value(self, kind: int) -> Value:
        if kind == _STRING:
            return self.text()
        if kind in (_LIST, _SET):
            items = [self.text() for _ in range(self.length())]
            return List(items) if kind == _LIST else Set(dict.fromkeys(items))
        if kind == _HASH:
            return Hash((self.text(), self.text()) for _ in range(self.length()))
        if kind == _ZSET:
            return SortedSet([(self.text(), self.score()) for _ in range(self.length())])
        if kind == _ZSET_2:
            return SortedSet([(self.text(), self._double()) for _ in range(self.length())])
        if kind == _QUICKLIST:
            return List(x for _ in range(self.length()) for x in ziplist(self.text()))
        if kind == _QUICKLIST_2:
            return List(x for _ in range(self.length()) for x in self._node())
        return self._packed(kind)

    def _double(self) -> float:
        found: float = struct.unpack("<d", self.take(8))[0]
        return found

    def _node(self) -> Iterable[bytes]:
        """A node of a list: one long element, or several packed ones."""
        plain = self.length() == 1
        data = self.text()
        return [data] if plain else listpack(data)

    def _packed(self, kind: int) -> Value:
        if kind in (_LIST_ZIPLIST, _ZSET_ZIPLIST, _HASH_ZIPLIST):
            items = list(ziplist(self.text()))
        elif kind in (_HASH_LISTPACK, _ZSET_LISTPACK, _SET_LISTPACK):
            items = list(listpack(self.text()))
        elif kind == _SET_INTSET:
            items = list(intset(self.text()))
        else:
            raise WireError(f"an RDB file has a value of the unsupported type {kind}")
        if kind == _LIST_ZIPLIST:
            return List(items)
        if kind in (_SET_INTSET, _SET_LISTPACK):
            return Set(dict.fromkeys(items))
        if len(items) % 2:
            raise WireError("an RDB file has a name without a value")
        pairs = zip(items[::2], items[1::2], strict=True)
        if kind in (_HASH_LISTPACK, _HASH_ZIPLIST):
            return Hash(pairs)
        return SortedSet([(member, float(score)) for member, score in pairs])


def load(data: bytes) -> list[Database]:
    """The databases of a file; raises WireError."""
    return _load(_Reader(data))


def load_preamble(data: bytes) -> tuple[list[Database], bytes]:
    """Like ``load``, and also return what follows the snapshot and its checksum."""
    reader = _Reader(data)
    databases = _load(reader)
    reader.take(_CHECKSUM_BYTES)
    return databases, reader.rest()


def _load(reader: _Reader) -> list[Database]:
    head = reader.take(9)
    if head[:5] != b"REDIS" or not head[5:].isdigit() or int(head[5:]) > _NEWEST:
        raise WireError(f"not an RDB file of version {_NEWEST} or older: it begins with {head!r}")
    try:
        return _databases(reader)
    except ValueError as error:
        raise WireError(f"invalid number in an RDB file: {error}") from None


def _databases(reader: _Reader) -> list[Database]:
    db = Database(0)
    found = {0: db}
    expires: int | None = None
    size = 0
    while (kind := reader.number("B")) != _END:
        if kind == _SELECT:
            db = found.setdefault(number := reader.length(), Database(number))
        elif kind == _EXPIRES_MS:
            expires = reader.number("<q")
        elif kind == _EXPIRES_S:
            expires = reader.number("<i") * 1000
        elif kind in (_AUX, _SIZES, _FUNCTION, _IDLE, _FREQUENCY):
            _skip(reader, kind)
        elif kind == _MODULE:
            raise WireError("an RDB file contains module data")
        else:
            key = reader.text()
            db.values[key] = value = reader.value(kind)
            size += len(key) + cost_of(value)
            if size > MAX_MEMORY_BYTES:
                raise WireError(f"an RDB file has more than {MAX_MEMORY_BYTES} bytes of data")
            if expires is not None:
                db.expires[key] = expires
            expires = None
    return [each for each in found.values() if each.values]


def _skip(reader: _Reader, kind: int) -> None:
    """Pass over what this server does not keep."""
    if kind == _FREQUENCY:
        reader.take(1)
    elif kind == _IDLE:
        reader.integer()
    elif kind == _SIZES:
        reader.length(), reader.length()
    else:
        for _ in range(2 if kind == _AUX else 1):
            reader.text()
