"""The flow cache: replays the slow path's decisions for later packets of a flow.

Theory of operation.  The first packet of a flow goes through every layer with a FlowLog, in which
each stage records what repeating it needs: counters, connections, learned FDB entries, the smallest
MTU, and where the packet came out.  If every stage can be repeated, the differences between the
packet that went in and the one that came out (addresses, ports, TTL, bytes in front) become a
``FlowEntry``, found by the header bytes that decide how a packet is handled.  Batches of equal
datagrams of one flow are then rewritten with one struct call per packet; TCP segments for a local
socket are joined to super-segments as GRO does.  Checksums are verified before they are adjusted,
so a corrupt packet takes the slow path and is dropped there.

An entry is invalid after any configuration change (the kernel's generation), after a change of its
conntrack entry, and during a capture or trace.  Packets with SYN, FIN or RST, with IP options,
fragments and ICMP other than pings always take the slow path.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.devices.underlay import VXLAN_PREFIX, GsoPacket, Underlay
from podwire.emulator.net.stack.flow_cache.ipv4.echo import EchoEntry
from podwire.emulator.net.stack.flow_cache.ipv4.entry import (
    FlowEntry,
    header_key,
    plain_flow,
    protocol_at,
)
from podwire.emulator.net.stack.flow_cache.ipv4.outer import OUTER_LEN, has_outer, outer_key
from podwire.emulator.net.stack.flow_cache.log import FlowLog
from podwire.emulator.net.stack.packet import ICMP, UDP, Drop, Packet

if TYPE_CHECKING:
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

# Entries of one kernel; an entry costs about 2 kB, so 32 MB at most.  When full, all are forgotten:
# flows in use come back with their next packet.
MAX_ENTRIES: Final = 16384
_Key = tuple[object, bytes]


class FlowCache:
    """Entries by (where the packet enters, header bytes)."""

    __slots__ = ("_entries", "_generation", "_kernel", "_seen", "hits", "misses")

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._entries: dict[_Key, FlowEntry] = {}
        self._seen: set[_Key] = set()
        self._generation = 0
        self.hits = 0
        self.misses = 0

    def __len__(self) -> int:
        return len(self._entries)

    def _usable(self) -> bool:
        kernel = self._kernel
        if self._generation != kernel.generation:
            self._entries.clear()
            self._seen.clear()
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

    def _learn(
        self, key: _Key, data: bytes, offset: int, flow: FlowLog, *, outer: bool = False
    ) -> None:
        """Make an entry from a packet's log, if it can be repeated."""
        kernel = self._kernel
        if not flow.cacheable or len(flow.outputs) != 1:
            return
        # Something changed while the packet was handled: part of its log may be outdated.
        if self._generation != kernel.generation:
            return
        kind = EchoEntry if protocol_at(data, offset) == ICMP else FlowEntry
        if kind is EchoEntry and not EchoEntry.can_repeat(data, offset, flow):
            return
        entry = kind.of(data, offset, flow, outer=outer)
        if entry is not None:
            if len(self._entries) >= MAX_ENTRIES:
                self._entries.clear()
            self._entries[key] = entry

    def _repeat(self, key: _Key, payload: bytes, position: int, size: int, prefix: int) -> int:
        """Handle the datagrams of a known flow from ``position`` on; returns their number."""
        entry = self._entries.get(key)
        if entry is not None:
            done = entry.run(payload, position, size, prefix, self._kernel.clock())
            if done:
                self.hits += done
                return done
            self._entries.pop(key, None)
        self.misses += 1
        return 0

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
            flow = None
            if self._usable() and plain_flow(payload, position + VXLAN_PREFIX, stop):
                key = ((dev.index, src_ip), header_key(payload, position, VXLAN_PREFIX))
                done = self._repeat(key, payload, position, size, VXLAN_PREFIX)
                if done:
                    position += done * size
                    continue
                if not self._is_new(key, payload, position + VXLAN_PREFIX):
                    flow = FlowLog(stop - position - VXLAN_PREFIX)
            datagram = payload[position:stop]
            dev.receive_vxlan_slow_path(src_ip, src_port, datagram, flow)
            self._kernel.drain()
            if flow is not None:
                self._learn(key, datagram, VXLAN_PREFIX, flow)
            position = stop

    def receive_carrier(
        self, dev: Underlay, src_ip: int, payload: bytes, segment_size: int
    ) -> None:
        """Take datagrams of the raw IP tunnel port, ``segment_size`` bytes each."""
        size = segment_size or len(payload)
        end = len(payload)
        position = 0
        while position < end:
            stop = min(position + size, end)
            # The key of IP in IP has both headers.
            prefix = OUTER_LEN if has_outer(payload, position) else 0
            flow = None
            if self._usable() and plain_flow(payload, position + prefix, stop):
                head = outer_key(payload, position) if prefix else b""
                key = ((dev.index, src_ip), head + header_key(payload, position + prefix, 0))
                done = self._repeat(key, payload, position, size, prefix)
                if done:
                    position += done * size
                    continue
                if not self._is_new(key, payload, position + prefix):
                    flow = FlowLog(stop - position - prefix)
            data = payload[position:stop]
            dev.receive_carrier_slow_path(src_ip, data, flow)
            self._kernel.drain()
            if flow is not None:
                self._learn(key, data, prefix, flow, outer=bool(prefix))
            position = stop

    def receive_gso(self, dev: Underlay, src_ip: int, item: GsoPacket) -> None:
        """Take a super-segment that ``is_plain``."""
        _, kind, payload, gso_size, src_port = item
        is_vxlan = kind == "vxlan"
        if is_vxlan:
            prefix = VXLAN_PREFIX
            key = ((dev.index, src_ip), header_key(payload, 0, prefix))
        else:
            prefix = OUTER_LEN if has_outer(payload, 0) else 0
            head = outer_key(payload, 0) if prefix else b""
            key = ((dev.index, src_ip), head + header_key(payload, prefix, 0))
        flow = None
        if self._usable() and plain_flow(payload, prefix, len(payload)):
            entry = self._entries.get(key)
            if entry is not None:
                if entry.run_one(payload[prefix:], gso_size, self._kernel.clock()):
                    self.hits += 1
                    return
                self._entries.pop(key, None)
            self.misses += 1
            flow = FlowLog(len(payload) - prefix)
        if is_vxlan:
            dev.receive_vxlan_slow_path(src_ip, src_port, payload, flow, gso_size)
        else:
            dev.receive_carrier_slow_path(src_ip, payload, flow, gso_size)
        self._kernel.drain()
        if flow is not None:
            self._learn(key, payload, prefix, flow, outer=bool(prefix) and not is_vxlan)

    # -- from sockets ----------------------------------------------------------------------------

    def output(self, ns: NetNs, data: bytes, gso_size: int) -> Drop | None:
        """Send a packet a socket made."""
        kernel = self._kernel
        if kernel.draining or not self._usable() or not plain_flow(data, 0, len(data)):
            return ns.send(Packet(data, gso_size=gso_size))
        key = (ns.name, header_key(data, 0, 0))
        entry = self._entries.get(key)
        if entry is not None:
            if entry.run_one(data, gso_size, kernel.clock()):
                self.hits += 1
                return None
            self._entries.pop(key, None)
        self.misses += 1
        packet = Packet(data, gso_size=gso_size)
        flow = None if self._is_new(key, data, 0) else FlowLog(len(data))
        packet.flow = flow
        drop = ns.send(packet)
        kernel.drain()
        if drop is None and flow is not None:
            self._learn(key, data, 0, flow)
        return drop
