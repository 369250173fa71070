"""A stream of a link as an asyncio transport, and the copying between two connections."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
import struct
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.multihost.link import frames
from podwire.cluster.multihost.link.frames import MAX_DATA_BYTES, Kind
from podwire.emulator.base.errors import WireError

if TYPE_CHECKING:
    from podwire.cluster.multihost.link.link import Link

type Pair = tuple[asyncio.StreamReader, asyncio.StreamWriter]

# What a side may send before the other has read it.
WINDOW_BYTES: Final = 512 * 1024
# ``drain`` waits while more than this is unsent.
HIGH_WATER_BYTES: Final = 128 * 1024


class Stream(asyncio.Transport):
    """One side of a stream.  The methods that asyncio does not define are for its link."""

    def __init__(self, link: Link, number: int) -> None:
        super().__init__()
        self.number = number
        self._link = link
        self._loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader()
        self._protocol = asyncio.StreamReaderProtocol(reader)
        self._protocol.connection_made(self)
        self.pair: Pair = reader, asyncio.StreamWriter(self, self._protocol, reader, self._loop)
        self._unsent = bytearray()
        self._may_send = WINDOW_BYTES
        # Received bytes for which the peer has no new credit yet.
        self._owed = 0
        self._is_reading = True
        self._is_full = False
        # END or CLOSE, to be sent after the unsent bytes.
        self._last_frame: Kind | None = None
        self._has_ended = self._peer_has_ended = self._is_closing = self._is_lost = False

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        if self._is_closing:
            return
        if self._has_ended:
            raise RuntimeError("cannot write after write_eof()")
        self._unsent += data
        self._link.schedule(self)
        if not self._is_full and len(self._unsent) > HIGH_WATER_BYTES:
            self._is_full = True
            self._protocol.pause_writing()

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if not (self._has_ended or self._is_closing):
            self._has_ended, self._last_frame = True, Kind.END
            self._link.schedule(self)

    def close(self) -> None:
        if not self._is_closing:
            self._is_closing, self._last_frame = True, Kind.CLOSE
            self._link.schedule(self)
            # From now on data is discarded; the peer must not wait for credit.
            self.resume_reading()

    def abort(self) -> None:
        self.reset(errno.ECONNRESET, "Connection reset by peer")

    def is_closing(self) -> bool:
        return self._is_closing

    def get_write_buffer_size(self) -> int:
        return len(self._unsent)

    def is_reading(self) -> bool:
        return self._is_reading

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        self._is_reading = True
        self._give_credit()

    def _give_credit(self) -> None:
        if self._is_reading and self._owed >= WINDOW_BYTES // 4 and not self._is_lost:
            self._link.send_frame(frames.encode(Kind.CREDIT, self.number, self._owed.to_bytes(4)))
            self._owed = 0

    def reset(self, code: int, text: str) -> None:
        """Discard what is unsent; the peer gets an OSError with this errno."""
        if not self._is_lost:
            self._link.send_reset(self.number, code, text)
            self.lose(None)

    def lose(self, error: OSError | None) -> None:
        """End the stream on this side."""
        if not self._is_lost:
            self._is_lost = self._is_closing = True
            self._unsent.clear()
            self._last_frame = None
            self._link.forget(self)
            self._loop.call_soon(self._protocol.connection_lost, error)

    def take_frame(self) -> bytes:
        """Return the next frame, or nothing if there is none or the window is closed."""
        if self._unsent:
            size = min(len(self._unsent), self._may_send, MAX_DATA_BYTES)
            if not size:
                return b""
            frame = frames.encode(Kind.DATA, self.number, self._unsent[:size])
            del self._unsent[:size]
            self._may_send -= size
            if self._is_full and len(self._unsent) <= HIGH_WATER_BYTES // 2:
                self._is_full = False
                self._protocol.resume_writing()
            return frame
        kind, self._last_frame = self._last_frame, None
        if kind is Kind.CLOSE:
            self.lose(None)
        return b"" if kind is None else frames.encode(kind, self.number)

    def receive(self, kind: int, payload: memoryview) -> None:
        """Handle DATA, CREDIT, END or CLOSE; raises WireError."""
        if kind == Kind.CREDIT:
            self._may_send += int.from_bytes(payload)
            if self._may_send > WINDOW_BYTES:
                raise WireError("a stream got credit for data that was not sent")
            self._link.schedule(self)
        elif kind == Kind.CLOSE:
            self.lose(None)
        elif self._peer_has_ended:
            raise WireError("a stream continues after its end")
        elif kind == Kind.END:
            self._peer_has_ended = True
            self._protocol.eof_received()
        else:
            self._owed += len(payload)
            if self._owed > WINDOW_BYTES:
                raise WireError("a stream exceeds its window")
            if not self._is_closing:
                self._protocol.data_received(bytes(payload))
            self._give_credit()


async def splice(one: Pair, other: Pair) -> None:
    """Copy in both directions, with half-close and reset, and then close both connections."""
    copies = [asyncio.create_task(_copy(one, other)), asyncio.create_task(_copy(other, one))]
    is_orderly = False
    try:
        done, rest = await asyncio.wait(copies, return_when=asyncio.FIRST_COMPLETED)
        if not any([each.result() for each in done]):  # noqa: C419 (raises for each of them)
            await asyncio.gather(*rest)
        is_orderly = True
    except OSError:
        pass
    finally:
        for each in copies:
            if not each.cancel() and not each.cancelled():
                each.exception()
        for _, writer in (one, other):
            if is_orderly:
                writer.close()
            else:
                _reset(writer)


async def _copy(source: Pair, target: Pair) -> bool:
    """Return whether the source is closed in both directions; raises OSError if it was reset."""
    reader, writer = source[0], target[1]
    while data := await reader.read(MAX_DATA_BYTES):
        # If the target is gone, what it has sent before must still be delivered.
        if writer.is_closing():
            return False
        try:
            writer.write(data)
            await writer.drain()
        except OSError:
            return False
    if source[1].is_closing() or not writer.can_write_eof():
        return True
    with contextlib.suppress(OSError):
        writer.write_eof()
    return False


def _reset(writer: asyncio.StreamWriter) -> None:
    if writer.is_closing():
        return
    sock = writer.get_extra_info("socket")
    if sock is not None:
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()
