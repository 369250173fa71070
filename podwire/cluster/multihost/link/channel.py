"""A TLS connection between machines: first the messages of a handshake, then a link's frames."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.cluster.multihost.link import frames
from podwire.cluster.multihost.link.frames import HEADER, MAX_SMALL_BYTES, Kind
from podwire.cluster.multihost.link.identity import fingerprint_of_der
from podwire.emulator.base.errors import UsageError, WireError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.cluster.multihost.link.link import Link

# For TCP, TLS and the authentication together.
HANDSHAKE_S: Final = 10.0
# For the first machine's decision about an application.
ENROLL_S: Final = 120.0
# How long a closed connection waits for the peer to read the last frames.
LINGER_S: Final = 2.0
# Of each buffer between a link and the network, and so roughly what can delay a heartbeat.
BUFFER_BYTES: Final = 256 * 1024


class Rejected(UsageError):  # noqa: N818
    """One machine does not accept the other, and trying again will not change that."""


class Channel(asyncio.Protocol):
    """Buffers received bytes for ``expect`` until ``hand_over``, then passes them to the link."""

    def __init__(self) -> None:
        self.peer_host = ""
        self.is_full = False
        self._transport: asyncio.Transport
        self._link: Link | None = None
        self._received = bytearray()
        self._wanted = MAX_SMALL_BYTES
        self._changed = asyncio.Event()
        self._is_lost = False
        self._linger: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self.peer_host = unmapped((transport.get_extra_info("peername") or ("",))[0])
        self._transport.set_write_buffer_limits(BUFFER_BYTES)
        sock = transport.get_extra_info("socket")
        with contextlib.suppress(OSError, AttributeError):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, BUFFER_BYTES)

    def data_received(self, data: bytes) -> None:
        if self._link is not None:
            self._link.receive(data)
            return
        self._received += data
        self._changed.set()
        if len(self._received) > self._wanted:
            self._transport.pause_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost = True
        self._changed.set()
        if self._linger is not None:
            self._linger.cancel()
        if self._link is not None:
            self._link.lose(f"the connection was lost: {exc}" if exc else "the connection ended")

    def pause_writing(self) -> None:
        self.is_full = True

    def resume_writing(self) -> None:
        self.is_full = False
        if self._link is not None:
            self._link.flush_soon()

    @property
    def _is_open(self) -> bool:
        return not self._is_lost and self._linger is None and not self._transport.is_closing()

    @property
    def backlog_bytes(self) -> int:
        return self._transport.get_write_buffer_size() if self._is_open else 0

    def write(self, data: bytes) -> None:
        if self._is_open:
            self._transport.write(data)

    def close(self, last: bytes = b"") -> None:
        if self._is_open:
            self._transport.write(last)
            self._transport.close()
            self._linger = asyncio.get_running_loop().call_later(LINGER_S, self._transport.abort)

    def peer_certificate(self) -> tuple[str, str]:
        """The name in the peer's certificate if it was verified, and its fingerprint, or ""."""
        tls = self._transport.get_extra_info("ssl_object") if self._is_open else None
        if tls is None:
            raise ConnectionResetError(errno.ECONNRESET, "the peer closed the connection")
        der = tls.getpeercert(binary_form=True)
        if der is None:
            return "", ""
        subject = dict(each[0] for each in tls.getpeercert().get("subject", ()))
        return subject.get("commonName", ""), fingerprint_of_der(der)

    def send(self, kind: Kind, document: Mapping[str, Any], limit: int = MAX_SMALL_BYTES) -> None:
        self.write(frames.encode(kind, 0, frames.pack(document, limit)))

    async def expect(
        self, kind: Kind, limit: int = MAX_SMALL_BYTES, /, **types: Any
    ) -> dict[str, Any]:
        """Read a message with these fields; raises WireError, Rejected or OSError."""
        await self._wait_for(HEADER.size)
        found, _, length = HEADER.unpack_from(self._received)
        if found not in (kind, Kind.GOODBYE):
            raise WireError(f"expected a {kind.name} frame, got kind {found}")
        if length > limit:
            raise WireError(f"a {Kind(found).name} frame has {length} bytes; the limit is {limit}")
        await self._wait_for(HEADER.size + length)
        payload = bytes(self._received[HEADER.size : HEADER.size + length])
        del self._received[: HEADER.size + length]
        if found == Kind.GOODBYE:
            reason, is_final = frames.decode_goodbye(payload)
            raise Rejected(reason) if is_final else OSError(errno.ECONNABORTED, reason)
        return frames.unpack(payload, **types)

    async def _wait_for(self, size: int) -> None:
        self._wanted = max(size, MAX_SMALL_BYTES)
        while len(self._received) < size:
            if self._is_lost:
                raise ConnectionResetError(errno.ECONNRESET, "the peer closed the connection")
            self._changed.clear()
            if self._is_open:
                self._transport.resume_reading()
            await self._changed.wait()

    def hand_over(self, link: Link, on_link: Callable[[Link], object]) -> None:
        """End the handshake: ``on_link`` runs before the link gets its first frame."""
        self._link = link
        try:
            on_link(link)
        except BaseException:
            link.close()
            raise
        link.receive(bytes(self._received))
        self._received.clear()
        if self._is_lost:
            link.lose("the connection ended")
        elif self._is_open:
            self._transport.resume_reading()


def unmapped(host: str) -> str:
    """Return the IPv4 address of a peer that a socket for both families reports as IPv6."""
    return host.removeprefix("::ffff:") if "." in host else host
