"""One network namespace: devices, addresses, routes, neighbours, netfilter, sockets."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.ip.addressing import Addressing
from podwire.emulator.net.stack.ip.arp import ArpLayer
from podwire.emulator.net.stack.ip.fib import Fib, Route
from podwire.emulator.net.stack.ip.icmp import IcmpLayer
from podwire.emulator.net.stack.ip.ipv4_path import Ipv4Path
from podwire.emulator.net.stack.ip.lookups import Lookups
from podwire.emulator.net.stack.ip.neigh import NeighbourTable
from podwire.emulator.net.stack.links import Links
from podwire.emulator.net.stack.packet import Counter, Drop, DropReason, Packet
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.sysctl import Sysctl
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.devices.tunnel import Ipip, Vxlan
    from podwire.emulator.net.stack.hooks import LocalDelivery
    from podwire.emulator.net.stack.ip.rules import RoutingPolicy
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.records import AddrInfo, FdbInfo, LinkInfo, NeighInfo
    from podwire.emulator.net.stack.timers import Timer
    from podwire.emulator.net.steps import Facts

# Lookups ignore expired connections; freeing them more often than this gains nothing.
MIN_SWEEP_S = 1.0

# The table that is full when a packet is dropped for this reason, and the consequence.
_FULL_TABLES = {
    DropReason.CONNTRACK_FULL: (
        "conntrack table",
        "new connections are dropped; raise net.netfilter.nf_conntrack_max",
    ),
    DropReason.NAT_EXHAUSTED: ("NAT port range", "new connections are dropped"),
    DropReason.REASSEMBLY_FULL: ("IP reassembly buffer", "fragments are dropped"),
}


class NetNs(Lookups):
    """A network namespace: ``Kernel.root``, or one that ``Kernel.netns_add`` creates.

    Its methods configure links, addresses, routes and neighbors, like the ``ip`` command.
    """

    def __init__(self, kernel: Kernel, name: str) -> None:
        super().__init__()
        self.kernel = kernel
        self.name = name
        self.sysctl = Sysctl(self)
        # Only of reasons that occurred: most pods never drop anything.
        self.drops: dict[DropReason, Counter] = defaultdict(Counter)
        self.main = Fib()
        self.local = Fib()
        # None while there are only the default rules and these two tables.
        self.policy = None
        self.link_table = Links(self)
        self.addressing = Addressing(self)
        self.vteps: dict[tuple[int, int], Vxlan] = {}
        self.tunnels: list[Ipip] = []
        # Explanations of routes, by destination, from the agents that set them; traces show them.
        self.route_notes = {}
        self._netnsids: dict[str, int] = {}
        self._ident = kernel.rng.getrandbits(16)
        self._sweep: Timer | None = None
        self.neigh = NeighbourTable(self)
        self.arp = ArpLayer(self)
        self.icmp = IcmpLayer(self)
        self.ip = Ipv4Path(self)
        self.netfilter = kernel.new_netfilter(self)
        self.sockets = kernel.new_sockets(self)
        self.sockets.log = kernel.log.write_limited
        # Who takes what arrives: the sockets, unless real programs share the namespace with them.
        self.delivery: LocalDelivery = self.sockets
        self.devices = self.link_table.by_name
        self.link_table.add("lo", "lo", None, None, {})
        self.lo = self.link_table.by_name["lo"]

    # -- rtnetlink-like requests -------------------------------------------------------------------

    def link_add(
        self,
        name: str,
        kind: str,
        *,
        mac: bytes | None = None,
        mtu: int | None = None,
        **attrs: Any,
    ) -> None:
        """Create a device; raises UsageError with the text of ``ip link add``.

        ``attrs``: veth ``peer peer_ns peer_mac``; vxlan ``vni local dev port learning srcport
        remote ttl ageing_s udp_checksum``; ipip ``local remote``; underlay ``ip_map`` {ip: mac},
        ``vxlan_port``; all ``txqlen``.
        """
        self.link_table.add(name, kind, mac, mtu, attrs)

    def link_del(self, name: str) -> None:
        """Remove a device; a veth's peer is removed too."""
        self.link_table.delete(name)

    def link_set(
        self,
        name: str,
        *,
        up: bool | None = None,
        mtu: int | None = None,
        master: str | None = None,
        mac: bytes | None = None,
        hairpin: bool | None = None,
        netns: NetNs | str | None = None,
        new_name: str | None = None,
        txqlen: int | None = None,
    ) -> None:
        """Change a device; an empty ``master`` detaches it from its bridge."""
        self.link_table.set(
            name,
            up=up,
            mtu=mtu,
            master=master,
            mac=mac,
            hairpin=hairpin,
            netns=netns,
            new_name=new_name,
            txqlen=txqlen,
        )

    def addr_add(
        self, dev: str, ip: int, length: int, scope: str = "global", broadcast: int | None = None
    ) -> None:
        """Add an address to a device, and the routes that come with it."""
        self.addressing.add(dev, ip, length, scope, broadcast)

    def addr_del(self, dev: str, ip: int, length: int) -> None:
        """Remove an address from a device."""
        self.addressing.delete(dev, ip, length)

    def route_add(self, route: Route) -> None:
        """Add a route; UsageError ``RTNETLINK answers: File exists`` if there is one."""
        self.addressing.route_add(route, mode="add")

    def route_replace(self, route: Route) -> None:
        """Add a route or replace the one of the same prefix and metric."""
        self.addressing.route_add(route, mode="replace")

    def route_change(self, route: Route, *, mode: str) -> None:
        """Apply ``ip route append``, ``prepend`` or ``change``."""
        self.addressing.route_add(route, mode=mode)

    def route_del(self, route: Route) -> None:
        """Remove the first route that has the given fields."""
        self.addressing.route_del(route)

    def routing_policy(self) -> RoutingPolicy:
        """The routing rules; from the first call on, every lookup follows them."""
        if self.policy is None:
            from podwire.emulator.net.stack.ip.rules import RoutingPolicy

            self.policy = RoutingPolicy(self)
        return self.policy

    def tables(self) -> dict[str, Fib]:
        """The routing tables, by name or decimal number."""
        policy = self.policy
        return {"main": self.main, "local": self.local} if policy is None else policy.tables

    def neigh_replace(
        self,
        dev: str,
        ip: int,
        mac: bytes | None,
        state: NeighState | str = NeighState.PERMANENT,
    ) -> None:
        """Set a neighbor entry."""
        self.neigh.replace(self.link_table.get(dev), ip, mac, NeighState(state))

    def neigh_del(self, dev: str, ip: int) -> None:
        """Remove a neighbor entry."""
        self.neigh.delete(self.link_table.get(dev), ip)

    def fdb_replace(self, dev: str, mac: bytes, dst: int | None = None) -> None:
        """Set a permanent forwarding entry of a vxlan device (``dst``: VTEP) or a bridge port."""
        self.link_table.fdb_replace(dev, mac, dst, exclusive=False)

    def fdb_add(self, dev: str, mac: bytes, dst: int | None = None) -> None:
        """Like ``fdb_replace``, but an existing entry is an error."""
        self.link_table.fdb_replace(dev, mac, dst, exclusive=True)

    def fdb_del(self, dev: str, mac: bytes) -> None:
        """Remove a forwarding entry."""
        self.link_table.fdb_del(dev, mac)

    # -- dumps -----------------------------------------------------------------------------------

    def link(self, name: str) -> LinkInfo:
        """Return a device; raises UsageError if it does not exist."""
        return self.link_table.get(name).info()

    def device(self, name: str) -> Device:
        """The device itself, for drivers; UsageError if there is none of that name."""
        return self.link_table.get(name)

    def links(self) -> tuple[LinkInfo, ...]:
        """Every device, by index."""
        return tuple(device.info() for device in self.link_table.sorted())

    def addrs(self) -> tuple[AddrInfo, ...]:
        """Every address, by device index."""
        return self.addressing.dump()

    def routes(self, table: str = "main") -> tuple[Route, ...]:
        """The routes of a table in the order of ``ip route``."""
        fib = self.tables().get(table)
        if fib is None:
            if table.isdigit() or table == "default":
                raise UsageError("Error: ipv4: FIB table does not exist.\nDump terminated")
            raise UsageError(f'Error: argument "{table}" is wrong: table id value is invalid')
        if table == "local":
            return tuple(fib)
        no_carrier = {name for name, device in self.devices.items() if not device.carrier}
        return tuple(_with_linkdown(route, no_carrier) if no_carrier else route for route in fib)

    def neighs(self) -> tuple[NeighInfo, ...]:
        """Every neighbor, by device and address."""
        return self.neigh.dump()

    def fdb(self) -> tuple[FdbInfo, ...]:
        """Every forwarding entry, by device and MAC."""
        return self.link_table.fdb_dump()

    # -- numbers and timers ----------------------------------------------------------------------

    def vtep_ports(self) -> tuple[int, ...]:
        """UDP ports the kernel receives VXLAN on."""
        return tuple({port: None for port, _ in self.vteps})

    def netnsid(self, other: NetNs) -> int:
        """The number that this namespace has for another one (RTM_NEWNSID)."""
        return self._netnsids.setdefault(other.name, len(self._netnsids))

    def next_ident(self) -> int:
        """The identification of the next packet the kernel makes."""
        self._ident = (self._ident + 1) & 0xFFFF
        return self._ident

    def sweep_later(self) -> None:
        """Set the timer by which netfilter frees expired connections."""
        if self._sweep is None:
            at = self.netfilter.get_timer()
            now = self.kernel.clock()
            at = now + MIN_SWEEP_S if at is None else max(at, now + MIN_SWEEP_S)
            self._sweep = self.kernel.timers.at(at, self._sweep_now)

    def _sweep_now(self) -> None:
        self._sweep = None
        self.netfilter.handle_timer()
        if self.netfilter.get_timer() is not None:
            self.sweep_later()

    # -- what sockets use ------------------------------------------------------------------------

    def output(self, data: bytes, *, gso_size: int = 0) -> Drop | None:
        """Send a locally generated IP packet; return a Drop if it was not sent."""
        kernel = self.kernel
        kernel.enter()
        try:
            return kernel.flows.output(self, data, gso_size)
        finally:
            kernel.leave()

    def send(self, packet: Packet) -> Drop | None:
        """Send a locally made packet through every layer."""
        tracer = self.kernel.tracer
        if tracer is not None and packet.trace is None:
            packet.trace = tracer.match(packet.data)
            if packet.trace is not None:
                packet.trace.step(
                    self.name, "device", "locally generated", packet, {"event": "sent"}
                )
        return self.ip.output_packet(packet)

    def poke(self) -> None:
        """Have ``handle_timer`` called soon: the sockets have something to send."""
        self.kernel.poke(self)

    def invalidate_flows(self) -> None:
        """A rule, policy or translation changed."""
        self.kernel.invalidate_flows()

    # -- drops -----------------------------------------------------------------------------------

    def discard(self, packet: Packet, drop: Drop) -> None:
        """Drop a packet: count it, and send its ICMP error or reset."""
        self.count_drop(drop, packet)
        if drop.icmp is not None:
            self.icmp.send_error(packet, drop.icmp, mtu=drop.mtu)
        elif drop.reset:
            self.icmp.send_reset(packet)
        elif drop.reason is DropReason.MARTIAN:
            self._log_martian(packet, drop)

    def _log_martian(self, packet: Packet, drop: Drop) -> None:
        """Write Linux's message, in which the destination comes first for both kinds."""
        if self.device_sysctl("log_martians", packet.in_dev):
            ends = f"{format_ip(packet.dst)} from {format_ip(packet.src)}"
            is_source = not drop.detail.startswith("martian destination")
            text = f"source {ends}, on" if is_source else f"destination {ends},"
            self.kernel.log.write_limited(f"IPv4: martian {text} dev {packet.in_dev}")

    def report_full(self, table: str, detail: str) -> None:
        """Report that a table is full, as Linux does in the kernel log."""
        where = "" if self is self.kernel.root else f" of namespace {self.name}"
        self.kernel.on_table_full(f"{table}{where}", f"{table}{where} is full: {detail}")

    def count_drop(self, drop: Drop, carrier: Packet | Skb | None, device: str = "") -> Drop:
        """Count a drop and note it in the packet's trace; returns it."""
        counter = self.drops[drop.reason]
        counter.packets += 1
        totals = self.kernel.drop_totals
        totals[drop.reason] = totals.get(drop.reason, 0) + 1
        if drop.reason in _FULL_TABLES:
            self.report_full(*_FULL_TABLES[drop.reason])
        if carrier is None:
            return drop
        counter.bytes += len(carrier.data)
        for listener in self.kernel.drop_listeners:
            listener(drop, carrier)
        if carrier.flow is not None:
            carrier.flow.cacheable = False
        if carrier.trace is not None:
            packet = carrier
            if isinstance(packet, Skb):
                if packet.ethertype != ETHERTYPE_IPV4:
                    return drop
                packet = packet.as_packet()
            detail = f"{drop.reason}: {drop.detail}" if drop.detail else str(drop.reason)
            facts: Facts = {"reason": str(drop.reason), "device": device, "mtu": drop.mtu}
            carrier.trace.step(self.name, "drop", detail, packet, facts)
        return drop


def _with_linkdown(route: Route, no_carrier: set[str]) -> Route:
    """A route of a dump, with ``linkdown`` set for devices without a carrier."""
    if route.dev in no_carrier:
        return replace(route, linkdown=True)
    if any(hop.dev in no_carrier for hop in route.nexthops):
        hops = tuple(replace(hop, linkdown=hop.dev in no_carrier) for hop in route.nexthops)
        return replace(route, nexthops=hops)
    return route
