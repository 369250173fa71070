"""Compresses packets and streams as memberlist does; Podwire's members only read them."""

from __future__ import annotations

from podwire.agents.gossip.core.lzw import CLEAR, END, FIRST_WIDTH, LAST_CODE
from podwire.agents.gossip.core.messages import MessageType
from podwire.agents.gossip.core.msgpack_fields import pack
from podwire.agents.gossip.core.packets import emit_label, emit_packet
from podwire.agents.gossip.core.streams import emit_stream


def compressed_packet(messages, **layers) -> bytes:
    return emit_packet([_wrapped(emit_packet(messages))], **layers)


def compressed_stream(message, *, keys=None, label=b"") -> bytes:
    data = _wrapped(emit_stream(message))
    if keys is not None:
        head = bytes((MessageType.ENCRYPTED,)) + (len(data) + keys.overhead).to_bytes(4, "big")
        data = head + keys.seal(data, head + label)
    return emit_label(label) + data


def _wrapped(data: bytes) -> bytes:
    return bytes((MessageType.COMPRESSED,)) + pack({"Algo": 0, "Buf": compress(data)})


def compress(data: bytes) -> bytes:
    """The same octets as Go's writer gives."""
    bits = _BitWriter()
    bits.write(CLEAR, FIRST_WIDTH)
    if not data:
        bits.write(END, FIRST_WIDTH)
        return bits.to_bytes()
    table: dict[tuple[int, int], int] = {}
    newest, width = END, FIRST_WIDTH
    code = data[0]
    # None marks the end: the last code also counts as one that adds to the table.
    for value in (*data[1:], None):
        if value is not None:
            longer = table.get((code, value))
            if longer is not None:
                code = longer
                continue
        bits.write(code, width)
        newest += 1
        if newest == 1 << width:
            width += 1
        if newest == LAST_CODE:
            bits.write(CLEAR, width)
            table.clear()
            newest, width = END, FIRST_WIDTH
        elif value is not None:
            table[code, value] = newest
        if value is not None:
            code = value
    bits.write(END, width)
    return bits.to_bytes()


class _BitWriter:
    def __init__(self) -> None:
        self._out = bytearray()
        self._waiting = self._held = 0

    def write(self, code: int, width: int) -> None:
        self._waiting |= code << self._held
        self._held += width
        while self._held >= 8:
            self._out.append(self._waiting & 0xFF)
            self._waiting >>= 8
            self._held -= 8

    def to_bytes(self) -> bytes:
        if self._held:
            self._out.append(self._waiting)
            self._waiting = self._held = 0
        return bytes(self._out)
