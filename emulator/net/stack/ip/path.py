"""The network layer of one namespace, independent of the IP version.

The order of the stages is Linux's (net/ipv4/ip_input.c, ip_forward.c, ip_output.c):
receive → PREROUTING → route → INPUT → deliver, or → forward → FORWARD → POSTROUTING → neighbour.
send → route → OUTPUT → (route again if netfilter changed the packet) → POSTROUTING → neighbour.
Every stage returns None or a Drop; ``NetNs.discard`` counts the drop and sends its ICMP error.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import (
    IP_MAX,
    Prefix,
    format_ip,
    join_host_port,
    needs_scope,
    pack_ip,
)
from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.flow_cache.log import FlowLog, FlowOutput
from podwire.emulator.net.stack.hooks import FORWARD, INPUT, OUTPUT, POSTROUTING, PREROUTING, Hook
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.ip.reassembly import Reassembler
from podwire.emulator.net.stack.packet import TCP, UDP, Drop, DropReason, IcmpError, Packet
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire import udp, vxlan
from podwire.emulator.net.wire.ipv4 import DF, FRAGMENT_MASK

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.ip.layer import IpLayer
    from podwire.emulator.net.stack.trace import Trace
    from podwire.emulator.net.steps import Facts, Hop

# Route types that reject packets: the drop reason, and the ICMP error when forwarding.
REJECTING_ROUTES: Final = {
    RouteType.BLACKHOLE: (DropReason.BLACKHOLE, None),
    RouteType.UNREACHABLE: (DropReason.UNREACHABLE, IcmpError.HOST_UNREACHABLE),
    RouteType.PROHIBIT: (DropReason.PROHIBITED, IcmpError.ADMIN_PROHIBITED),
}
_DELIVERING_ROUTES: Final = (RouteType.LOCAL, RouteType.BROADCAST, RouteType.ANYCAST)
_LOOPING_ROUTES: Final = (RouteType.LOCAL, RouteType.ANYCAST)


class IpPath(ABC):
    """Takes packets through the hooks and routing tables of a namespace."""

    def __init__(self, layer: IpLayer) -> None:
        self._layer = layer
        self._ns = layer.ns
        self.family = layer.family
        self._reassembler = Reassembler(layer)

    # -- specific to the IP version --------------------------------------------------------------

    @abstractmethod
    def _validate(self, data: bytes) -> bytes:
        """Return a received packet without padding; raises WireError if it is invalid."""

    @abstractmethod
    def _route_input(self, dev: Device, packet: Packet) -> Drop | None:
        """Handle martian and group addresses, and pass other packets to ``_route_unicast``."""

    @abstractmethod
    def _to_other_protocol(self, packet: Packet) -> Drop | None:
        """Deliver a packet that is not TCP, UDP or ICMP."""

    @abstractmethod
    def _decrement_ttl(self, data: bytes) -> bytes:
        """Return a packet with its TTL or hop limit reduced by one."""

    @abstractmethod
    def _fragment(self, data: bytes, mtu: int) -> list[bytes]:
        """Split a packet into fragments of at most ``mtu`` bytes."""

    @abstractmethod
    def _ignores_df(self, packet: Packet, mtu: int) -> bool:
        """Report whether a packet that exceeds ``mtu`` is fragmented despite its DF flag."""

    @abstractmethod
    def split_fragment(self, packet: Packet) -> tuple[int, bytes, bytes]:
        """Return the number that identifies a fragment's packet, its header and its data."""

    @abstractmethod
    def join_fragments(self, header: bytes, body: bytes) -> bytes:
        """Return a reassembled packet, given the header of its first fragment."""

    @abstractmethod
    def _validate_source(self, dev: Device, packet: Packet, route: Route | None) -> Drop | None:
        """Reject a received packet because of its source address."""

    @abstractmethod
    def _send_redirect(self, packet: Packet, route: Route) -> None:
        """Notify the source of a packet that is forwarded back out of the same device."""

    @abstractmethod
    def _gets_copy(self, dev: Device, packet: Packet) -> bool:
        """Report whether this namespace receives a broadcast or multicast that it sends."""

    @abstractmethod
    def _group_mac(self, dst: int, route: Route) -> bytes | None:
        """Return the MAC address for a broadcast or multicast address; None for unicast."""

    def hook(self, hook: Hook, packet: Packet, in_dev: str, out_dev: str) -> Drop | None:
        """Run a hook of netfilter, and add what it counted and tracked to the flow log."""
        drop: Drop | None = self._layer.netfilter.hook(hook, packet, in_dev, out_dev)
        flow = packet.flow
        connection = packet.ct
        if connection is not None:
            self._ns.sweep_later()
        if flow is not None:
            flow.record_length(len(packet.data))
            if connection is not None:
                for logged in flow.connections:
                    if logged[0] is connection:
                        return drop
                flow.connections.append((connection, packet.ct_reply, len(packet.data)))
        return drop

    # -- in --------------------------------------------------------------------------------------

    def receive(self, dev: Device, skb: Skb) -> None:
        """Receive the payload of a frame addressed to this namespace (ip_rcv)."""
        ns = self._ns
        loop = skb.packet if dev.kind == "lo" else None
        if loop is not None:
            self._receive_loopback(dev, loop)
            return
        if skb.prerouted and skb.packet is not None:
            packet = skb.packet
            packet.flow, packet.trace = skb.flow, skb.trace
        else:
            if not skb.gso_size:
                try:
                    skb.data = self._validate(skb.data)
                except WireError as error:
                    bad = "checksum" in str(error)
                    reason = DropReason.BAD_CHECKSUM if bad else DropReason.BAD_HEADER
                    self._layer.count("Ip", "InHdrErrors")
                    ns.count_drop(Drop(reason, str(error)), skb)
                    return
            packet = skb.as_packet(dev.name)
            if packet.frag & FRAGMENT_MASK:
                complete = self.defragment(packet)
                if complete is None:
                    return
                packet = complete
            drop = self.hook(PREROUTING, packet, dev.name, "")
            if drop is not None:
                ns.discard(packet, drop)
                return
        drop = self._route_input(dev, packet)
        if drop is not None:
            ns.discard(packet, drop)

    def defragment(self, packet: Packet) -> Packet | None:
        """Reassemble for connection tracking (nf_defrag); None until the packet is complete."""
        if not packet.frag & FRAGMENT_MASK or not self._layer.netfilter.tracking:
            return packet
        return self._reassembler.add(packet)

    def _receive_loopback(self, dev: Device, packet: Packet) -> None:
        # The packet kept its connection and its route on the way through lo.
        # One for a link-local address has the device of that address already.
        packet.in_dev = packet.in_dev or dev.name
        drop = self.hook(PREROUTING, packet, dev.name, "")
        if drop is None:
            drop = self._deliver(dev, packet)
        if drop is not None:
            self._ns.discard(packet, drop)

    def _route_unicast(self, dev: Device, packet: Packet, scope: str = "") -> Drop | None:
        """Deliver or forward a received packet, as the routing tables decide."""
        ns = self._ns
        layer = self._layer
        dst = packet.dst
        if layer.policy is not None:
            route = self._route_by_rules(packet, dev.name, scope)
        elif scope:
            route = layer.route_through(dst, scope)
        else:
            route = layer.local.lookup(dst) or layer.main.match(dst)
        drop = self._validate_source(dev, packet, route)
        if drop is not None:
            return drop
        if route is not None and route.type in _DELIVERING_ROUTES:
            if packet.trace is not None:
                packet.trace.step(
                    ns.name,
                    "route",
                    f"{format_ip(dst)} is {route.type}",
                    packet,
                    _facts(self._layer, route, ns.route_notes.get(route.dst, "")),
                )
            return self._deliver(dev, packet)
        if not layer.forwards(dev.name):
            return self._not_forwarded(packet, route)
        if route is None:
            return self._rejection(packet, None)
        if route.nexthops:
            route = layer.choose_path(route, packet)
        return self._forward(dev, packet, route)

    def _route_by_rules(self, packet: Packet, iif: str, oif: str) -> Route | None:
        ns = self._ns
        policy = self._layer.routing_policy()
        route, rule = policy.decide(packet.dst, packet.src, iif, oif, packet.mark)
        if packet.trace is not None and rule is not None:
            text = f"{rule.pref}: {rule.text()}"
            facts: Facts = {"event": "ip-rule", "note": text}
            packet.trace.step(ns.name, "route", f"rule {text}", packet, facts)
        return route

    def _not_forwarded(self, packet: Packet, route: Route | None) -> Drop:
        """Drop a packet for another host because forwarding is disabled."""
        sysctl = self.family.forwarding_sysctl.removeprefix("net.ipv4.")
        detail = f"{format_ip(packet.dst)} is not a local address and {sysctl} is 0"
        self._layer.count("Ip", "InAddrErrors")
        return Drop(DropReason.NOT_FORWARDING, detail)

    # -- local delivery --------------------------------------------------------------------------

    def _deliver(self, dev: Device, packet: Packet) -> Drop | None:
        """Reassemble, run INPUT, and pass the packet to its protocol (ip_local_deliver)."""
        ns = self._ns
        if packet.frag & FRAGMENT_MASK:
            complete = self._reassembler.add(packet)
            if complete is None:
                return None
            packet = complete
        drop = self.hook(INPUT, packet, dev.name, "")
        if drop is not None:
            ns.discard(packet, drop)
            return None
        faults = ns.kernel.pod_impairments
        detention = (
            faults.after_nat(packet) if faults is not None and ns is ns.kernel.root else None
        )
        if faults is not None and detention is not None:
            resume = partial(self._resume_delivery, dev, packet)
            drop = faults.detain(detention, packet, resume, packet.frag_size)
        else:
            drop = self._to_protocol(dev, packet)
        if drop is not None:
            ns.discard(packet, drop)
        return None

    def _resume_delivery(
        self, dev: Device, original: Packet, data: bytes, gso_size: int, flow: FlowLog | None
    ) -> None:
        """Deliver a packet of ``original``'s flow that has passed its impairments."""
        packet = Packet(data, in_dev=original.in_dev, gso_size=gso_size)
        packet.mark, packet.trace, packet.flow = original.mark, original.trace, flow
        if packet.frag & FRAGMENT_MASK:
            complete = self._reassembler.add(packet)
            if complete is None:
                return
            packet = complete
        drop = self._to_protocol(dev, packet)
        if drop is not None:
            self._ns.discard(packet, drop)

    def _to_protocol(self, dev: Device, packet: Packet) -> Drop | None:
        ns = self._ns
        proto = packet.proto
        if proto in (TCP, UDP):
            if proto == UDP and self._layer.vteps:
                handled, drop = self._to_vtep(packet)
                if handled:
                    return drop
            if packet.trace is not None:
                name = "TCP" if proto == TCP else "UDP"
                packet.trace.step(ns.name, "deliver", f"{name} port {packet.dport}", packet)
            flow = packet.flow
            if flow is not None:
                flow.outputs.append(FlowOutput("local", ns, packet.data, dev=dev.name))
            for tap in ns.sockets.taps:
                tap.received(packet)
            if packet.trace is None or ns.kernel.sandbox is not None:
                return ns.delivery.deliver(packet)
            with ns.without_path_mtus(packet.src):
                return ns.delivery.deliver(packet)
        if proto == self.family.icmp_proto:
            if packet.flow is not None:
                packet.flow.outputs.append(FlowOutput("local", ns, packet.data, dev=dev.name))
            return self._layer.icmp.receive(packet)
        return self._to_other_protocol(packet)

    def _to_other_group(self, dev: Device, packet: Packet) -> Drop | None:
        """Take multicast for a group that only a real program can have joined."""
        if self._ns.raw_receiver is not None and (drop := self.hook(INPUT, packet, dev.name, "")):
            return drop
        detail = f"multicast group {format_ip(packet.dst)} has no local members"
        return self._to_raw_receiver(packet, Drop(DropReason.NOT_FOR_US, detail))

    def _to_raw_receiver(self, packet: Packet, otherwise: Drop) -> Drop | None:
        """Leave a packet to the kernel of real programs, which knows their sockets."""
        receiver = self._ns.raw_receiver
        if receiver is None or self._ns.kernel.sandbox is not None:
            return otherwise
        if packet.flow is not None:
            packet.flow.cacheable = False
        return receiver(packet)

    def _to_vtep(self, packet: Packet) -> tuple[bool, Drop | None]:
        """Offer a datagram to the vxlan devices, which have priority over programs' sockets."""
        ns = self._ns
        port = packet.dport
        vteps = self._layer.vteps
        if all(port != bound for bound, _ in vteps):
            return False, None
        at = packet.header_len
        # Segmentation computes the checksums of a super-segment.
        length = 0 if packet.gso_size else udp.length_of(packet.data, at)
        if length and udp.is_corrupt(packet.data, at, length, packet.src, packet.dst):
            self._layer.count("Udp", "InCsumErrors")
            source = join_host_port(format_ip(packet.src), packet.sport)
            ends = f"{source} to {join_host_port(format_ip(packet.dst), port)}"
            ns.kernel.log.write_limited(f"UDP: bad checksum. From {ends} ulen {length}")
            return True, Drop(DropReason.BAD_CHECKSUM, "UDP")
        data = packet.data[packet.header_len + udp.HEADER_LEN :]
        try:
            vni = vxlan.vni_of(data)
        except WireError:
            return True, Drop(DropReason.BAD_HEADER, f"not VXLAN on port {port}")
        vtep = vteps.get((port, vni))
        if vtep is None:
            return True, Drop(DropReason.BAD_VNI, f"no vxlan device has vni {vni}, port {port}")
        vtep.receive_encapsulated(packet, data[vxlan.HEADER_LEN :])
        return True, None

    # -- forwarding ------------------------------------------------------------------------------

    def _forward(self, dev: Device, packet: Packet, route: Route) -> Drop | None:
        """Forward a packet along a route (ip_forward)."""
        ns = self._ns
        if route.type in REJECTING_ROUTES:
            return self._rejection(packet, route)
        if packet.trace is not None:
            packet.trace.step(
                ns.name,
                "route",
                ns.route_text(route, packet.dst),
                packet,
                _facts(self._layer, route, ns.route_notes.get(route.dst, "")),
            )
        if packet.ttl <= 1:
            self._layer.count("Ip", "InHdrErrors")
            return Drop(
                DropReason.TTL_EXPIRED,
                f"ttl {packet.ttl} at {ns.name}",
                icmp=IcmpError.TTL_EXCEEDED,
            )
        out = ns.devices[route.dev]
        mtu = self._mtu_for(out, packet, route)
        data = packet.data
        if packet.frag & DF and self._too_big(packet, mtu) and not self._ignores_df(packet, mtu):
            self._layer.count("Ip", "FragFails")
            where = f"dev {out.name}" if mtu == out.mtu else "the route"
            return self._oversized(packet, where, mtu)
        if out is dev and ns.kernel.sandbox is None:
            self._send_redirect(packet, route)
        packet.replace(self._decrement_ttl(data))
        drop = self.hook(FORWARD, packet, dev.name, out.name)
        if drop is not None:
            return drop
        return self._finish(out, packet, route)

    def path_mtu(self, dst: int, route: Route, trace: Trace | None) -> int:
        """Return the MTU of a route, or the path MTU to ``dst`` if that is smaller (dst_mtu)."""
        mtu = route.mtu or self.out_device(route).mtu
        return min(mtu, self._layer.icmp.path_mtu(dst, trace) or mtu)

    def _mtu_for(self, out: Device, packet: Packet, route: Route) -> int:
        """Return a packet's size limit; IPv4 forwards without path MTUs (ip_forward_use_pmtu)."""
        is_known = packet.trace is not None or self._layer.icmp.path_mtus
        if not is_known or (packet.in_dev and packet.dst <= IP_MAX):
            return route.mtu or out.mtu
        return self.path_mtu(packet.dst, route, packet.trace)

    @staticmethod
    def _too_big(packet: Packet, mtu: int) -> bool:
        if not packet.gso_size:
            return len(packet.data) > mtu
        return gso.segment_length(packet.data, packet.gso_size) > mtu

    def _oversized(self, packet: Packet, where: str, mtu: int) -> Drop:
        flag = " with DF" if self.family.version == 4 else ""
        detail = f"{len(packet.data)} bytes{flag}, {where} has mtu {mtu}"
        return Drop(DropReason.TOO_BIG, detail, icmp=IcmpError.TOO_BIG, mtu=mtu)

    def fragments(self, packet: Packet, mtu: int) -> list[bytes] | None:
        """Fragment a bridged packet that exceeds ``mtu``; None if that is not allowed."""
        if packet.frag & DF and not self._ignores_df(packet, mtu):
            return None
        return self._fragment(packet.data, mtu)

    def _finish(self, out: Device, packet: Packet, route: Route) -> Drop | None:
        """Run POSTROUTING, fragment if necessary, and transmit (ip_output)."""
        drop = self.hook(POSTROUTING, packet, "", out.name)
        if drop is not None:
            return drop
        faults = self._ns.kernel.pod_impairments
        if faults is not None and self._ns is self._ns.kernel.root:
            detention = faults.after_nat(packet)
            if detention is not None:
                resume = partial(self._resume, out, packet, route)
                return faults.detain(detention, packet, resume, route.mtu or out.mtu)
        return self._transmit(out, packet, route)

    def _resume(
        self,
        out: Device,
        original: Packet,
        route: Route,
        data: bytes,
        gso_size: int,
        flow: FlowLog | None,
    ) -> None:
        """Transmit a packet of ``original``'s flow that has passed its impairments."""
        packet = Packet(data, in_dev=original.in_dev, gso_size=gso_size)
        packet.mark, packet.trace, packet.flow = original.mark, original.trace, flow
        packet.frag_size = original.frag_size
        drop = self._transmit(out, packet, route) if out.up else None
        if drop is not None:
            self._ns.discard(packet, drop)

    def _transmit(self, out: Device, packet: Packet, route: Route) -> Drop | None:
        mtu = self._mtu_for(out, packet, route)
        if self._too_big(packet, mtu):
            if packet.frag & DF and not self._ignores_df(packet, mtu):
                # Netfilter made it longer, or the MTU became smaller since the first check.
                self._layer.count("Ip", "FragFails")
                return self._oversized(packet, f"dev {out.name}", mtu)
            return self._send_fragments(out, packet, route, mtu)
        if packet.flow is not None:
            packet.flow.limit_length(mtu, len(packet.data))
        return self._to_neighbour(out, packet, route)

    def _send_fragments(self, out: Device, packet: Packet, route: Route, mtu: int) -> Drop | None:
        if packet.flow is not None:
            packet.flow.cacheable = False
        drop: Drop | None = None
        whole = [packet.data]
        if packet.gso_size:
            whole = gso.outer_segments(packet.data, packet.gso_size)
        self._layer.count("Ip", "FragOKs", len(whole))
        for fragment in [part for data in whole for part in self._fragment(data, mtu)]:
            self._layer.count("Ip", "FragCreates")
            part = Packet(fragment, in_dev=packet.in_dev)
            part.mark, part.trace = packet.mark, packet.trace
            drop = self._to_neighbour(out, part, route) or drop
        return drop

    def _to_neighbour(self, out: Device, packet: Packet, route: Route) -> Drop | None:
        nexthop = route.gateway if route.gateway is not None else packet.dst
        if not out.arp:
            # Tunnels without Ethernet expect the nexthop in place of the MAC address.
            out.transmit(Skb.of(packet, out.mac if out.ethernet else pack_ip(nexthop), out.mac))
            return None
        group = self._group_mac(packet.dst, route)
        if group is not None:
            if not packet.in_dev and self._gets_copy(out, packet):
                self._loop_copy(out, packet)
            out.transmit(Skb.of(packet, group, out.mac))
            return None
        redirects = self._layer.icmp.redirects
        if redirects is not None and (found := redirects.find(packet.dst, route.gateway)):
            nexthop = found.new
        # The device itself counts what it drops.
        self._ns.neigh.send(out, nexthop, packet)
        return None

    def _loop_copy(self, out: Device, packet: Packet) -> None:
        """Deliver a local broadcast or multicast to this namespace too (ip_mc_output)."""
        if packet.flow is not None:
            packet.flow.cacheable = False
        lo, copy = (
            self._ns.lo,
            Packet(packet.data, in_dev=out.name if needs_scope(packet.dst) else ""),
        )
        copy.ct = packet.ct
        skb = Skb.of(copy, lo.mac, lo.mac)
        skb.packet = copy
        if lo.up:
            self._ns.kernel.backlog(lo, skb)

    # -- out -------------------------------------------------------------------------------------

    def output_packet(self, packet: Packet, oif: str = "") -> Drop | None:
        """Send a locally generated packet; a returned Drop has already been counted.

        ``oif`` is the scope of a link-local destination.
        """
        ns = self._ns
        route = self._route_output(packet, oif)
        drop = self._rejection(packet, route)
        if drop is not None:
            return self._fail(packet, drop, send_icmp=False)
        assert route is not None
        out = self.out_device(route)
        before = (packet.src, packet.dst, packet.mark)
        drop = self.hook(OUTPUT, packet, "", out.name)
        if drop is not None:
            return self._fail(packet, drop, send_icmp=True)
        if (packet.src, packet.dst, packet.mark) != before:
            # ip_route_me_harder: destination NAT or a mark may change the route.
            route = self._route_output(packet, oif)
            drop = self._rejection(packet, route)
            if drop is not None:
                # The socket has a route, so TCP takes this for a loss and retransmits.
                return self._fail(packet, drop._replace(icmp=None), send_icmp=False)
            assert route is not None
            out = self.out_device(route)
        if packet.trace is not None:
            packet.trace.step(
                ns.name,
                "route",
                ns.route_text(route, packet.dst),
                packet,
                _facts(self._layer, route, ns.route_notes.get(route.dst, "")),
            )
        if route.type in _LOOPING_ROUTES:
            return self._loop_back(out, packet, route)
        mtu = self._mtu_for(out, packet, route)
        if packet.frag & DF and self._too_big(packet, mtu) and not self._ignores_df(packet, mtu):
            return self._fail(packet, self._oversized(packet, "the route", mtu), send_icmp=False)
        drop = self._finish(out, packet, route)
        return self._fail(packet, drop, send_icmp=True) if drop is not None else None

    def output_on_link(self, out: Device, packet: Packet) -> None:
        """Send a packet to a neighbor or a group without routing it (ndisc_send_skb)."""
        drop = self.hook(OUTPUT, packet, "", out.name) or self._finish(
            out, packet, Route(Prefix.single(packet.dst), out.name)
        )
        if drop is not None:
            self._fail(packet, drop, send_icmp=False)

    def _route_output(self, packet: Packet, oif: str) -> Route | None:
        layer = self._layer
        if layer.policy is not None:
            route = self._route_by_rules(packet, "lo", oif)
        elif oif:
            route = layer.route_through(packet.dst, oif)
        else:
            route = layer.local.lookup(packet.dst) or layer.main.match(packet.dst)
        if route is not None and route.nexthops:
            return layer.choose_path(route, packet)
        return route

    def out_device(self, route: Route) -> Device:
        """Return the device that local packets with this route leave by."""
        ns = self._ns
        return ns.lo if route.type in _LOOPING_ROUTES or not route.dev else ns.devices[route.dev]

    def _rejection(self, packet: Packet, route: Route | None) -> Drop | None:
        if route is None:
            return Drop(
                DropReason.NO_ROUTE, f"no route to {format_ip(packet.dst)}", icmp=IcmpError.NO_ROUTE
            )
        rejection = REJECTING_ROUTES.get(route.type)
        if rejection is not None:
            return Drop(rejection[0], f"{route.type} {route.dst}", icmp=rejection[1])
        return None

    def _fail(self, packet: Packet, drop: Drop, *, send_icmp: bool) -> Drop:
        """Count a drop that is returned to the local sender, and optionally send its ICMP error."""
        self._ns.discard(packet, drop if send_icmp else drop._replace(icmp=None))
        return drop

    def _loop_back(self, lo: Device, packet: Packet, route: Route) -> Drop | None:
        drop = self.hook(POSTROUTING, packet, "", lo.name)
        if drop is not None:
            return self._fail(packet, drop, send_icmp=True)
        if packet.dst > IP_MAX and (needs_scope(packet.dst) or needs_scope(packet.src)):
            packet.in_dev = route.dev
        skb = Skb.of(packet, lo.mac, lo.mac)
        skb.packet = packet
        return lo.transmit(skb)


def _facts(layer: IpLayer, route: Route, note: str) -> Facts:
    """Describe a route, or one path of a multipath route, for a trace."""
    table = layer.tables().get(route.table)
    hops: list[Hop] = []
    for whole in table.at(route.dst) if table is not None else []:
        if any(path is route for _, path in whole.paths):
            hops = [
                {"via": "" if path.gateway is None else format_ip(path.gateway), "device": path.dev}
                for _, path in whole.paths
            ]
    return {
        "device": route.dev,
        "next_hops": hops,
        "note": note,
        "route": {
            "dst": f"{format_ip(route.dst.network)}/{route.dst.length}",
            "via": "" if route.gateway is None else format_ip(route.gateway),
            "device": route.dev,
            "type": str(route.type),
            "table": route.table,
            "protocol": route.protocol,
        },
    }
