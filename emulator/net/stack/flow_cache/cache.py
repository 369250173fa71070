"""The flow cache: replays the slow path's decisions for later packets of a flow.

Theory of operation.  The first packet of a flow goes through every layer with a FlowLog, in which
each stage records what repeating it needs: counters, connections, learned FDB entries, the smallest
MTU, and where the packet came out.  If every stage can be repeated, the differences between the
packet that went in and the one that came out (addresses, ports, TTL, bytes in front) become a
``FlowEntry``, found by the header bytes that decide how a packet is handled.  Batches of equal
datagrams of one flow are then rewritten with one struct call per packet; TCP segments for a local
socket are joined to super-segments as GRO does.  Checksums are verified before they are adjusted,
so a corrupt packet takes the slow path and is dropped there.  A fault of pods is a stage at which
one entry ends, and behind which another begins (``devices/fault_stage.py``).

An entry is invalid after any configuration change (the kernel's generation), after a change of its
conntrack entry, and during a capture or trace.  Packets with IP options or extension headers,
fragments, link-local IPv6 and ICMP other than pings always take the slow path.  Short
connections, and segments with SYN or FIN, use the entries of ``shared.py``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.devices.underlay import VXLAN_PREFIX, GsoPacket, Underlay
from podwire.emulator.net.stack.flow_cache.echo import EchoEntry
from podwire.emulator.net.stack.flow_cache.entry import FlowEntry
from podwire.emulator.net.stack.flow_cache.ipv4.transit import TransitEntry
from podwire.emulator.net.stack.flow_cache.keys import (
    IPIP_OUTER,
    addresses_at,
    flow_key,
    is_ipip,
    outer_key,
    protocol_at,
    vxlan_port_at,
)
from podwire.emulator.net.stack.flow_cache.log import FlowLog
from podwire.emulator.net.stack.flow_cache.shared import TAKEN, UNKNOWN, SharedEntries
from podwire.emulator.net.stack.gso import VXLAN_OUTER, vxlan_outer_length
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, IPIP, UDP, Drop, Packet

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.fault_stage import FaultStage
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

# Entries of one kernel; an entry costs about 2 kB, so 32 MB at most.  When full, all are forgotten:
# flows in use come back with their next packet.
MAX_ENTRIES: Final = 16384
# Building an entry costs about as much as this many hits save.
ENTRY_COST: Final = 2
# When entries have cost this many hits more than they had, a flow must repeat before it gets one.
# That happens with many slow flows, whose neighbours keep invalidating the cache.
MAX_DEBT: Final = 64
PATIENT_PACKETS: Final = 4
_Key = tuple[object, bytes]


class _Miss:
    """A packet for the slow path: its log, and the keys of the entries to create from that.

    ``key`` is for a dedicated entry.  ``place``, where the packet enters the kernel, is for a
    shared entry.  Each is None if no such entry is to be created.
    """

    __slots__ = ("flow", "key", "place")

    def __init__(self, key: _Key | None, place: object, flow: FlowLog | None) -> None:
        self.key = key
        self.place = place
        self.flow = flow


_NOTHING_TO_LEARN: Final = _Miss(None, None, None)


def _outer_length(dev: Underlay, data: bytes, at: int) -> int:
    """Return the length of the outer headers that a tunnel of this namespace may remove."""
    ns = dev.ns
    if ns.tunnels and is_ipip(data, at):
        return IPIP_OUTER
    if not ns.vteps and ns.v6 is None:
        return 0
    length = vxlan_outer_length(data, at)
    if not length:
        return 0
    port = vxlan_port_at(data, at, length)
    if length == VXLAN_OUTER:
        return length if ns.vteps and port == dev.vxlan_port else 0
    for known, _ in () if ns.v6 is None else ns.v6.vteps:
        if known == port:
            return length
    return 0


def _key(dev: Underlay, src_ip: int, head: bytes, data: bytes, at: int, end: int) -> _Key | None:
    """Return the key of the packet at ``data[at:end]``; ``head`` is that of its outer headers."""
    key = flow_key(data, at, at, end)
    if key:
        return (dev.index, src_ip), head + key
    if not head and end >= at + 2 * IPIP_OUTER and is_ipip(data, at):
        return (dev.index, src_ip), outer_key(data, at, IPIP_OUTER)
    return None


class FlowCache:
    """Entries by (where the packet enters, header bytes)."""

    __slots__ = (
        *("_break_even", "_entries", "_generation", "_kernel", "_repeats", "_seen", "_shared"),
        *("hits", "misses"),
    )

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._entries: dict[_Key, FlowEntry] = {}
        self._seen: set[_Key] = set()  # UDP flows that have had their first datagram
        self._shared = SharedEntries()
        self._generation = 0
        # The value of ``hits`` at which the recent entries have paid for themselves.
        self._break_even = 0
        self._repeats: dict[object, int] = {}  # packets counted by ``_is_too_rare``
        self.hits = 0
        self.misses = 0

    def __len__(self) -> int:
        return len(self._entries)

    def clear(self) -> None:
        """Forget all flows."""
        self._entries.clear()
        self._seen.clear()
        self._shared.clear()
        self._repeats.clear()

    def _usable(self) -> bool:
        kernel = self._kernel
        if self._generation != kernel.generation:
            self.clear()
            self._generation = kernel.generation
        return not kernel.observed

    def _is_new(self, key: _Key, data: bytes, at: int) -> bool:
        """True for the first datagram of a flow: a single query and response need no entry."""
        if protocol_at(data, at) != UDP or key in self._seen:
            return False
        if len(self._seen) >= MAX_ENTRIES:
            self._seen.clear()
        self._seen.add(key)
        return True

    def _is_too_rare(self, place: object, data: bytes, at: int) -> bool:
        """True for the first packets between two addresses, while entries do not pay off."""
        if self._break_even - self.hits < MAX_DEBT:
            return False
        if len(self._repeats) >= MAX_ENTRIES:
            self._repeats.clear()
        pair = (place, addresses_at(data, at))
        count = self._repeats[pair] = self._repeats.get(pair, 0) + 1
        return count <= PATIENT_PACKETS

    def _learn(self, miss: _Miss, data: bytes, offset: int, *, outer: bool = False) -> None:
        """Make entries from a packet's log, if it can be repeated."""
        flow, key = miss.flow, miss.key
        # Something changed while the packet was handled: part of its log may be outdated.
        if flow is None or self._generation != self._kernel.generation:
            return
        debt = min(max(self._break_even - self.hits, 0) + ENTRY_COST, 2 * MAX_DEBT)
        self._break_even = self.hits + debt
        if miss.place is not None:
            self._shared.learn(miss.place, data, offset, flow, outer=outer)
        if key is None or not flow.cacheable or not flow.is_steady or len(flow.outputs) != 1:
            return
        kind = FlowEntry
        if protocol_at(data, offset) in (ICMP, ICMPV6):
            kind = EchoEntry
            if not EchoEntry.can_repeat(data, offset, flow):
                return
        elif protocol_at(data, offset) == IPIP:
            kind = TransitEntry
            if not TransitEntry.can_repeat(data, flow):
                return
        entry = kind.of(data, offset, flow, outer=outer)
        if entry is not None:
            if len(self._entries) >= MAX_ENTRIES:
                self._entries.clear()
            self._entries[key] = entry

    def _repeat(self, key: _Key, payload: bytes, position: int, size: int, prefix: int) -> int:
        """Handle the datagrams of a known flow from ``position`` on; returns their number."""
        entry = self._entries.get(key)
        if entry is None:
            return 0
        done = entry.run(payload, position, size, prefix, self._kernel.clock())
        self.hits += done
        if not done:
            self._entries.pop(key, None)
        return done

    def _repeat_one(self, key: _Key, data: bytes, prefix: int, gso_size: int) -> bool:
        """Handle a socket's packet or a super-segment of a known flow."""
        entry = self._entries.get(key)
        if entry is None:
            return False
        if entry.run_one(data[prefix:], gso_size, self._kernel.clock()):
            self.hits += 1
            return True
        self._entries.pop(key, None)
        return False

    def _share_untracked(self, place: object, data: bytes) -> bool:
        """Try the shared entries first: without conntrack, they are as fast as a flow's own."""
        if self._shared.run(place, data, 0, 0, self._kernel.clock()) != TAKEN:
            return False
        self.hits += 1
        return True

    def _share(
        self, place: object, key: _Key | None, data: bytes, prefix: int, gso_size: int
    ) -> _Miss | None:
        """Handle a packet by a shared entry, or return what to learn from its slow path.

        ``key`` is None if the packet can have no dedicated entry, ``place`` if no shared entry.
        """
        if place is not None:
            result = self._shared.run(place, data, prefix, gso_size, self._kernel.clock())
            if result == TAKEN:
                self.hits += 1
                return None
            if result != UNKNOWN:
                place = None
        if key is not None:
            self.misses += 1
            if self._is_new(key, data, prefix):
                key = None
        if (key is None and place is None) or self._is_too_rare(place, data, prefix):
            return _NOTHING_TO_LEARN
        return _Miss(key, place, FlowLog(len(data) - prefix))

    # -- from the wire ---------------------------------------------------------------------------

    def receive_vxlan(
        self, dev: Underlay, src_ip: int, src_port: int, payload: bytes, segment_size: int
    ) -> None:
        """Take VXLAN datagrams of one sender, ``segment_size`` bytes each."""
        size = segment_size or len(payload)
        end = len(payload)
        position = 0
        while position < end:
            stop = min(position + size, end)
            key = None
            is_usable = self._usable()
            if is_usable and (found := flow_key(payload, position, position + VXLAN_PREFIX, stop)):
                key = ((dev.index, src_ip), found)
                done = self._repeat(key, payload, position, size, VXLAN_PREFIX)
                if done:
                    position += done * size
                    continue
            datagram = payload[position:stop]
            position = stop
            miss: _Miss | None = _NOTHING_TO_LEARN
            if is_usable:
                # Only a flow's own entry takes whole batches.
                head = datagram[:VXLAN_PREFIX]
                place = (dev.index, src_ip, src_port, head) if stop == end else None
                miss = self._share(place, key, datagram, VXLAN_PREFIX, 0)
            if miss is not None:
                dev.receive_vxlan_slow_path(src_ip, src_port, datagram, miss.flow)
                self._kernel.drain()
                self._learn(miss, datagram, VXLAN_PREFIX)

    def receive_carrier(
        self, dev: Underlay, src_ip: int, payload: bytes, segment_size: int
    ) -> None:
        """Take datagrams of the raw IP tunnel port, ``segment_size`` bytes each."""
        if (
            not (segment_size or dev.ns.netfilter.tracking)
            and self._usable()
            and self._share_untracked((dev.index, src_ip, b""), payload)
        ):
            return
        size = segment_size or len(payload)
        end = len(payload)
        position = 0
        while position < end:
            stop = min(position + size, end)
            prefix = _outer_length(dev, payload, position)
            head = outer_key(payload, position, prefix) if prefix else b""
            is_usable = self._usable()
            key = _key(dev, src_ip, head, payload, position + prefix, stop) if is_usable else None
            if key is not None:
                done = self._repeat(key, payload, position, size, prefix)
                if done:
                    position += done * size
                    continue
            data = payload[position:stop]
            position = stop
            miss: _Miss | None = _NOTHING_TO_LEARN
            if is_usable:
                place = (dev.index, src_ip, head) if stop == end else None
                miss = self._share(place, key, data, prefix, 0)
            if miss is not None:
                dev.receive_carrier_slow_path(src_ip, data, miss.flow)
                self._kernel.drain()
                self._learn(miss, data, prefix, outer=bool(prefix))

    def receive_gso(self, dev: Underlay, src_ip: int, item: GsoPacket) -> None:
        """Take a super-segment that ``is_plain``."""
        _, kind, payload, gso_size, src_port = item
        is_vxlan = kind == "vxlan"
        if is_vxlan:
            prefix, head = VXLAN_PREFIX, payload[:VXLAN_PREFIX]
        else:
            prefix = _outer_length(dev, payload, 0)
            head = outer_key(payload, 0, prefix) if prefix else b""
        miss: _Miss | None = _NOTHING_TO_LEARN
        if self._usable():
            key = _key(dev, src_ip, head, payload, prefix, len(payload))
            if key is not None and self._repeat_one(key, payload, prefix, gso_size):
                return
            place = (dev.index, src_ip, src_port, head) if is_vxlan else (dev.index, src_ip, head)
            miss = self._share(place, key, payload, prefix, gso_size)
        if miss is None:
            return
        if is_vxlan:
            dev.receive_vxlan_slow_path(src_ip, src_port, payload, miss.flow, gso_size)
        else:
            dev.receive_carrier_slow_path(src_ip, payload, miss.flow, gso_size)
        self._kernel.drain()
        self._learn(miss, payload, prefix, outer=bool(prefix) and not is_vxlan)

    # -- from faults -----------------------------------------------------------------------------

    def resume(self, stage: FaultStage, data: bytes, gso_size: int) -> None:
        """Take an intact packet that an entry has given to a fault, and that is due."""
        miss: _Miss | None = _NOTHING_TO_LEARN
        if not self._kernel.draining and self._usable():
            key = None
            if found := flow_key(data, 0, 0, len(data)):
                key = (stage, found)
                if self._repeat_one(key, data, 0, gso_size):
                    return
            miss = self._share(stage, key, data, 0, gso_size)
        if miss is not None:
            stage.proceed(data, gso_size, miss.flow)
            self._kernel.drain()
            self._learn(miss, data, 0)

    # -- from sockets ----------------------------------------------------------------------------

    def output(self, ns: NetNs, data: bytes, gso_size: int) -> Drop | None:
        """Send a packet a socket made."""
        kernel = self._kernel
        if kernel.draining or not self._usable():
            return ns.send(Packet(data, gso_size=gso_size))
        if not (gso_size or kernel.root.netfilter.tracking) and self._share_untracked(
            ns.name, data
        ):
            return None
        key = None
        if found := flow_key(data, 0, 0, len(data)):
            key = (ns.name, found)
            if self._repeat_one(key, data, 0, gso_size):
                return None
        miss = self._share(ns.name, key, data, 0, gso_size)
        if miss is None:
            return None
        packet = Packet(data, gso_size=gso_size)
        packet.flow = miss.flow
        drop = ns.send(packet)
        if key is not None or miss.flow is not None:
            kernel.drain()
        if drop is None:
            self._learn(miss, data, 0)
        return drop
