"""Runs imagined packets through a kernel's real packet path, without side effects.

To predict what happens to a connection, real probes would have to change conntrack, counters and
neighbor tables, and reach programs.  An *imagined* packet takes the same code path, but leaves
nothing behind (see ``emulator/host/control/walks.py``).

Inside ``Sandbox.entered()``, which must not await anything, two mechanisms protect the kernel:

- State that is cheap to replace is swapped for the sandbox's, or restored afterwards: conntrack
  entries, path MTUs, fragments, timers, sockets, captures, randomness and most counters.
- Code with other side effects checks ``kernel.sandbox``: drops, rule counters, stateful matches,
  neighbors, forwarding databases, impairments, and the devices through which packets leave.

A sandbox keeps what its packets have taught the kernel, so replies find their connections when it
is entered again.  The ``Surroundings`` decide random and hashed choices.  Only impairments that
lose every packet apply, and rate limits are never exceeded.

Each connection starts without path MTUs, because a learned one hides a black hole only until it
expires.  Nor does it see those of other imagined connections: two nodes that use each other's node
ports would lower their tunnels' MTUs in turn, although no program may ever do that.
"""

from __future__ import annotations

import contextlib
import math
from collections import defaultdict
from itertools import pairwise
from typing import TYPE_CHECKING, Final, Protocol

from podwire.emulator.net.stack.devices.tunnel import Ipip, Vxlan
from podwire.emulator.net.stack.ip.reassembly import Reassembler
from podwire.emulator.net.stack.timers import Timers

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.devices.fdb import Fdb, FdbEntry
    from podwire.emulator.net.stack.devices.tap import Tap
    from podwire.emulator.net.stack.devices.underlay import Egress, Underlay
    from podwire.emulator.net.stack.hooks import LocalDelivery
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.ip.icmp import IcmpLayer
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netfilter.conntrack.table import ConntrackTable
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Drop, Packet
    from podwire.emulator.net.stack.skb import Skb

# Packets of one connection that wait for one neighbor: the fragments of a jumbo frame.
MAX_WAITING: Final = 32

# The packets that wait for ARP or neighbor discovery, by device and next hop.
Waiting = dict[tuple["Device", int], list["Packet"]]
# The tables of path MTUs in which a connection has made entries.
LearnedMtus = dict["IcmpLayer", dict[int, tuple[int, float]]]
# An object, the name of an attribute, and a value for it.
_Attribute = tuple[object, str, object]


class Surroundings(Protocol):
    """Stands in for everything outside the packet path."""

    def sockets_of(self, ns: NetNs) -> LocalDelivery:
        """Return what takes the imagined packets for a namespace."""

    def choose(self, key: str, weights: Sequence[float]) -> int:
        """Return the index of an option; ``key`` identifies the decision on this machine."""

    def dropped(self, ns: NetNs, drop: Drop, carrier: Packet | Skb | None) -> None:
        """Take a drop in place of the counters."""

    def transmitted(self, nic: Underlay, item: Egress) -> None:
        """Take what a NIC sends."""

    def captured(self, tap: Tap, frame: bytes) -> Drop | None:
        """Take a frame in place of the program of a tap device."""


class Chance:
    """Decides the random matches of rules for imagined packets; by itself, none happens."""

    def choose(self, decider: object, weights: Sequence[float]) -> int:
        """Return the option that a rule takes for the current connection."""
        return 0

    def happens(self, decider: object, probability: float) -> bool:
        """Return whether a random event of a rule happens to the current connection."""
        if not 0 < probability < 1:
            return probability > 0
        return bool(self.choose(decider, (1 - probability, probability)))


@contextlib.contextmanager
def rules_only(netfilter: Netfilter) -> Iterator[None]:
    """Let chains without NAT run without side effects; much cheaper than a ``Sandbox``."""
    before = netfilter.sandbox, netfilter.log.is_muted
    netfilter.sandbox, netfilter.log.is_muted = Chance(), True
    try:
        yield
    finally:
        netfilter.sandbox, netfilter.log.is_muted = before


class Sandbox(Chance):
    """The state that imagined packets have created in one kernel."""

    def __init__(self, kernel: Kernel, world: Surroundings) -> None:
        self.kernel, self.world = kernel, world
        self.neighbours: dict[tuple[Device, int], bytes] = {}
        # These two are of the current connection; see ``turn_to``.
        self.waiting: Waiting = {}
        self.path_mtus: LearnedMtus = {}
        self._timers = Timers(lambda: None)
        self._stations: list[tuple[Fdb, FdbEntry]] = []
        self._conntracks: dict[NetNs, ConntrackTable] = {}
        self._substitutes: dict[tuple[NetNs, int], list[_Attribute]] = {}

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Treat all packets as imagined; frames between devices wait for ``settle``."""
        kernel = self.kernel
        namespaces = [kernel.netns(name) for name in kernel.netns_names()]
        for ns in namespaces:
            for netfilter in ns.netfilter.families():
                netfilter.settle()
        changes = self._changes(namespaces)
        saved = [(owner, name, getattr(owner, name)) for owner, name, _ in changes]
        devices = [device for ns in namespaces for device in ns.devices.values()]
        counts = [(c, c.packets, c.bytes) for each in devices for c in (each.rx, each.tx)]
        losses = [(each, each.rx_dropped, each.tx_dropped) for each in devices]
        tables = [(ns, self._conntrack(ns)) for ns in namespaces if _tracks(ns)]
        randomness = kernel.rng.getstate()
        for owner, name, value in changes:
            setattr(owner, name, value)
        for ns, table in tables:
            ns.netfilter.conntrack.exchange(table)
        for fdb, entry in self._stations:
            fdb.entries.setdefault(entry.mac, entry)
        kernel.enter()
        try:
            yield
        finally:
            kernel.abandon()
            for fdb, entry in self._stations:
                if fdb.entries.get(entry.mac) is entry:
                    del fdb.entries[entry.mac]
            for ns, table in tables:
                ns.netfilter.conntrack.exchange(table)
            for owner, name, value in saved:
                setattr(owner, name, value)
            for counter, packets, octets in counts:
                counter.packets, counter.bytes = packets, octets
            for device, received, sent in losses:
                device.rx_dropped, device.tx_dropped = received, sent
            kernel.rng.setstate(randomness)

    def _changes(self, namespaces: Sequence[NetNs]) -> list[_Attribute]:
        kernel = self.kernel
        found: list[_Attribute] = [
            (kernel, "sandbox", self),
            (kernel, "timers", self._timers),
            (kernel, "tracer", None),
            (kernel.log, "is_muted", True),
        ]
        for ns in namespaces:
            # A namespace gets its IPv6 parts on first use.
            key = ns, len(ns.layers()) + len(ns.netfilter.families())
            if key not in self._substitutes:
                self._substitutes[key] = self._substitutes_for(ns)
            found += self._substitutes[key]
            for device in ns.devices.values():
                if device.taps:
                    found.append((device, "taps", ()))
                if isinstance(device, Vxlan | Ipip):
                    found.append((device, "_ident", 0))
        return found

    def _substitutes_for(self, ns: NetNs) -> list[_Attribute]:
        found: list[_Attribute] = [
            (ns, "delivery", self.world.sockets_of(ns)),
            (ns, "_ident", 0),
            (ns.sockets, "mib", defaultdict(int)),
            (ns.arp, "listeners", ()),
            *((each, "sandbox", self) for each in ns.netfilter.families()),
        ]
        for layer in ns.layers():
            found += [
                (layer.ip, "_reassembler", Reassembler(layer)),
                (layer.icmp, "sent", defaultdict(int)),
                (layer.icmp, "received", defaultdict(int)),
                (layer.icmp, "path_mtus", {}),
            ]
        return found

    def _conntrack(self, ns: NetNs) -> ConntrackTable:
        if ns not in self._conntracks:
            self._conntracks[ns] = ns.netfilter.conntrack.scratch_copy()
        return self._conntracks[ns]

    def turn_to(self, waiting: Waiting, path_mtus: LearnedMtus) -> None:
        """Inside ``entered``, continue with the state of another connection."""
        for icmp in self.path_mtus:
            icmp.path_mtus = {}
        for icmp, table in path_mtus.items():
            icmp.path_mtus = table
        self.waiting, self.path_mtus = waiting, path_mtus

    def settle(self) -> None:
        """Deliver the frames between devices."""
        self.kernel.drain()

    def run_timers(self) -> bool:
        """Send the delayed proxy replies and expire the fragments; False if there were none."""
        if self._timers.next_at() is None:
            return False
        self._timers.run(math.inf)
        return True

    # -- for the packet path ---------------------------------------------------------------------

    def choose(self, decider: object, weights: Sequence[float]) -> int:
        """See ``Chance``."""
        return self.world.choose(str(id(decider)), weights)

    def choose_path(self, route: Route, packet: Packet) -> Route:
        """Return a next hop of a multipath route."""
        bounds = [0, *(bound for bound, _ in route.paths)]
        weights = [high - low for low, high in pairwise(bounds)]
        if len(weights) < 2:
            return route.path(0)
        key = f"{id(route)} {packet.src} {packet.dst}"
        return route.paths[self.world.choose(key, weights) % len(weights)][1]

    def hold(self, dev: Device, ip: int, packet: Packet) -> bool:
        """Keep a packet until its next hop is resolved; True if it is the first one."""
        queue = self.waiting.setdefault((dev, ip), [])
        if len(queue) < MAX_WAITING:
            queue.append(packet)
        return len(queue) == 1

    def learn_neighbour(self, dev: Device, ip: int, mac: bytes, *, create: bool) -> None:
        """Take an address from ARP or neighbor discovery, and send what waits for it."""
        queue = self.waiting.pop((dev, ip), ())
        if queue or create:
            self.neighbours.setdefault((dev, ip), mac)
        for packet in queue:
            dev.ns.neigh.send(dev, ip, packet)

    def learn_station(self, fdb: Fdb, entry: FdbEntry) -> None:
        """Add a forwarding entry that exists only while the sandbox is entered."""
        fdb.entries[entry.mac] = entry
        self._stations.append((fdb, entry))

    def push(self, nic: Underlay, item: Egress, skb: Skb | None) -> None:
        """Send a datagram over a NIC's link."""
        drop = None if nic.impairments is None else nic.impairments.certain_drop(item)
        if drop is None:
            self.world.transmitted(nic, item)
        else:
            nic.ns.count_drop(drop, skb)


def _tracks(ns: NetNs) -> bool:
    return any(each.tracking for each in ns.netfilter.families())
