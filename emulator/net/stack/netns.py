"""One network namespace: devices, addresses, routes, neighbours, netfilter, sockets."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import IP_MAX, LOOPBACK6, Prefix, format_ip
from podwire.emulator.net.stack import fdb_commands
from podwire.emulator.net.stack.ip.fib import Fib, Route, RouteType, ipv6_kernel_route
from podwire.emulator.net.stack.ip.ipv4_layer import Ipv4Layer
from podwire.emulator.net.stack.ip.lookups import Lookups
from podwire.emulator.net.stack.ip.neigh import NeighbourTable
from podwire.emulator.net.stack.links import Links
from podwire.emulator.net.stack.packet import Counter, Drop, DropReason, Packet
from podwire.emulator.net.stack.records import AddrInfo, NeighState
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.sysctl import Sysctl
from podwire.emulator.net.wire.ethernet import IP_ETHERTYPES, is_group
from podwire.emulator.net.wire.ip import has_header

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.baseline import Baseline
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.devices.tunnel import Ipip
    from podwire.emulator.net.stack.hooks import LocalDelivery
    from podwire.emulator.net.stack.ip.ipv6_layer import Ipv6Layer
    from podwire.emulator.net.stack.ip.rules import RoutingPolicy
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.records import FdbInfo, LinkInfo, NeighInfo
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
        # None until the machine has booted, or the pod has its network.
        self.baseline: Baseline | None = None
        # Only of reasons that occurred: most pods never drop anything.
        self.drops: dict[DropReason, Counter] = defaultdict(Counter)
        self.link_table = Links(self)
        self.tunnels: list[Ipip] = []
        # Explanations of routes, by destination, from the agents that set them; traces show them.
        self.route_notes = {}
        self._netnsids: dict[str, int] = {}
        self._ident = kernel.rng.getrandbits(16)
        self._sweep: Timer | None = None
        self.neigh = NeighbourTable(self)
        self.netfilter = kernel.new_netfilter(self)
        self.v4 = v4 = Ipv4Layer(self)
        # The parts of IPv4 also have short names.
        self.main, self.local, self.addressing = v4.main, v4.local, v4.addressing
        self.arp, self.icmp, self.ip, self.vteps = v4.arp, v4.icmp, v4.ip, v4.vteps
        self.sockets = kernel.new_sockets(self)
        self.sockets.log = kernel.log.write_limited
        # Who takes what arrives: the sockets, unless real programs share the namespace with them.
        self.delivery: LocalDelivery = self.sockets
        # With real programs: takes the multicast groups and IP protocols that nothing here uses.
        self.raw_receiver: Callable[[Packet], Drop | None] | None = None
        self.devices = self.link_table.by_name
        self.link_table.add("lo", "lo", None, None, {})
        self.lo = self.link_table.by_name["lo"]

    def ipv6(self) -> Ipv6Layer:
        """Return the IPv6 layer; its modules are imported on first use."""
        if self.v6 is None:
            from podwire.emulator.net.stack.ip.ipv6_layer import Ipv6Layer

            self.v6 = layer = Ipv6Layer(self)
            for device in self.link_table.sorted():
                layer.addrconf.update(device)
        return self.v6

    @property
    def policy(self) -> RoutingPolicy | None:
        """IPv4's routing rules; None while there are only the default rules and tables."""
        return self.v4.policy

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
        self,
        dev: str,
        ip: int,
        length: int,
        scope: str = "global",
        broadcast: int | None = None,
        *,
        nodad: bool = False,
    ) -> None:
        """Add an address to a device, and the routes that come with it.

        An IPv6 address is unusable during duplicate address detection, which ``nodad`` skips.
        """
        self.layer(ip).addressing.add(dev, ip, length, scope, broadcast, nodad)

    def addr_del(self, dev: str, ip: int, length: int) -> None:
        """Remove an address from a device."""
        self.layer(ip).addressing.delete(dev, ip, length)

    def route_add(self, route: Route) -> None:
        """Add a route; UsageError ``RTNETLINK answers: File exists`` if there is one."""
        self.layer(route.dst.network).addressing.route_add(route, mode="add")

    def route_replace(self, route: Route) -> None:
        """Add a route or replace the one of the same prefix and metric."""
        self.layer(route.dst.network).addressing.route_add(route, mode="replace")

    def route_change(self, route: Route, *, mode: str) -> None:
        """Apply ``ip route append``, ``prepend`` or ``change``."""
        self.layer(route.dst.network).addressing.route_add(route, mode=mode)

    def route_del(self, route: Route) -> None:
        """Remove the first route that has the given fields."""
        self.layer(route.dst.network).addressing.route_del(route)

    def routing_policy(self, version: int = 4) -> RoutingPolicy:
        """The routing rules of an IP version; from the first call on, every lookup follows them."""
        return self.layer_of(version).routing_policy()

    def tables(self, version: int = 4) -> dict[str, Fib]:
        """The routing tables of an IP version by name or decimal number, for reading."""
        if version == 4 or self.v6 is not None:
            return self.layer_of(version).tables()
        local = Fib(128)
        for addr in self.addrs(version):
            local.insert(ipv6_kernel_route(RouteType.LOCAL, Prefix.single(addr.ip), addr.dev))
        return {"main": Fib(128), "local": local}

    def neigh_replace(
        self,
        dev: str,
        ip: int,
        mac: bytes | None,
        state: NeighState | str = NeighState.PERMANENT,
        *,
        router: bool = False,
    ) -> None:
        """Set a neighbor entry; ``router`` is the flag of IPv6 neighbors."""
        self.neigh.replace(self.link_table.get(dev), ip, mac, NeighState(state), router)

    def neigh_del(self, dev: str, ip: int) -> None:
        """Remove a neighbor entry."""
        self.neigh.delete(self.link_table.get(dev), ip)

    def fdb_replace(self, dev: str, mac: bytes, dst: int | None = None) -> None:
        """Set a permanent forwarding entry of a vxlan device (``dst``: VTEP) or a bridge port."""
        fdb_commands.fdb_replace(self, dev, mac, dst, exclusive=False)

    def fdb_add(self, dev: str, mac: bytes, dst: int | None = None) -> None:
        """Like ``fdb_replace``, but an existing entry is an error."""
        fdb_commands.fdb_replace(self, dev, mac, dst, exclusive=True)

    def fdb_del(self, dev: str, mac: bytes) -> None:
        """Remove a forwarding entry."""
        fdb_commands.fdb_del(self, dev, mac)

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

    def addrs(self, version: int = 4) -> tuple[AddrInfo, ...]:
        """Every address of an IP version, by device index."""
        if version == 4 or self.v6 is not None:
            return self.layer_of(version).addressing.dump()
        lo = self.lo
        return (AddrInfo(lo.index, lo.name, LOOPBACK6, 128, "host"),) if lo.has_ipv6 else ()

    def routes(self, table: str = "main", version: int = 4) -> tuple[Route, ...]:
        """The routes of a table in the order of ``ip route``."""
        fib = self.tables(version).get(table)
        if fib is None:
            if table.isdigit() or table == "default":
                raise UsageError(f"Error: ipv{version}: FIB table does not exist.\nDump terminated")
            raise UsageError(f'Error: argument "{table}" is wrong: table id value is invalid')
        if table == "local" and version == 4:
            return tuple(fib)
        no_carrier = {name for name, device in self.devices.items() if not device.carrier}
        return tuple(_with_linkdown(route, no_carrier) if no_carrier else route for route in fib)

    def neighs(self, version: int = 4) -> tuple[NeighInfo, ...]:
        """Every neighbor of an IP version, by device and address."""
        return self.neigh.dump(version)

    def fdb(self) -> tuple[FdbInfo, ...]:
        """Every forwarding entry, by device and MAC."""
        return fdb_commands.fdb_dump(self)

    # -- numbers and timers ----------------------------------------------------------------------

    def vtep_ports(self) -> tuple[int, ...]:
        """Return the UDP ports on which the kernel receives VXLAN."""
        return tuple(dict.fromkeys(port for port, _ in self.vteps))

    def netnsid(self, other: NetNs) -> int:
        """The number that this namespace has for another one (RTM_NEWNSID): the lowest free one."""
        if other.name not in self._netnsids:
            taken = set(self._netnsids.values())
            self._netnsids[other.name] = min(set(range(len(taken) + 1)) - taken)
        return self._netnsids[other.name]

    def release_netnsid(self, other: NetNs) -> None:
        """Free the number of a namespace that is deleted."""
        self._netnsids.pop(other.name, None)

    def next_ident(self) -> int:
        """The identification of the next packet the kernel makes."""
        self._ident = (self._ident + 1) & 0xFFFF
        return self._ident

    def sweep_later(self) -> None:
        """Set the timer by which netfilter frees expired connections."""
        if self._sweep is None and self.kernel.sandbox is None:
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

    def output(self, data: bytes, *, gso_size: int = 0, oif: str = "") -> Drop | None:
        """Send a locally generated IP packet; return a Drop if it was not sent.

        ``oif`` is the scope of a link-local destination; such packets bypass the flow cache.
        """
        kernel = self.kernel
        kernel.enter()
        try:
            if oif:
                return self.send(Packet(data, gso_size=gso_size), oif)
            return kernel.flows.output(self, data, gso_size)
        finally:
            kernel.leave()
            if kernel.fault_observer is not None and kernel.sandbox is None:
                kernel.fault_observer.sent(self, data)

    def send(self, packet: Packet, oif: str = "") -> Drop | None:
        """Send a locally made packet through every layer."""
        for tap in self.sockets.taps:
            tap.sent(packet)
        tracer = self.kernel.tracer
        if tracer is not None and packet.trace is None:
            packet.trace = tracer.match(packet.data)
            if packet.trace is not None:
                packet.trace.step(
                    self.name, "device", "locally generated", packet, {"event": "sent"}
                )
        return (self.v4 if packet.dst <= IP_MAX else self.ipv6()).ip.output_packet(packet, oif)

    def receive_ipv6(self, dev: Device, skb: Skb) -> None:
        """Receive an IPv6 frame that is addressed to a device."""
        if dev.has_ipv6:
            layer = self.ipv6()
            layer.ndp.last_sender = skb.src
            layer.ip.receive(dev, skb)
        elif not is_group(skb.dst):
            detail = f"IPv6 is disabled on dev {dev.name}"
            self.count_drop(Drop(DropReason.IPV6_DISABLED, detail), skb, dev.name)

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
            self.layer(packet.dst).icmp.send_error(packet, drop.icmp, mtu=drop.mtu)
        elif drop.reset:
            self.layer(packet.dst).icmp.send_reset(packet)
        elif drop.reason is DropReason.MARTIAN and packet.dst <= IP_MAX:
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
        sandbox = self.kernel.sandbox
        if sandbox is None:
            self._count(drop, carrier)
        else:
            sandbox.world.dropped(self, drop, carrier)
        if carrier is None:
            return drop
        if carrier.flow is not None:
            carrier.flow.cacheable = False
        if carrier.trace is not None:
            packet = carrier
            if isinstance(packet, Skb):
                if packet.ethertype not in IP_ETHERTYPES or not has_header(packet.data):
                    return drop
                packet = packet.as_packet()
            detail = f"{drop.reason}: {drop.detail}" if drop.detail else str(drop.reason)
            facts: Facts = {"reason": str(drop.reason), "device": device, "mtu": drop.mtu}
            facts["origin"] = str(drop.origin or "")
            facts["note"], facts["link_mtu"] = drop.note, drop.link_mtu
            carrier.trace.step(self.name, "drop", detail, packet, facts)
        return drop

    def _count(self, drop: Drop, carrier: Packet | Skb | None) -> None:
        counter = self.drops[drop.reason]
        counter.packets += 1
        totals = self.kernel.drop_totals
        totals[drop.reason] = totals.get(drop.reason, 0) + 1
        if drop.reason in _FULL_TABLES:
            self.report_full(*_FULL_TABLES[drop.reason])
        if carrier is not None:
            counter.bytes += len(carrier.data)
            for listener in self.kernel.drop_listeners:
                listener(drop, carrier)


def _with_linkdown(route: Route, no_carrier: set[str]) -> Route:
    """A route of a dump, with ``linkdown`` set for devices without a carrier."""
    if route.dev in no_carrier and route.type not in (RouteType.LOCAL, RouteType.ANYCAST):
        return replace(route, linkdown=True)
    if any(hop.dev in no_carrier for hop in route.nexthops):
        hops = tuple(replace(hop, linkdown=hop.dev in no_carrier) for hop in route.nexthops)
        return replace(route, nexthops=hops)
    return route
