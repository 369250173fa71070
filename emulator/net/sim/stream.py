"""TCP connections of simulated hosts: two ordered byte pipes.

A pipe holds its bytes while its link is down, as TCP does by retransmitting, and gives up after
Linux's tcp_retries2.  Bytes for an endpoint that no longer exists (closed, or its host was
restarted) cause a reset.

Keepalive probes are simulated only while they could fail, so a healthy connection has no timer.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections import deque
from typing import TYPE_CHECKING, Any

from podwire.emulator.base import linux
from podwire.emulator.net.aio import keepalive
from podwire.emulator.net.sim.loop import RESOLUTION_S

if TYPE_CHECKING:
    from podwire.emulator.net.sim.fabric import Fabric
    from podwire.emulator.net.sim.host import SimHost
    from podwire.emulator.net.sim.server import SimServer

# asyncio's default high-water mark, above which pause_writing is called.
HIGH_WATER_BYTES = 64 * 1024
# Retransmissions of one segment take so long before Linux drops the connection (tcp_retries2 15).
RETRANSMIT_FOR_S = 924.6
# How often a pipe that holds its bytes checks the link; retransmissions are at most 120 s apart.
PROBE_S = 1.0

# What a packet of Ethernet's size holds, and its headers of IP and of TCP with time stamps.
SEGMENT_BYTES = 1448
TCP_HEADERS = 52

_FIN = b""


class SimStreamTransport(asyncio.Transport):
    """One end of a connection."""

    # Lets loop.start_tls() run TLS over it.
    _start_tls_compatible = True

    def __init__(
        self, fabric: Fabric, host: SimHost, name: tuple[str, int], peer_name: tuple[str, int]
    ) -> None:
        super().__init__({"sockname": name, "peername": peer_name})
        self.host = host
        self._fabric = fabric
        self._protocol: Any = None
        self._context = contextvars.copy_context()
        self._peer: SimStreamTransport = self
        # To the peer: (earliest delivery, bytes), empty bytes for FIN.
        self._outgoing: deque[tuple[float, bytes]] = deque()
        self._outgoing_bytes = 0
        self._timer: asyncio.TimerHandle | None = None
        # Since when the peer is unreachable for the queued bytes; None if it is reachable.
        self._held_since: float | None = None
        self._high, self._low = HIGH_WATER_BYTES, HIGH_WATER_BYTES // 4
        self._writer_paused = False
        self._reading_paused = False
        self._fin_sent = False
        self._closed = False
        self._vanished = False  # its host was powered off, so the peer got neither FIN nor RST
        self._is_reset_lost = False  # it sent a RST while the peer was unreachable
        self._probing: keepalive.Probing | None = None
        self._probe_timer: asyncio.TimerHandle | None = None

    @property
    def peer_host(self) -> SimHost:
        """The host of the other end."""
        return self._peer.host

    def join(self, peer: SimStreamTransport) -> None:
        """Connect two ends."""
        self._peer, peer._peer = peer, self

    def start(self, protocol: Any) -> None:
        """Give this end its protocol and deliver waiting bytes; runs on this end's host."""
        self._protocol = protocol
        self._context = contextvars.copy_context()
        protocol.connection_made(self)
        self._peer.kick()

    def unread(self, data: bytes) -> None:
        """Put received bytes back, for the next protocol."""
        self._peer._outgoing.appendleft((0.0, data))
        self._peer._outgoing_bytes += len(data)

    # What the protocol calls

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == keepalive.EXTRA_INFO:
            return self.keep_alive
        return super().get_extra_info(name, default)

    def keep_alive(self, idle_s: int, interval_s: int, probes: int) -> None:
        """End the connection when the peer is gone, although nothing is sent (SO_KEEPALIVE)."""
        self._probing = keepalive.Probing(idle_s, interval_s, probes)
        self.check_peer()

    def set_protocol(self, protocol: Any) -> None:
        self._protocol = protocol

    def get_protocol(self) -> Any:
        return self._protocol

    def write(self, data: Any) -> None:
        """Queue bytes; silently dropped after the end, as asyncio does."""
        if self._closed or self._vanished or self._fin_sent:
            return
        payload = bytes(data)
        if payload:
            self._push(payload)

    def write_eof(self) -> None:
        """Send FIN after what is queued; reading continues."""
        if not (self._fin_sent or self._closed or self._vanished):
            self._fin_sent = True
            self._push(_FIN)

    def can_write_eof(self) -> bool:
        return True

    def is_closing(self) -> bool:
        return self._closed or self._vanished

    def close(self) -> None:
        """Send what is queued, then FIN; ``connection_lost`` follows."""
        if self._closed:
            return
        self.write_eof()
        self._end(None)

    def abort(self) -> None:
        """Drop what is queued and reset the peer."""
        if self._closed:
            return
        self._outgoing.clear()
        self._reset_peer()
        self._end(None)

    def _force_close(self, error: Exception | None) -> None:
        # asyncio's TLS calls this when a handshake fails.
        self.abort()

    def is_reading(self) -> bool:
        return not (self._reading_paused or self._closed)

    def pause_reading(self) -> None:
        self._reading_paused = True

    def resume_reading(self) -> None:
        self._reading_paused = False
        self._peer.kick()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        if high is None:
            high = HIGH_WATER_BYTES if low is None else 4 * low
        self._high, self._low = high, high // 4 if low is None else low

    def get_write_buffer_limits(self) -> tuple[int, int]:
        return self._low, self._high

    def get_write_buffer_size(self) -> int:
        return self._outgoing_bytes

    # The pipe to the peer

    def _push(self, payload: bytes) -> None:
        now = self._fabric.loop.time()
        latency_s = self._fabric.latency_s(self.host, self._peer.host)
        self._outgoing.append((now + latency_s, payload))
        self._outgoing_bytes += len(payload)
        if self._outgoing_bytes > self._high and not self._writer_paused:
            self._writer_paused = True
            self._protocol.pause_writing()
        if self._timer is None:
            self._arm(self._outgoing[0][0])

    def _arm(self, at: float) -> None:
        self._timer = self._fabric.loop.call_at(
            at, self._deliver, context=self._peer._context.copy()
        )

    def kick(self) -> None:
        """Try to deliver queued bytes again, after something changed."""
        if self._outgoing:
            if self._timer is not None:
                self._timer.cancel()
            now = self._fabric.loop.time()
            self._arm(max(now, self._outgoing[0][0]))

    def _deliver(self) -> None:
        """Hand everything due to the peer's protocol; runs on the peer's host."""
        self._timer = None
        if self._vanished:
            return
        loop, peer = self._fabric.loop, self._peer
        if not self._fabric.is_reachable(self.host, peer.host):
            self._hold()
            return
        self._held_since = None
        if self._fabric.defers(self):
            return
        before = self._outgoing_bytes
        # The loop runs a timer up to its resolution early; arming it again would spin.
        while self._outgoing and self._outgoing[0][0] <= loop.time() + RESOLUTION_S:
            if peer._protocol is None and not (peer._closed or peer._vanished):
                return
            if peer._reading_paused and not peer._closed:
                return
            _, payload = self._outgoing.popleft()
            self._outgoing_bytes -= len(payload)
            self._fabric.trace.record("tcp", self.host.name, peer.host.name, len(payload))
            if peer._closed or peer._vanished:
                if payload or peer._vanished:
                    self._outgoing.clear()
                    self._lose(linux.error(linux.ECONNRESET))
                    return
                continue
            peer._receive(payload)
        self._count(before - self._outgoing_bytes)
        if self._writer_paused and self._outgoing_bytes <= self._low and not self._closed:
            self._writer_paused = False
            self._context.copy().run(self._protocol.resume_writing)
        if self._outgoing and self._timer is None:
            self._arm(self._outgoing[0][0])

    def _count(self, size: int) -> None:
        """Count the packets of this much data, and the acknowledgements of every other one."""
        if not (self.host.is_metered and self._peer.host.is_metered):
            return
        segments = -(-size // SEGMENT_BYTES)
        sent = self._fabric.sent
        sent[self.host.name].add(size + segments * TCP_HEADERS, segments)
        acks = -(-segments // 2)
        sent[self._peer.host.name].add(acks * TCP_HEADERS, acks)

    def _hold(self) -> None:
        now = self._fabric.loop.time()
        if self._held_since is None:
            self._held_since = now
        if now - self._held_since >= RETRANSMIT_FOR_S:
            self._outgoing.clear()
            self._lose(linux.error(linux.ETIMEDOUT))
        else:
            self._arm(now + PROBE_S)

    def _receive(self, payload: bytes) -> None:
        protocol = self._protocol
        if not payload:
            if not protocol.eof_received():
                self.close()
        elif isinstance(protocol, asyncio.BufferedProtocol):
            view = memoryview(payload)
            while view:
                buffer = memoryview(protocol.get_buffer(len(view)))
                size = min(len(buffer), len(view))
                buffer[:size] = view[:size]
                protocol.buffer_updated(size)
                view = view[size:]
        else:
            protocol.data_received(payload)

    # Keepalive

    def check_peer(self) -> None:
        """Schedule the first probe if the peer has gone or become unreachable."""
        if self._probing is None or self._probe_timer is not None or self._closed:
            return
        if self._peer._vanished or not self._has_round_trip():
            self._schedule_probe(self._probing.idle_s, 0)

    def _has_round_trip(self) -> bool:
        here, there = self.host, self._peer.host
        return self._fabric.is_reachable(here, there) and self._fabric.is_reachable(there, here)

    def _schedule_probe(self, delay_s: float, unanswered: int) -> None:
        self._probe_timer = self._fabric.loop.call_later(
            delay_s, self._probe, unanswered, context=self._context.copy()
        )

    def _probe(self, unanswered: int) -> None:
        assert self._probing is not None
        self._probe_timer = None
        if unanswered == self._probing.probes:
            self._outgoing.clear()
            self._lose(linux.error(linux.ETIMEDOUT))
        elif not self._has_round_trip():
            self._schedule_probe(self._probing.interval_s, unanswered + 1)
        elif self._peer._closed and not self._peer._outgoing:
            self._outgoing.clear()
            self._lose(linux.error(linux.ECONNRESET))

    # Ends

    def reset_if_orphaned(self, resumed: SimHost) -> None:
        """Receive a reset if either end is on this host, and the other end has gone unnoticed."""
        peer = self._peer
        if (peer._vanished or peer._is_reset_lost) and resumed in (self.host, peer.host):
            peer._reset_peer()

    def vanish(self) -> None:
        """The host was powered off: this end sends nothing more, its protocol gets an error."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._outgoing.clear()
        self._vanished = True
        if not self._closed:
            self._end(linux.error(linux.ECONNABORTED, "the host went down"))

    def _reset_peer(self) -> None:
        peer, fabric = self._peer, self._fabric

        def arrive(_: SimHost) -> None:
            if not peer._closed:
                peer._outgoing.clear()
                peer._lose(linux.error(linux.ECONNRESET))

        self._is_reset_lost = not fabric.is_reachable(self.host, peer.host)
        fabric.send(self.host, peer.host.address, 0, "rst", arrive)

    def _lose(self, error: OSError) -> None:
        if not self._closed:
            self._end(error)

    def _end(self, error: OSError | None) -> None:
        self._closed = True
        if self._probe_timer is not None:
            self._probe_timer.cancel()
        self._fabric.forget_stream(self)
        if self._protocol is not None:
            self._fabric.loop.call_soon(
                self._protocol.connection_lost, error, context=self._context.copy()
            )


def connect_pair(
    fabric: Fabric,
    here: SimHost,
    source: tuple[str, int],
    server: SimServer,
    target: tuple[str, int],
) -> tuple[SimStreamTransport, SimStreamTransport]:
    """Make the two ends of a connection: the client's and the server's."""
    client = SimStreamTransport(fabric, here, source, target)
    accepted = SimStreamTransport(fabric, server.host, target, source)
    client.join(accepted)
    return client, accepted
