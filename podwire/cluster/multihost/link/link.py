"""An established link: datagrams, streams and notes over one connection.

Heartbeats, notes and credit are written immediately.  Datagrams and the data of streams wait here,
and take turns while the connection accepts more, so that little is ever ahead of a heartbeat.
"""

from __future__ import annotations

import asyncio
import collections
import errno
import logging
import struct
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.multihost.link import frames
from podwire.cluster.multihost.link.frames import Kind
from podwire.cluster.multihost.link.streams import Pair, Stream, splice
from podwire.emulator.base.errors import WireError
from podwire.emulator.base.waits import shielded

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from podwire.cluster.multihost.link.channel import Channel

log = logging.getLogger(__name__)

HEARTBEAT_S: Final = 0.5
# Silence is counted in our own heartbeats, not in seconds: a late loop misses only one.
MAX_SILENT_BEATS: Final = 6
MAX_STREAMS: Final = 20_000
MAX_QUEUED_DATAGRAM_BYTES: Final = 4 * 1024 * 1024
# Notes and other urgent frames are never dropped, so the link closes if this much is unsent.
MAX_BACKLOG_BYTES: Final = 64 * 1024 * 1024
# What streams may send in one turn.  Datagrams go first, and may send four times as much.
TURN_BYTES: Final = 128 * 1024
_TIME: Final = struct.Struct("!d")
_NUMBERS: Final = 1 << 32


async def _reject_stream(header: dict[str, Any]) -> Pair:
    raise ConnectionRefusedError(errno.ECONNREFUSED, "the machine accepts no streams")


class Link:
    """The connection to the machine ``peer``.

    ``on_stream`` returns the connection to which an incoming stream is spliced, or raises OSError.
    A callback that raises WireError, KeyError, TypeError or ValueError has got a malformed message,
    which closes the link.
    """

    def __init__(self, channel: Channel, peer: str, fingerprint: str, *, is_dialer: bool) -> None:
        self.peer = peer
        self.fingerprint = fingerprint
        self.peer_host = channel.peer_host
        self.is_dialer = is_dialer
        self.round_trip_s: float | None = None
        # Datagrams that were not sent, by reason.
        self.drops: collections.Counter[str] = collections.Counter()
        self.on_stream: Callable[[dict[str, Any]], Awaitable[Pair]] = _reject_stream
        self.on_datagram: Callable[[bytes, memoryview], object] = lambda header, payload: None
        self.on_note: Callable[[dict[str, Any]], object] = lambda note: None
        self._channel = channel
        self._loop = asyncio.get_running_loop()
        self._decoder = frames.Decoder()
        self._closed: asyncio.Future[str] = self._loop.create_future()
        self._streams: dict[int, Stream] = {}
        self._opening: dict[int, asyncio.Future[None]] = {}
        self._serving: set[asyncio.Task[None]] = set()
        # The dialer's streams have odd numbers.
        self._last_number = int(is_dialer)
        self._urgent: list[bytes] = []
        self._datagrams: collections.deque[bytes] = collections.deque()
        self._datagram_bytes = 0
        self._ready: collections.OrderedDict[Stream, None] = collections.OrderedDict()
        self._is_flush_due = False
        self._heard_at = self._loop.time()
        self._silent_beats = 0
        self._timer = self._loop.call_later(0, self._beat)

    @property
    def silent_s(self) -> float:
        """The time since anything arrived."""
        return self._loop.time() - self._heard_at

    @property
    def is_closed(self) -> bool:
        return self._closed.done()

    async def wait_closed(self) -> str:
        """Return the reason."""
        return await shielded(self._closed)

    def close(self, reason: str = "") -> None:
        """Reset all streams and send the reason to the peer.  Notes are still sent."""
        reason = reason or "the link was closed"
        if not self.is_closed:
            self._channel.close(b"".join([*self._urgent, frames.encode_goodbye(reason)]))
            self.lose(reason)

    async def open_stream(self, header: Mapping[str, Any]) -> Pair:
        """Open a stream; raise the OSError of the peer's ``on_stream``, or ConnectionResetError."""
        if self.is_closed:
            raise self._reset_error()
        if len(self._streams) >= MAX_STREAMS:
            raise OSError(errno.EMFILE, f"the link to {self.peer} has {MAX_STREAMS} streams")
        payload = frames.pack(header)
        while (number := (self._last_number + 2) % _NUMBERS) in self._streams:
            self._last_number = number
        self._last_number = number
        stream = self._streams[number] = Stream(self, number)
        accepted = self._opening[number] = self._loop.create_future()
        self.send_frame(frames.encode(Kind.OPEN, number, payload))
        try:
            await accepted
        except BaseException:
            stream.abort()
            raise
        finally:
            del self._opening[number]
        return stream.pair

    def send_datagram(self, header: bytes, payload: bytes | bytearray | memoryview) -> bool:
        """Queue a copy; return False if it was dropped and counted in ``drops``."""
        if self._closed.done():
            reason = "link closed"
        elif len(payload) > frames.MAX_DATAGRAM_BYTES:
            reason = "too large"
        elif self._datagram_bytes + len(payload) > MAX_QUEUED_DATAGRAM_BYTES:
            reason = "queue full"
        else:
            frame = frames.encode_datagram(header, payload)
            self._datagrams.append(frame)
            self._datagram_bytes += len(frame)
            self.flush_soon()
            return True
        self.drops[reason] += 1
        return False

    def send_note(self, note: Mapping[str, Any]) -> None:
        """Queue a note, which arrives in order unless the link closes; ValueError if too large."""
        self.send_frame(frames.encode(Kind.NOTE, 0, frames.pack(note, frames.MAX_NOTE_BYTES)))

    # For its streams.

    def send_frame(self, frame: bytes) -> None:
        if not self.is_closed:
            self._urgent.append(frame)
            self.flush_soon()

    def send_reset(self, number: int, code: int, text: str) -> None:
        # By name, since the numbers differ between systems.
        error = {"code": errno.errorcode.get(code, "EIO"), "text": frames.one_line(text)}
        self.send_frame(frames.encode(Kind.RESET, number, frames.pack(error)))

    def schedule(self, stream: Stream) -> None:
        """Give a turn to a stream that may have a frame to send."""
        self._ready[stream] = None
        self.flush_soon()

    def forget(self, stream: Stream) -> None:
        del self._streams[stream.number]

    # For its channel.

    def flush_soon(self) -> None:
        if not self._is_flush_due:
            self._is_flush_due = True
            self._loop.call_soon(self._flush)

    def receive(self, data: bytes) -> None:
        self._heard_at, self._silent_beats = self._loop.time(), 0
        try:
            for kind, number, payload in self._decoder.feed(data):
                if self._closed.done():
                    return
                if kind == Kind.DATAGRAM:
                    self.on_datagram(*frames.decode_datagram(payload))
                elif kind >= Kind.OPEN:
                    self._receive_for_stream(kind, number, payload)
                else:
                    self._receive_control(kind, payload)
        except (WireError, KeyError, TypeError, ValueError) as error:
            self._reject(error)

    def lose(self, reason: str) -> None:
        """Mark the link as closed and fail its streams, without notifying the peer."""
        if self.is_closed:
            return
        self._closed.set_result(reason)
        self._timer.cancel()
        self._urgent.clear()
        self._datagrams.clear()
        self._ready.clear()
        for stream in list(self._streams.values()):
            self._fail(stream, self._reset_error())
        for task in self._serving:
            task.cancel()

    def _reset_error(self) -> OSError:
        return OSError(errno.ECONNRESET, f"no link to machine {self.peer}: {self._closed.result()}")

    def _reject(self, error: Exception) -> None:
        problem = frames.one_line(str(error) if isinstance(error, WireError) else repr(error))
        log.warning("closing the link to machine %s: malformed frame: %s", self.peer, problem)
        self.close(f"malformed frame: {problem}")

    def _beat(self) -> None:
        self._silent_beats += 1
        if self._silent_beats > MAX_SILENT_BEATS:
            self.close(f"no heartbeat for {self.silent_s:.0f} s")
            return
        self.send_frame(frames.encode(Kind.PING, 0, _TIME.pack(self._loop.time())))
        self._timer = self._loop.call_later(HEARTBEAT_S, self._beat)

    def _flush(self) -> None:
        self._is_flush_due = False
        batch, self._urgent = self._urgent, []
        if not self._channel.is_full:
            self._take_bulk(batch)
        if batch:
            self._channel.write(b"".join(batch))
        if self._channel.backlog_bytes > MAX_BACKLOG_BYTES:
            self.close(f"more than {MAX_BACKLOG_BYTES >> 20} MiB of messages were not read")
        elif (self._datagrams or self._ready) and not self._channel.is_full:
            self.flush_soon()

    def _take_bulk(self, batch: list[bytes]) -> None:
        size = 0
        while self._datagrams and size < 4 * TURN_BYTES:
            batch.append(self._datagrams.popleft())
            size += len(batch[-1])
        self._datagram_bytes -= size
        size = 0
        while self._ready and size < TURN_BYTES:
            stream, _ = self._ready.popitem(last=False)
            if frame := stream.take_frame():
                batch.append(frame)
                size += len(frame)
                self._ready[stream] = None

    def _receive_control(self, kind: int, payload: memoryview) -> None:
        if kind == Kind.PING:
            self.send_frame(frames.encode(Kind.PONG, 0, bytes(payload)))
        elif kind == Kind.PONG:
            (sent_at,) = _TIME.unpack(payload)
            if not 0 <= sent_at <= self._heard_at:
                raise WireError("the response to a heartbeat that was not sent")
            self.round_trip_s = self._heard_at - sent_at
        elif kind == Kind.NOTE:
            self.on_note(frames.unpack(payload))
        else:
            reason, _ = frames.decode_goodbye(payload)
            self._channel.close()
            self.lose(f"machine {self.peer} reports: {reason}")

    def _receive_for_stream(self, kind: int, number: int, payload: memoryview) -> None:
        stream = self._streams.get(number)
        if kind == Kind.OPEN:
            if stream is not None or number % 2 == self.is_dialer:
                raise WireError(f"stream {number} cannot be opened by this side, or is open")
            self._accept(number, frames.unpack(payload))
        elif stream is None:
            return  # it was sent before the peer learned that the stream is closed
        elif kind == Kind.ACCEPT:
            accepted = self._opening.get(number)
            if accepted is not None and not accepted.done():
                accepted.set_result(None)
        elif kind == Kind.RESET:
            error = frames.unpack(payload, code=str, text=str)
            code = getattr(errno, error["code"], None)
            text = frames.one_line(error["text"])
            self._fail(stream, OSError(code if isinstance(code, int) else errno.EIO, text))
        elif number in self._opening and not self._opening[number].done():
            raise WireError(f"stream {number} is used before it is accepted")
        else:
            stream.receive(kind, payload)

    def _fail(self, stream: Stream, error: OSError) -> None:
        accepted = self._opening.get(stream.number)
        if accepted is not None and not accepted.done():
            accepted.set_exception(error)
            stream.lose(None)
        else:
            stream.lose(error)

    def _accept(self, number: int, header: dict[str, Any]) -> None:
        if max(len(self._streams), len(self._serving)) >= MAX_STREAMS:
            self.send_reset(number, errno.EMFILE, f"the link has {MAX_STREAMS} streams")
            return
        stream = self._streams[number] = Stream(self, number)
        task = self._loop.create_task(self._serve(stream, header))
        self._serving.add(task)
        task.add_done_callback(self._serving.discard)

    async def _serve(self, stream: Stream, header: dict[str, Any]) -> None:
        try:
            local = await self.on_stream(header)
        except OSError as error:
            stream.reset(_errno_of(error), error.strerror or str(error))
        except (WireError, KeyError, TypeError, ValueError) as error:
            self._reject(error)
        except BaseException:
            stream.abort()
            raise
        else:
            self.send_frame(frames.encode(Kind.ACCEPT, stream.number))
            await splice(stream.pair, local)


def _errno_of(error: OSError) -> int:
    """The errno, or one that results in the same class on the other side."""
    usual = (errno.ECONNREFUSED, errno.ECONNRESET, errno.ETIMEDOUT, errno.EACCES, errno.ENOENT)
    same = (code for code in usual if isinstance(error, type(OSError(code, ""))))
    return error.errno or next(same, errno.EIO)
