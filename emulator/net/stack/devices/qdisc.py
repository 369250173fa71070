"""The transmit queue of a device: netem, tbf, and segmentation in software.

Devices have none until ``tc`` or ``ethtool`` needs it.  Flows through a queue are never cached.
"""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final, override

from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.impairment import ImpairedLink
from podwire.emulator.net.stack.packet import Counter, Drop, DropReason
from podwire.emulator.net.wire.ethernet import HEADER_LEN

if TYPE_CHECKING:
    import random

    from podwire.emulator.net.faults import Impairment
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.skb import Skb

TSO: Final = "tx-tcp-segmentation"
TX_CHECKSUM: Final = "tx-checksum-ip-generic"
# Packets in one qdisc, whatever its configured limit.
MAX_BACKLOG: Final = 100_000


class TokenBucket(ImpairedLink):
    """tbf: ``burst`` bytes pass immediately, and up to ``limit`` bytes wait for the rate."""

    def __init__(self, impairment: Impairment, rng: random.Random, limit: int, burst: int) -> None:
        super().__init__(impairment, rng, limit)
        self.burst = burst
        # When the bucket is full again.
        self._full_at = 0.0
        self._queued: deque[tuple[float, int]] = deque()
        self._queued_bytes = 0

    @override
    def carry(
        self, packet: bytes, now: float, overhead: int = 0, *, is_urgent: bool = False
    ) -> list[tuple[float, bytes]]:
        """See ``ImpairedLink``; as in Linux, a qdisc lets no packet skip its queue."""
        while self._queued and self._queued[0][0] <= now:
            self._queued_bytes -= self._queued.popleft()[1]
        size = len(packet) + overhead
        if size > self.burst or self._queued_bytes + size > self.limit:
            return []
        seconds_per_byte = 8 / self.impairment.rate
        self._full_at = max(now, self._full_at) + size * seconds_per_byte
        at = max(now, self._full_at - self.burst * seconds_per_byte)
        self._queued.append((at, size))
        self._queued_bytes += size
        return [(at, packet)]

    def blocks(self, size: int) -> bool:
        """See ``ImpairedLink``."""
        return size > min(self.burst, self.limit)


class Qdisc:
    """A root queueing discipline, with the counters of ``tc -s``."""

    def __init__(
        self, kind: str, handle: int, link: ImpairedLink, *, is_of_pod: bool = False
    ) -> None:
        """``is_of_pod`` marks the bandwidth limit that a pod was created with: not a fault."""
        self.is_of_pod = is_of_pod
        self.kind = kind
        self.handle = handle
        self.link = link
        self.sent = Counter()
        self.backlog = Counter()
        self.dropped = 0
        self.overlimits = 0


class TransmitQueue:
    """Splits GSO packets, and passes the segments through the qdisc if there is one."""

    def __init__(self, device: Device, qdisc: Qdisc | None) -> None:
        self._device = device
        self.qdisc = qdisc

    def enqueue(self, skb: Skb) -> Drop | None:
        """Transmit a frame when it is due.  The sender does not learn of the qdisc's drops."""
        if skb.flow is not None:
            skb.flow.cacheable = False
            skb.flow = None
        qdisc = self.qdisc
        drop: Drop | None = None
        for data in gso.outer_segments(skb.data, skb.gso_size) if skb.gso_size else [skb.data]:
            if qdisc is None:
                drop = self._device.transmit(skb.with_data(data), True) or drop
            else:
                self._schedule(qdisc, skb.with_data(data))
        return drop

    def _schedule(self, qdisc: Qdisc, skb: Skb) -> None:
        device = self._device
        kernel = device.ns.kernel
        now, overhead = kernel.clock(), HEADER_LEN if device.ethernet else 0
        if kernel.sandbox is not None:
            if qdisc.link.blocks(len(skb.data) + overhead):
                self._drop(qdisc, skb)
            else:
                device.transmit(skb, True)
            return
        is_full = qdisc.backlog.packets >= MAX_BACKLOG
        departures = [] if is_full else qdisc.link.carry(skb.data, now, overhead)
        if not departures:
            qdisc.dropped += 1
            self._drop(qdisc, skb)
        for at, data in departures:
            if skb.trace is not None:
                held = f"holds the packet for {(at - now) * 1000:.0f} ms"
                device.trace(
                    skb, "device", f"qdisc {qdisc.kind} on {device.name} {held}", {"event": "queue"}
                )
            size = len(data) + overhead
            qdisc.backlog.add(1, size)
            if at > now and isinstance(qdisc.link, TokenBucket):
                qdisc.overlimits += 1
            if at > now or qdisc.backlog.packets > 1:
                kernel.timers.at(at, partial(self._dequeue, qdisc, skb.with_data(data), size))
            else:
                self._dequeue(qdisc, skb.with_data(data), size)

    def _drop(self, qdisc: Qdisc, skb: Skb) -> None:
        device = self._device
        effect = qdisc.link.impairment.describe()
        effect = "loses all packets" if qdisc.link.impairment.loss == 100 else effect
        detail = f"qdisc {qdisc.kind} on {device.name} {effect or 'is full'}"
        device.ns.count_drop(Drop(DropReason.QDISC_DROP, detail), skb, device.name)

    def _dequeue(self, qdisc: Qdisc, skb: Skb, size: int) -> None:
        device = self._device
        qdisc.backlog.add(-1, -size)
        if qdisc_of(device) is qdisc:
            qdisc.sent.add(1, size)
            device.transmit(skb, True)
        else:
            detail = f"qdisc {qdisc.kind} on {device.name} was deleted"
            device.ns.count_drop(Drop(DropReason.QDISC_DROP, detail), skb, device.name)


def qdisc_of(device: Device) -> Qdisc | None:
    """Return the qdisc that ``tc`` has added."""
    return None if device.queue is None else device.queue.qdisc


def is_on(device: Device, feature: str) -> bool:
    """Return whether an offload is active; TSO depends on the checksum offload."""
    return feature not in device.features_off and TX_CHECKSUM not in device.features_off


def configure(device: Device, qdisc: Qdisc | None, features_off: frozenset[str]) -> None:
    """Set the qdisc of a device and the offloads that are switched off."""
    device.features_off = features_off
    is_needed = qdisc is not None or not is_on(device, TSO)
    device.queue = TransmitQueue(device, qdisc) if is_needed else None
    device.ns.kernel.invalidate_flows()
