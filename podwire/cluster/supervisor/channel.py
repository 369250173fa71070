"""The stream socket between the supervisor and the zygote, to which all components also write.

Only Linux has Unix sockets that keep the boundaries of long messages.  On a stream, long writes of
several processes can interleave, and a lock would let one frozen process block the others.  So a
message is split into fragments that the kernel writes atomically, each with its sender's pid.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import struct
from typing import TYPE_CHECKING, Any, Final

import msgpack

if TYPE_CHECKING:
    import socket
    from collections.abc import Iterator, Mapping

# The sender, the payload's length, and whether it is the first and the last of its message.
_HEADER: Final = struct.Struct("=IH??")
# Kernels split only writes that are longer than the low-water mark of the buffer, about 2 KiB.
FRAGMENT_BYTES: Final = 512
READ_BYTES: Final = 64 * 1024
# Senders with an incomplete message: more than a host has components.  Beyond it, the oldest is
# forgotten, which was killed while it wrote.
MAX_INCOMPLETE: Final = 4096


def fragments(message: Mapping[str, Any], sender: int) -> Iterator[bytes]:
    """Encode a message."""
    data, step = msgpack.packb(message), FRAGMENT_BYTES - _HEADER.size
    for start in range(0, len(data), step):
        payload = data[start : start + step]
        yield _HEADER.pack(sender, len(payload), start == 0, start + step >= len(data)) + payload


class Reassembler:
    """Decodes the messages of all senders."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._incomplete: dict[int, bytes] = {}

    def feed(self, data: bytes) -> list[dict[str, Any]]:
        """Return the messages that these bytes complete."""
        self._buffer += data
        messages = []
        while len(self._buffer) >= _HEADER.size:
            sender, length, is_first, is_last = _HEADER.unpack_from(self._buffer)
            end = _HEADER.size + length
            if len(self._buffer) < end:
                break
            earlier = self._incomplete.pop(sender, b"")
            # A killed process with the same pid may have left the start of a message.
            payload = (b"" if is_first else earlier) + self._buffer[_HEADER.size : end]
            del self._buffer[:end]
            if is_last:
                messages.append(msgpack.unpackb(payload))
            else:
                self._incomplete[sender] = payload
                if len(self._incomplete) > MAX_INCOMPLETE:
                    del self._incomplete[next(iter(self._incomplete))]
        return messages


def report(channel: socket.socket, message: Mapping[str, Any]) -> None:
    """Send a message to the supervisor, and block while the channel is full."""
    # If the supervisor has exited, this process is about to stop, too.
    with contextlib.suppress(OSError):
        for fragment in fragments(message, os.getpid()):
            channel.sendall(fragment)


class RequestWriter:
    """Sends the supervisor's requests without blocking; ``MAX_FORKS_IN_FLIGHT`` limits them."""

    def __init__(self, channel: socket.socket) -> None:
        self._channel = channel
        self._unsent = bytearray()
        self._is_waiting = False

    def send(self, request: Mapping[str, Any]) -> None:
        """Send a request, or queue what does not fit into the socket's buffer."""
        self._unsent += b"".join(fragments(request, os.getpid()))
        self._flush()

    def close(self) -> None:
        """Discard the queue, and close the channel."""
        self._wait_for_space(is_needed=False)
        self._channel.close()

    def _flush(self) -> None:
        try:
            del self._unsent[: self._channel.send(self._unsent)]
        except BlockingIOError:
            pass
        except OSError:
            self._unsent.clear()  # the zygote has died, which the channel's reader reports
        self._wait_for_space(is_needed=bool(self._unsent))

    def _wait_for_space(self, *, is_needed: bool) -> None:
        if is_needed:
            asyncio.get_running_loop().add_writer(self._channel, self._flush)
        elif self._is_waiting:
            asyncio.get_running_loop().remove_writer(self._channel)
        self._is_waiting = is_needed
