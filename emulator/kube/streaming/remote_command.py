"""exec and attach over SPDY, presented as the numbered channels of the WebSocket protocol.

The client opens one SPDY stream for each channel, and names it in the header ``streamtype``.  The
connection is read only while the server waits for a message, so TCP slows down a client whose
command does not read its input.

Source: k8s.io/kubelet/pkg/cri/streaming/remotecommand.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.streaming.channels import (
    CLOSE,
    ERROR,
    RESIZE,
    STDERR,
    STDIN,
    STDOUT,
    V3,
    V4,
    result_message,
)
from podwire.emulator.kube.streaming.spdy import (
    DataReceived,
    SpdyError,
    SpdyServer,
    StreamOpened,
    StreamReset,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.pod_options import PodAttachOptions
    from podwire.emulator.kube.streaming.spdy import Event
    from podwire.emulator.net.aio.relay import Stream

_CHANNELS: Final = {
    "stdin": STDIN,
    "stdout": STDOUT,
    "stderr": STDERR,
    "error": ERROR,
    "resize": RESIZE,
}
READ_BYTES: Final = 64 * 1024
# A client opens its streams right after the upgrade (upstream's streamCreationTimeout).
STREAMS_TIMEOUT_S: Final = 30.0
# What a client may send until it has opened all streams; Go's needs less than 1 KiB.
MAX_EARLY_BYTES: Final = 1024 * 1024
# How long a client may take to read the rest of the output and close the connection.
LINGER_S: Final = 30.0


def expected_channels(protocol: str, options: PodAttachOptions) -> frozenset[int]:
    """Return the channels for which a client with these options opens a stream."""
    is_opened = {
        ERROR: True,
        STDIN: options.stdin,
        STDOUT: options.stdout,
        STDERR: options.stderr and not options.tty,
        RESIZE: options.tty and protocol in (V3, V4),
    }
    return frozenset(channel for channel in is_opened if is_opened[channel])


class SpdyChannels:
    """The connection of one client, after the upgrade."""

    def __init__(self, connection: Stream, protocol: str) -> None:
        self._reader, self._writer = connection
        self._protocol = protocol
        self._spdy = SpdyServer()
        # Stream IDs by channel.
        self._streams: dict[int, int] = {}
        self._messages: deque[tuple[int, bytes]] = deque()

    @property
    def closed(self) -> bool:
        """Whether the connection is known to be closed."""
        return self._writer.is_closing()

    async def accept(self, expected: frozenset[int]) -> bool:
        """Wait until the client has opened these channels; return False if it does not."""
        received = 0
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STREAMS_TIMEOUT_S):
                while not expected <= self._streams.keys() and received <= MAX_EARLY_BYTES:
                    count = await self._read()
                    if not count:
                        break
                    received += count
        return expected <= self._streams.keys()

    async def receive(self) -> tuple[int, bytes] | None:
        """Return the next message and its channel, or None when the client has disconnected."""
        while not self._messages:
            if not await self._read():
                return None
        return self._messages.popleft()

    async def send(self, channel: int, data: bytes) -> None:
        """Write to a channel, if the client has opened it; raises ConnectionError."""
        if channel in self._streams:
            self._spdy.send(self._streams[channel], data)
            await self._flush()

    async def finish(self, status: bytes) -> None:
        """End the output, send the command's Status, and wait for the client to disconnect.

        Closing first would reset the connection if input still arrives, and discard output.
        """
        for channel in (STDOUT, STDERR):
            if channel in self._streams:
                self._spdy.send(self._streams[channel], b"", end=True)
        self._spdy.send(self._streams[ERROR], result_message(status, self._protocol), end=True)
        self._write()
        with contextlib.suppress(OSError):  # includes TimeoutError
            async with asyncio.timeout(LINGER_S):
                while await self._reader.read(READ_BYTES):
                    pass

    async def _read(self) -> int:
        """Read and handle some bytes; return their number, or 0 if the connection has ended."""
        try:
            data = await self._reader.read(READ_BYTES)
            for event in self._spdy.receive_data(data):
                self._handle(event)
            await self._flush()
        except OSError, SpdyError:
            return 0
        return len(data)

    def _handle(self, event: Event) -> None:
        match event:
            case StreamOpened(stream, headers):
                channel = _CHANNELS.get(headers.get("streamtype", ""))
                if channel is not None:
                    self._streams[channel] = stream
            case DataReceived(stream, data, ended):
                for channel in (STDIN, RESIZE):
                    if data and stream == self._streams.get(channel):
                        self._messages.append((channel, data))
                if ended:
                    self._end(stream)
            case StreamReset(stream):
                self._end(stream)

    def _end(self, stream: int) -> None:
        if stream == self._streams.get(STDIN):
            self._messages.append((CLOSE, bytes([STDIN])))

    def _write(self) -> bool:
        """Pass the pending frames to the transport; return whether there were any."""
        data = self._spdy.data_to_send()
        if data and not self.closed:
            self._writer.write(data)
        return bool(data)

    async def _flush(self) -> None:
        if self._write():
            await self._writer.drain()
