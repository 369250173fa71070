"""Redis' protocol: requests as a server reads them, replies as it writes them.

A reply is a Python value: bytes, int, float, None, a list, or one of the classes below for replies
without a matching Python type.  RESP3 has maps, sets and doubles; RESP2 gets lists and text for
them.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PeerError

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

# The longest word of a request, and so the longest value.  Redis' proto-max-bulk-len is 512 MB;
# here all pods of a node share a process.
MAX_BULK_BYTES: Final = 4 * 1024 * 1024
# One request as a whole; Redis' client-query-buffer-limit is 1 GB.
MAX_REQUEST_BYTES: Final = 8 * 1024 * 1024
# PROTO_INLINE_MAX_SIZE of Redis.
MAX_INLINE_BYTES: Final = 64 * 1024
# Words of a request, as in Redis up to 6.2.
MAX_WORDS: Final = 1024 * 1024
# What waits to be sent to one client.  Redis has no limit for usual clients, and 256 MB for
# replicas; here a list of names could ask for the same long value a million times.
MAX_REPLY_BYTES: Final = 64 * 1024 * 1024
# The digits of the largest 64-bit integer.
_MAX_DIGITS: Final = 19


class ReplyTooLongError(PeerError):
    """More than MAX_REPLY_BYTES would wait for one client."""


class Simple(str):
    """A simple string: ``+OK``."""

    __slots__ = ()


class Failure(str):
    """An error: ``-ERR syntax error``."""

    __slots__ = ()


class Verbatim(bytes):
    """Text for people, which RESP3 marks as such: the answer to INFO."""

    __slots__ = ()


class Pairs(list["Reply"]):
    """Keys and values in turn: a map in RESP3."""

    __slots__ = ()


class Members(list["Reply"]):
    """A set in RESP3."""

    __slots__ = ()


class Push(list["Reply"]):
    """A message that answers no request."""

    __slots__ = ()


class Scored(list["Reply"]):
    """Members and scores in turn: pairs in RESP3."""

    __slots__ = ()


class NullList:
    """The null of commands that else answer with a list: ``*-1`` in RESP2."""

    __slots__ = ()


NULL_LIST: Final = NullList()
OK: Final = Simple("OK")
QUEUED: Final = Simple("QUEUED")
type Reply = bytes | int | float | Simple | Failure | NullList | Sequence[Reply] | None


def score_text(score: float, *, shortest: bool) -> bytes:
    """A double; since 7.2 the shortest text that reads back the same, before that 17 digits."""
    if math.isinf(score):
        return b"inf" if score > 0 else b"-inf"
    if score == int(score) and abs(score) < 1e17:
        return b"%d" % int(score)
    return (repr(score) if shortest else f"{score:.17g}").encode()


def encode(reply: Reply, out: bytearray, *, protocol: int = 2, shortest: bool = False) -> None:
    """Append a reply in RESP2 or RESP3."""
    if isinstance(reply, bytes):
        if protocol > 2 and isinstance(reply, Verbatim):
            out += b"=%d\r\ntxt:%b\r\n" % (len(reply) + 4, reply)
        else:
            out += b"$%d\r\n%b\r\n" % (len(reply), reply)
    elif isinstance(reply, Failure | Simple):
        text = reply.encode("utf-8", "surrogateescape").replace(b"\r", b" ").replace(b"\n", b" ")
        out += b"%b%b\r\n" % (b"-" if isinstance(reply, Failure) else b"+", text)
    elif isinstance(reply, int):
        out += b":%d\r\n" % reply
    elif isinstance(reply, float):
        text = score_text(reply, shortest=shortest)
        out += b",%b\r\n" % text if protocol > 2 else b"$%d\r\n%b\r\n" % (len(text), text)
    elif reply is None:
        out += b"_\r\n" if protocol > 2 else b"$-1\r\n"
    elif isinstance(reply, NullList):
        out += b"_\r\n" if protocol > 2 else b"*-1\r\n"
    else:
        assert not isinstance(reply, str)
        _encode_list(reply, out, protocol, shortest)


def _encode_list(reply: Sequence[Reply], out: bytearray, protocol: int, shortest: bool) -> None:
    count, mark = len(reply), b"*"
    if protocol > 2:
        if isinstance(reply, Pairs):
            count, mark = count // 2, b"%"
        elif isinstance(reply, Members):
            mark = b"~"
        elif isinstance(reply, Push):
            mark = b">"
        elif isinstance(reply, Scored):
            count //= 2
            reply = [list(reply[at : at + 2]) for at in range(0, len(reply), 2)]
    out += b"%b%d\r\n" % (mark, count)
    for each in reply:
        encode(each, out, protocol=protocol, shortest=shortest)
        if len(out) > MAX_REPLY_BYTES:
            raise ReplyTooLongError(f"the reply is longer than {MAX_REPLY_BYTES} bytes")


def encode_request(words: Iterable[bytes]) -> bytes:
    """A request, as clients and masters send it."""
    out = bytearray()
    encode(list(words), out)
    return bytes(out)


class ProtocolError(PeerError):
    """The client does not speak the protocol; it gets this text and is disconnected."""


def split_words(line: bytes) -> list[bytes] | None:
    r"""The words of a typed line, with Redis' quotes and escapes; None if a quote is left open.

    ``"\x41\n"`` has escapes, ``'it\'s'`` only that one.
    """
    words: list[bytes] = []
    at, end = 0, len(line)
    while True:
        while at < end and line[at : at + 1].isspace():
            at += 1
        if at >= end:
            return words
        word = bytearray()
        while at < end and not line[at : at + 1].isspace():
            char = line[at : at + 1]
            if char not in (b'"', b"'"):
                word += char
                at += 1
                continue
            close = _quoted(line, at + 1, char, word)
            if close < 0 or (close < end and not line[close : close + 1].isspace()):
                return None
            at = close
            break
        words.append(bytes(word))


_ESCAPES: Final = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


def _quoted(line: bytes, at: int, quote: bytes, word: bytearray) -> int:
    """Append what is quoted; the place after the closing quote, -1 if there is none."""
    while at < len(line):
        char, following = line[at : at + 1], line[at + 1 : at + 2]
        if char == quote:
            return at + 1
        if char == b"\\" and quote == b'"' and following:
            digits = line[at + 2 : at + 4]
            if following == b"x" and len(digits) == 2 and digits.isalnum():
                try:
                    word.append(int(digits, 16))
                except ValueError:
                    word += b"x"
                    at += 2
                else:
                    at += 4
                continue
            word += _ESCAPES.get(following, following)
            at += 2
        elif char == b"\\" and following == b"'" and quote == b"'":
            word += b"'"
            at += 2
        else:
            word += char
            at += 1
    return -1


def _length(text: bytes) -> int | None:
    """A decimal number of the protocol, None if it is none."""
    digits = text[1:] if text[:1] == b"-" else text
    if not digits.isdigit() or len(digits) > _MAX_DIGITS:
        return None
    number = int(text)
    return number if -(2**63) <= number < 2**63 else None


class RequestParser:
    """Cuts a client's bytes into requests; the buffer is as long as one request may be."""

    __slots__ = ("_buffer", "_missing", "_size", "_words")

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._words: list[bytes] = []
        # Of the current request: the words still to come, and the bytes of those in ``_words``.
        self._missing = 0
        self._size = 0

    def feed(self, data: bytes) -> None:
        """Add received bytes."""
        self._buffer += data

    @property
    def pending(self) -> int:
        """Bytes that are not parsed yet."""
        return len(self._buffer)

    def next(self) -> list[bytes] | None:
        """The next request, None if it has not arrived whole; an empty line is an empty list.

        Raises ProtocolError.
        """
        if not self._missing:
            if not self._buffer:
                return None
            if self._buffer[:1] != b"*":
                return self._inline()
            line = self._line("too big mbulk count string")
            if line is None:
                return None
            count = _length(line[1:])
            if count is None or count > MAX_WORDS:
                raise ProtocolError("invalid multibulk length")
            if count <= 0:
                return []
            self._missing, self._words, self._size = count, [], 0
        while self._missing:
            word = self._word()
            if word is None:
                return None
            self._words.append(word)
            self._missing -= 1
        words, self._words = self._words, []
        return words

    def _inline(self) -> list[bytes] | None:
        line = self._line("too big inline request")
        if line is None:
            return None
        words = split_words(line)
        if words is None:
            raise ProtocolError("unbalanced quotes in request")
        return words

    def _line(self, too_long: str) -> bytes | None:
        end = self._buffer.find(b"\n")
        if end < 0:
            if len(self._buffer) > MAX_INLINE_BYTES:
                raise ProtocolError(too_long)
            return None
        line = bytes(self._buffer[:end]).removesuffix(b"\r")
        del self._buffer[: end + 1]
        return line

    def _word(self) -> bytes | None:
        end = self._buffer.find(b"\r\n", 0, MAX_INLINE_BYTES)
        if end < 0:
            if len(self._buffer) > MAX_INLINE_BYTES:
                raise ProtocolError("too big bulk count string")
            return None
        if self._buffer[:1] != b"$":
            raise ProtocolError(f"expected '$', got '{chr(self._buffer[0])}'")
        size = _length(bytes(self._buffer[1:end]))
        if size is None or not 0 <= size <= MAX_BULK_BYTES:
            raise ProtocolError("invalid bulk length")
        if self._size + size > MAX_REQUEST_BYTES:
            raise ProtocolError("too big request")
        if len(self._buffer) < end + 2 + size + 2:
            return None
        word = bytes(self._buffer[end + 2 : end + 2 + size])
        del self._buffer[: end + 2 + size + 2]
        self._size += size
        return word


class ReplyParser:
    """Cuts a server's bytes into replies, for clients."""

    __slots__ = ("_buffer",)

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> None:
        """Add received bytes."""
        self._buffer += data

    def next(self) -> tuple[Reply] | None:
        """The next reply, alone in a tuple, or None if it has not arrived whole."""
        found = self._parse(0)
        if found is None:
            return None
        reply, end = found
        del self._buffer[:end]
        return (reply,)

    def _parse(self, at: int) -> tuple[Reply, int] | None:
        end = self._buffer.find(b"\r\n", at)
        if end < 0:
            return None
        line = bytes(self._buffer[at:end])
        mark, text = line[:1], line[1:]
        end += 2
        if mark in (b"+", b"-"):
            kind = Simple if mark == b"+" else Failure
            return kind(text.decode("utf-8", "surrogateescape")), end
        if mark == b"_":
            return None, end
        if mark == b",":
            return float(text), end
        size = _length(text)
        if size is None:
            raise ProtocolError(f"got {line[:32]!r} as reply type byte")
        if mark == b":":
            return size, end
        if mark in (b"$", b"="):
            if size < 0:
                return None, end
            if len(self._buffer) < end + size + 2:
                return None
            data = bytes(self._buffer[end : end + size])
            return (data if mark == b"$" else Verbatim(data[4:])), end + size + 2
        return self._parse_list(mark, size, end)

    def _parse_list(self, mark: bytes, size: int, end: int) -> tuple[Reply, int] | None:
        if size < 0:
            return NULL_LIST, end
        kinds: dict[bytes, type[list[Reply]]] = {
            b"*": list, b"%": Pairs, b"~": Members, b">": Push,
        }  # fmt: skip
        kind = kinds.get(mark)
        if kind is None:
            raise ProtocolError(f"got {mark!r} as reply type byte")
        items: list[Reply] = kind()
        for _ in range(size * 2 if kind is Pairs else size):
            found = self._parse(end)
            if found is None:
                return None
            items.append(found[0])
            end = found[1]
        return items, end
