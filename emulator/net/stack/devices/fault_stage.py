"""The place in a packet's path where it suffers the faults of pods.

A fault decides anew for each packet, so the flow cache cannot repeat its result.  Instead, the
stage divides the path: one entry ends here, and another one takes what survives, when it is due.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.impairment import certain_drop, schedule
from podwire.emulator.net.stack.flow_cache.log import FlowOutput
from podwire.emulator.net.stack.packet import TCP, Drop, Packet
from podwire.emulator.net.wire import ip

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.devices.impairment import ImpairedLink
    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.skb import Skb

    # Takes a packet, its gso_size and a log for the flow cache through the rest of the slow path.
    Proceed = Callable[[bytes, int, FlowLog | None], None]
    # Counts a packet as dropped.
    Discard = Callable[[bytes, Drop], None]


class FaultStage:
    """Impairments, and the rest of the path behind them."""

    __slots__ = ("_discard", "_is_arriving", "_is_traffic", "_kernel", "_links", "proceed")

    def __init__(
        self,
        kernel: Kernel,
        links: list[ImpairedLink],
        proceed: Proceed,
        discard: Discard,
        *,
        is_arriving: bool = False,
        is_traffic: bool = True,
    ) -> None:
        """Prepare a stage that passes surviving packets to ``proceed``, and others to ``discard``.

        With ``is_arriving`` the packets enter a pod.  ``is_traffic`` is False for ARP and neighbor
        discovery, which skip the queue of a rate limit, or a working neighbor would seem to fail.
        """
        self._kernel = kernel
        self._links = links
        self.proceed = proceed
        self._discard = discard
        self._is_arriving = is_arriving
        self._is_traffic = is_traffic

    def enter(self, sent: Skb | Packet, mtu: int = 0) -> Drop | None:
        """Take a packet from the slow path; return a Drop, for the caller to count, if all is lost.

        ``mtu`` is that of the next device, if conntrack may have reassembled the packet.
        """
        data, gso_size = sent.data, sent.gso_size
        # An imagined packet may draw no random number and join no queue.
        if self._kernel.sandbox is not None:
            drop = certain_drop(self._links, len(data))
            if drop is None:
                self.proceed(data, gso_size, None)
            return drop
        if sent.flow is not None:
            sent.flow.outputs.append(FlowOutput("fault", self, data))
            if mtu:
                sent.flow.limit_length(mtu, len(data))
        self._report(data, gso_size)
        parts = self._split(sent, mtu)
        if parts is None:
            return self._impair(data, gso_size, is_cached=False)
        drops = [self._impair(each, 0, is_cached=False) for each in parts]
        return None if None in drops else drops[-1]

    def repeat(self, data: bytes, gso_size: int) -> None:
        """Take a packet from an entry of the flow cache."""
        self._report(data, gso_size)
        drop = self._impair(data, gso_size, is_cached=True)
        if drop is not None:
            self._discard(data, drop)

    def _report(self, data: bytes, gso_size: int) -> None:
        """Let the faults count a packet that is about to suffer them."""
        observer = self._kernel.fault_observer
        if self._links and observer is not None:
            packet = Packet(data, gso_size=gso_size) if self._is_traffic else None
            impairments = [each.impairment for each in self._links]
            observer.at_pod(impairments, packet, is_arriving=self._is_arriving)

    def _split(self, sent: Skb | Packet, mtu: int) -> list[bytes] | None:
        """Return the fragments of a packet, or the segments in a tunnel; None for all others."""
        if sent.gso_size:
            is_bare = ip.protocol(sent.data) == TCP
            return None if is_bare else gso.outer_segments(sent.data, sent.gso_size)
        if not mtu:
            return None
        packet = sent if isinstance(sent, Packet) else sent.as_packet()
        mtu = min(mtu, packet.frag_size or mtu)
        if len(sent.data) <= mtu:
            return None
        return self._kernel.root.layer(packet.dst).ip.fragments(packet, mtu)

    def _impair(self, data: bytes, gso_size: int, *, is_cached: bool) -> Drop | None:
        """Pass on the segments that survive, when they are due; return a Drop if none does."""
        sizes = gso.segment_sizes(data, gso_size) if gso_size else [len(data)]

        def part(first: int, stop: int) -> tuple[bytes, int]:
            is_whole = stop - first == len(sizes) and (len(sizes) > 1 or not gso_size)
            return (data, gso_size) if is_whole else gso.part(data, gso_size, first, stop)

        def read(position: int) -> bytes:
            return part(position, position + 1)[0]

        now = self._kernel.clock()
        bursts, drops = schedule(self._links, sizes, read, now, is_urgent=not self._is_traffic)
        # The caller counts one of the drops if nothing arrives.
        total_loss = None if bursts else drops.pop(0)
        for position, drop in drops.items():
            self._discard(read(position), drop)
        for at, first, stop, corrupted in bursts:
            packet, size = (corrupted, 0) if corrupted else part(first, stop)
            # An entry would not notice a wrong checksum.
            deliver = partial(self._deliver, packet, size, is_cached=is_cached and not corrupted)
            if at > now:
                self._kernel.timers.at(at, partial(self._deliver_late, deliver))
            else:
                deliver()
        return total_loss

    def _deliver(self, data: bytes, gso_size: int, *, is_cached: bool) -> None:
        kernel = self._kernel
        if gso_size and kernel.observed:
            for segment in gso.segments(data, gso_size):
                self.proceed(segment, 0, None)
        elif is_cached:
            kernel.flows.resume(self, data, gso_size)
        else:
            self.proceed(data, gso_size, None)

    def _deliver_late(self, deliver: Callable[[], None]) -> None:
        deliver()
        # The next timer's packet may take an entry, and would overtake what waits between devices.
        self._kernel.drain()
