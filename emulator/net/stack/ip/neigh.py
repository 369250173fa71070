"""The neighbour table: the MAC addresses of next hops, resolved by ARP or neighbor discovery.

Theory of operation (net/core/neighbour.c, RFC 4861's states applied to ARP): a nexthop that is not
known yet is INCOMPLETE; its packets wait while ARP sends three requests, one a second.  Without a
reply it becomes FAILED and its packets are dropped as host unreachable.  A reply makes it REACHABLE
for about 30 s; then it becomes STALE if unused, or DELAY if in use, and after 5 s PROBE: unicast
requests, then FAILED.  TCP progress with a neighbour confirms it without a request.

Garbage collection follows net.ipv4.neigh.default.gc_thresh1 to 3 of the root namespace.  From the
first threshold on, entries that were unused for gc_stale_time are removed periodically.  From the
second, a new entry forces a collection of idle ones.  At the third, it is rejected if none is idle.
Permanent entries are never collected and do not count towards the last two.  Unlike in Linux, each
namespace is counted separately, and the entries of both IP versions count together.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, Protocol

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.sharing import shared
from podwire.emulator.net.addr import format_ip, format_mac, ip_version
from podwire.emulator.net.stack.packet import Drop, DropReason, IcmpError
from podwire.emulator.net.stack.records import NeighInfo, NeighState
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.sysctl import GC_THRESH1, GC_THRESH2, GC_THRESH3, ROOT_ONLY

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.sandbox import Sandbox
    from podwire.emulator.net.stack.timers import Timer
    from podwire.emulator.net.steps import Facts

# Entries of a namespace that are not permanent, unless gc_thresh3 is changed.
MAX_ENTRIES: Final = ROOT_ONLY[GC_THRESH3]
# Permanent entries of a namespace.  Linux has no limit; flannel and Calico add one for each node.
MAX_PERMANENT: Final = 65536
# Below gc_thresh3, a forced collection runs at most this often and spares entries that became stale
# this recently (neigh_alloc, neigh_forced_gc).  Linux also spares them in a full table.
FORCED_GC_S: Final = 5.0
PERIODIC_GC_S: Final = 15.0  # half of base_reachable_time_ms (neigh_periodic_work)
MIN_TIMER_S: Final = 0.01  # as in Linux, whatever the sysctls are
LOCKTIME_S: Final = 1.0  # of several replies within this time, the first wins

_VALID: Final = frozenset(
    (
        *(NeighState.REACHABLE, NeighState.STALE, NeighState.DELAY, NeighState.PROBE),
        *(NeighState.PERMANENT, NeighState.NOARP),
    )
)


class Neighbour:
    """One nexthop on one device."""

    __slots__ = (
        "dev",
        "ip",
        "mac",
        "probes",
        "queue",
        "router",
        "state",
        "timer",
        "updated_at",
        "used_at",
    )

    def __init__(self, dev: Device, ip: int, now: float) -> None:
        self.dev = dev
        self.ip = ip
        self.mac: bytes | None = None
        self.state = NeighState.NONE
        self.router = False
        self.probes = 0
        # The packets that wait for the address; most entries never have any.
        self.queue: list[Packet] | None = None
        self.timer: Timer | None = None
        self.used_at = now
        self.updated_at = now

    def take_queue(self) -> list[Packet]:
        """Remove and return the waiting packets."""
        queue, self.queue = self.queue, None
        return queue or []


class ResolutionObserver(Protocol):
    """Learns why packets wait for a neighbor's address; it must not change anything."""

    def waiting(self, neighbor: Neighbour, packet: Packet) -> None:
        """Notice a packet just before it joins the neighbor's queue."""

    def dropped(self, frame: Skb, receiver: Device, drop: Drop) -> None:
        """Notice any frame that a fault drops on the veth pair of a pod."""


@shared
def _key(device_index: int, ip: int) -> tuple[int, int]:
    return device_index, ip


class NeighbourTable:
    """All neighbours of a namespace."""

    def __init__(self, ns: NetNs) -> None:
        self._ns = ns
        self._kernel = ns.kernel
        self._entries: dict[tuple[int, int], Neighbour] = {}
        self._permanent = 0
        # Entries without a timer that are not permanent, in the order in which they became idle.
        self._idle: dict[Neighbour, None] = {}
        self._forced_at = -math.inf
        self._gc_timer: Timer | None = None

    # -- the packet path -------------------------------------------------------------------------

    def send(self, dev: Device, nexthop: int, packet: Packet) -> Drop | None:
        """Frame a packet for a nexthop and transmit it, or queue it until its MAC is known."""
        sandbox = self._kernel.sandbox
        if sandbox is not None:
            return self._send_imagined(sandbox, dev, nexthop, packet)
        entry = self._entries.get((dev.index, nexthop))
        if entry is None:
            made = self._create(dev, nexthop)
            if made is None:
                return self._overflow(packet)
            entry = made
        state = entry.state
        flow = packet.flow
        if state in _VALID:
            entry.used_at = self._kernel.clock()
            if state is NeighState.STALE:
                if flow is not None:
                    flow.cacheable = False
                self._enter(entry, NeighState.DELAY, self._delay_s(entry))
            assert entry.mac is not None
            if packet.trace is not None:
                self._trace(dev, nexthop, packet, entry.mac, entry.state)
            return dev.transmit(Skb.of(packet, entry.mac, dev.mac))
        if flow is not None:
            flow.cacheable = False
            packet.flow = None
        resolver = self._ns.layer(nexthop).resolver
        self._trace(dev, nexthop, packet, None, NeighState.INCOMPLETE)
        limit = self._setting("unres_qlen", entry)
        if entry.queue is None:
            entry.queue = []
        while entry.queue and len(entry.queue) >= limit:
            lost = entry.queue.pop(0)
            waiting = f"{limit} packets are waiting for {resolver.protocol}"
            detail = f"{format_ip(nexthop)} dev {dev.name}: {waiting}"
            self._ns.count_drop(Drop(DropReason.NEIGH_QUEUE_FULL, detail), lost)
        if self._kernel.resolution_observer is not None:
            self._kernel.resolution_observer.waiting(entry, packet)
        entry.queue.append(packet)
        if state is not NeighState.INCOMPLETE:
            entry.probes = 0
            self._enter(entry, NeighState.INCOMPLETE, self._retrans_s(entry))
            self._solicit(entry)
        return None

    def _send_imagined(
        self, sandbox: Sandbox, dev: Device, nexthop: int, packet: Packet
    ) -> Drop | None:
        """Do what ``send`` does, but keep new entries and waiting packets in the sandbox."""
        entry = self._entries.get((dev.index, nexthop))
        is_full = len(self._entries) - self._permanent >= self._threshold(GC_THRESH3)
        if entry is None and is_full and not self._idle:
            return self._overflow(packet)
        mac = self.resolved(dev, nexthop)
        if mac is not None:
            state = NeighState.REACHABLE
            if entry is not None and entry.state in _VALID:
                state = entry.state
            self._trace(dev, nexthop, packet, mac, state)
            return dev.transmit(Skb.of(packet, mac, dev.mac))
        self._trace(dev, nexthop, packet, None, NeighState.INCOMPLETE)
        # A request for a local address would be an announcement.
        if sandbox.hold(dev, nexthop, packet) and not self._ns.is_local(nexthop):
            self._ns.layer(nexthop).resolver.solicit(dev, nexthop, None, packet.src)
        return None

    def _overflow(self, packet: Packet) -> Drop:
        detail = f"neighbour table overflow: {self._threshold(GC_THRESH3)} entries"
        return self._ns.count_drop(Drop(DropReason.NEIGH_QUEUE_FULL, detail), packet)

    def _trace(
        self, dev: Device, nexthop: int, packet: Packet, mac: bytes | None, state: NeighState
    ) -> None:
        if packet.trace is None:
            return
        facts: Facts = {"device": dev.name, "next_hop": format_ip(nexthop)}
        detail = f"{format_ip(nexthop)} dev {dev.name} "
        if mac is not None:
            detail += f"lladdr {format_mac(mac)} {state}"
            facts["mac"] = format_mac(mac)
        else:
            reply = self._ns.layer(nexthop).resolver.reply_name
            awaited = f"{'a' if ip_version(nexthop) == 6 else 'an'} {reply}"
            detail += f"INCOMPLETE: waiting for {awaited}"
            if fault := dev.broken_link(nexthop):
                detail += f", {fault.reason}"
                facts["origin"], facts["note"] = str(fault.origin or ""), fault.reason
        packet.trace.step(self._ns.name, "neigh", detail, packet, facts)

    def waiting_packets(self) -> list[Packet]:
        """Return the packets that wait for the address of a neighbor."""
        return [packet for entry in self._entries.values() for packet in entry.queue or ()]

    def has(self, dev: Device, ip: int) -> bool:
        """True if there is an entry, whatever its state."""
        return (dev.index, ip) in self._entries

    def is_resolving(self, dev: Device, ip: int) -> bool:
        """True while a request for this neighbour awaits its reply."""
        sandbox = self._kernel.sandbox
        if sandbox is not None:
            return (dev, ip) in sandbox.waiting
        entry = self._entries.get((dev.index, ip))
        return entry is not None and entry.state in (NeighState.INCOMPLETE, NeighState.PROBE)

    def retry(self, dev: Device, ip: int) -> None:
        """Repeat an unanswered request immediately, because the neighbour became reachable."""
        if self.is_resolving(dev, ip):
            entry = self._entries[dev.index, ip]
            entry.probes -= 1
            self._solicit(entry)

    def resolved(self, dev: Device, ip: int) -> bytes | None:
        """The MAC of a neighbour if it is known now."""
        entry = self._entries.get((dev.index, ip))
        if entry is not None and entry.state in _VALID:
            return entry.mac
        sandbox = self._kernel.sandbox
        return None if sandbox is None else sandbox.neighbours.get((dev, ip))

    # -- size ------------------------------------------------------------------------------------

    def _threshold(self, name: str) -> int:
        return self._kernel.root.sysctl.get(name, ROOT_ONLY[name])

    def _create(self, dev: Device, ip: int, *, permanent: bool = False) -> Neighbour | None:
        """Add an entry; return None if the table is full."""
        now = self._kernel.clock()
        if not permanent and not self._reserve_entry(now):
            limit = self._threshold(GC_THRESH3)
            self._ns.report_full("neighbour table", f"{limit} entries; raise {GC_THRESH3}")
            return None
        key = _key(dev.index, ip) if permanent else (dev.index, ip)
        entry = self._entries[key] = Neighbour(dev, ip, now)
        if not permanent:
            self._ns.sockets.progress_at.setdefault(ip, -math.inf)
        self._schedule_gc()
        return entry

    def _reserve_entry(self, now: float) -> bool:
        """Collect under pressure; return whether another entry is allowed (neigh_alloc)."""
        counted = len(self._entries) - self._permanent
        is_full = counted >= self._threshold(GC_THRESH3)
        excess = counted + 1 - self._threshold(GC_THRESH2)
        if not is_full and (excess <= 0 or now <= self._forced_at + FORCED_GC_S):
            return True
        self._forced_at = now
        garbage: list[Neighbour] = []
        for entry in self._idle:
            is_recent = entry.state is NeighState.STALE and now <= entry.updated_at + FORCED_GC_S
            if not is_recent or (is_full and not garbage):
                garbage.append(entry)
                if len(garbage) >= excess:
                    break
        for entry in garbage:
            self._remove(entry)
        return bool(garbage) or not is_full

    def _schedule_gc(self) -> None:
        """Start the periodic collection if it has work; an idle namespace sets no timer."""
        if self._idle and self._gc_timer is None and self._is_large():
            when = self._kernel.clock() + PERIODIC_GC_S
            self._gc_timer = self._kernel.timers.at(when, self._collect_unused)

    def _is_large(self) -> bool:
        return len(self._entries) >= self._threshold(GC_THRESH1)

    def _collect_unused(self) -> None:
        """Remove failed entries, and those unused for gc_stale_time (neigh_periodic_work)."""
        self._gc_timer = None
        if not self._is_large():
            return
        now = self._kernel.clock()
        for entry in list(self._idle):
            stale_s = self._setting("gc_stale_time", entry)
            if entry.state is NeighState.FAILED or now > entry.used_at + stale_s:
                self._remove(entry)
        self._schedule_gc()

    # -- states ----------------------------------------------------------------------------------

    def _enter(self, entry: Neighbour, state: NeighState, timeout_s: float | None) -> None:
        """Change the state of an entry; nothing else writes it."""
        if entry.timer is not None:
            entry.timer.cancel()
            entry.timer = None
        now = self._kernel.clock()
        if entry.state is not state:
            if entry.state is NeighState.PERMANENT:
                self._permanent -= 1
            elif state is NeighState.PERMANENT:
                self._permanent += 1
            entry.state = state
            entry.updated_at = now
            self._kernel.routine_changes += 1
            self._kernel.invalidate_flows()
        if timeout_s is not None:
            when = now + max(timeout_s, MIN_TIMER_S)
            entry.timer = self._kernel.timers.at(when, lambda: self._expire(entry))
        if timeout_s is None and state is not NeighState.PERMANENT:
            self._idle[entry] = None
            self._schedule_gc()
        else:
            self._idle.pop(entry, None)

    def _setting(self, name: str, entry: Neighbour) -> int:
        return self._ns.layer(entry.ip).neigh_sysctl(name, entry.dev.name)

    def _reachable_s(self, entry: Neighbour) -> float:
        base_s = self._setting("base_reachable_time_ms", entry) / 1000
        return base_s * (0.5 + self._kernel.rng.random())

    def _retrans_s(self, entry: Neighbour) -> float:
        return self._setting("retrans_time_ms", entry) / 1000

    def _delay_s(self, entry: Neighbour) -> float:
        return float(self._setting("delay_first_probe_time", entry))

    def _expire(self, entry: Neighbour) -> None:
        """neigh_timer_handler."""
        entry.timer = None
        now = self._kernel.clock()
        confirmed_at = self._ns.sockets.progress_at.get(entry.ip, -math.inf)
        # Recent progress of TCP replaces a probe.
        is_confirmed = now <= confirmed_at + 2 * self._delay_s(entry)
        match entry.state:
            case NeighState.REACHABLE | NeighState.DELAY if is_confirmed:
                self._enter(
                    entry, NeighState.REACHABLE, confirmed_at + self._reachable_s(entry) - now
                )
            case NeighState.REACHABLE:
                if now <= entry.used_at + self._delay_s(entry):
                    self._enter(entry, NeighState.DELAY, self._delay_s(entry))
                else:
                    self._enter(entry, NeighState.STALE, None)
            case NeighState.DELAY:
                entry.probes = 0
                self._enter(entry, NeighState.PROBE, self._retrans_s(entry))
                self._solicit(entry)
            case NeighState.PROBE | NeighState.INCOMPLETE:
                limit = "ucast_solicit" if entry.state is NeighState.PROBE else "mcast_solicit"
                if entry.probes >= self._setting(limit, entry):
                    self._fail(entry)
                else:
                    self._enter(entry, entry.state, self._retrans_s(entry))
                    self._solicit(entry)
            case _:
                pass

    def _fail(self, entry: Neighbour) -> None:
        queue = entry.take_queue()
        self._enter(entry, NeighState.FAILED, None)
        reply = self._ns.layer(entry.ip).resolver.reply_name
        detail = f"{format_ip(entry.ip)} dev {entry.dev.name}: no {reply}"
        drop = Drop(DropReason.NEIGH_FAILED, detail, icmp=IcmpError.HOST_UNREACHABLE)
        if fault := entry.dev.broken_link(entry.ip):
            detail += f", {fault.reason}"
            drop = drop._replace(detail=detail, origin=fault.origin, note=fault.reason)
        for packet in queue:
            self._ns.discard(packet, drop)

    def _solicit(self, entry: Neighbour) -> None:
        """Send a request to all hosts, or in PROBE to the neighbour itself."""
        entry.probes += 1
        to = entry.mac if entry.state is NeighState.PROBE else None
        source = entry.queue[-1].src if entry.queue else 0
        self._ns.layer(entry.ip).resolver.solicit(entry.dev, entry.ip, to, source)

    def update(
        self,
        dev: Device,
        ip: int,
        mac: bytes,
        *,
        create: bool,
        override: bool,
        confirmed: bool = False,
    ) -> None:
        """Learn a neighbour's address from one of its messages (neigh_update).

        ``confirmed`` is for a unicast reply; ``override`` ignores the lock time.
        """
        sandbox = self._kernel.sandbox
        if sandbox is not None:
            sandbox.learn_neighbour(dev, ip, mac, create=create)
            return
        entry = self._entries.get((dev.index, ip))
        if entry is None:
            if not create:
                return
            entry = self._create(dev, ip)
            if entry is None:
                return
        if entry.state in (NeighState.PERMANENT, NeighState.NOARP):
            return
        now = self._kernel.clock()
        is_valid = entry.state in _VALID
        is_new = not is_valid or entry.mac != mac
        if is_new:
            if is_valid and not override and now <= entry.updated_at + LOCKTIME_S:
                return
            entry.mac, entry.updated_at = mac, now
            self._kernel.invalidate_flows()
        if confirmed:
            self._enter(entry, NeighState.REACHABLE, self._reachable_s(entry))
        elif is_new:
            self._enter(entry, NeighState.STALE, None)
        for packet in entry.take_queue():
            self.send(dev, ip, packet)

    def advertised(
        self,
        dev: Device,
        ip: int,
        mac: bytes | None,
        *,
        solicited: bool,
        override: bool,
        router: bool,
    ) -> None:
        """Apply a neighbor advertisement (RFC 4861 section 7.2.5); it never creates an entry."""
        sandbox = self._kernel.sandbox
        if sandbox is not None:
            if mac is not None:
                sandbox.learn_neighbour(dev, ip, mac, create=False)
            return
        entry = self._entries.get((dev.index, ip))
        if entry is None or entry.state in (
            NeighState.FAILED,
            NeighState.PERMANENT,
            NeighState.NOARP,
        ):
            return
        known = entry.mac if entry.state in _VALID else None
        mac = mac or known
        if mac is None:
            return
        if known not in (None, mac) and not override:
            if entry.state is NeighState.REACHABLE:
                self._enter(entry, NeighState.STALE, None)
            return
        entry.router = router
        self.update(dev, ip, mac, create=False, override=True, confirmed=solicited)

    # -- ip neigh ----------------------------------------------------------------------------------

    def replace(
        self, dev: Device, ip: int, mac: bytes | None, state: NeighState, router: bool = False
    ) -> None:
        """``ip neigh replace``; UsageError without an address for a state that needs one."""
        if mac is None and state in _VALID:
            raise UsageError("Error: No link layer address given.")
        entry = self._entries.get((dev.index, ip))
        permanent = state is NeighState.PERMANENT
        if entry is None and not (permanent and self._permanent >= MAX_PERMANENT):
            entry = self._create(dev, ip, permanent=permanent)
        if entry is None:
            raise UsageError("RTNETLINK answers: No buffer space available")
        entry.mac = mac if mac is not None else dev.mac
        entry.router = router
        timeout = self._reachable_s(entry) if state is NeighState.REACHABLE else None
        self._enter(entry, state, timeout)
        self._kernel.invalidate_flows()
        for packet in entry.take_queue():
            self.send(dev, ip, packet)

    def delete(self, dev: Device, ip: int) -> None:
        """``ip neigh del``; UsageError if there is none."""
        entry = self._entries.get((dev.index, ip))
        if entry is None:
            raise UsageError("RTNETLINK answers: No such file or directory")
        self._remove(entry)

    def flush_device(self, dev: Device, *, keeps_permanent: bool = False, version: int = 0) -> None:
        """Remove the neighbours of a device that is down, removed or without a carrier.

        ``version`` selects one IP version.
        """
        for entry in [e for e in self._entries.values() if e.dev is dev]:
            is_kept = keeps_permanent and entry.state is NeighState.PERMANENT
            if not is_kept and version in (0, ip_version(entry.ip)):
                self._remove(entry)

    def _remove(self, entry: Neighbour) -> None:
        if entry.timer is not None:
            entry.timer.cancel()
        if entry.state is NeighState.PERMANENT:
            self._permanent -= 1
        self._idle.pop(entry, None)
        del self._entries[entry.dev.index, entry.ip]
        self._ns.sockets.progress_at.pop(entry.ip, None)
        self._kernel.invalidate_flows()

    def permanent(self) -> dict[tuple[str, int], bytes]:
        """Return the MAC addresses of the permanent entries, by device and IP address."""
        return {
            (entry.dev.name, entry.ip): entry.mac
            for entry in self._entries.values()
            if entry.state is NeighState.PERMANENT and entry.mac is not None
        }

    def dump(self, version: int = 4) -> tuple[NeighInfo, ...]:
        """Every entry of an IP version, by device and address."""
        found = sorted(self._entries.items())
        return tuple(
            NeighInfo(e.dev.name, e.ip, e.mac if e.state in _VALID else None, e.state, e.router)
            for _, e in found
            if ip_version(e.ip) == version
        )
