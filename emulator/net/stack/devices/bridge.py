"""A learning bridge without spanning tree, with the hooks of br_netfilter.

Source: net/bridge/br_input.c, br_forward.c, br_fdb.c, br_netfilter_hooks.c.  With
net.bridge.bridge-nf-call-iptables bridged IPv4 packets pass PREROUTING, FORWARD and POSTROUTING
too; Kubernetes needs it: without it, NAT would not be undone in replies between pods of one bridge.
bridge-nf-call-ip6tables does the same for IPv6.  Multicast is flooded, as without a querier.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, ClassVar, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.stack.devices.base import Device
from podwire.emulator.net.stack.devices.fdb import Fdb, FdbEntry
from podwire.emulator.net.stack.devices.plain import Veth
from podwire.emulator.net.stack.hooks import FORWARD, POSTROUTING, PREROUTING
from podwire.emulator.net.stack.packet import Drop, DropReason
from podwire.emulator.net.stack.trace import CopyTrace
from podwire.emulator.net.wire import ipv4, ipv6
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, ETHERTYPE_IPV4, ETHERTYPE_IPV6

if TYPE_CHECKING:
    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.ip.path import IpPath
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.skb import Skb
    from podwire.emulator.net.stack.trace import Trace
    from podwire.emulator.net.steps import Facts

MAX_PORTS: Final = 1023  # BR_MAX_PORTS less one
CALL_IPTABLES: Final = "net.bridge.bridge-nf-call-iptables"
CALL_IP6TABLES: Final = "net.bridge.bridge-nf-call-ip6tables"


class Bridge(Device):
    """A bridge; the device itself is its local port."""

    kind: ClassVar[str] = "bridge"
    reports_carrier: ClassVar[bool] = True
    rx_header: ClassVar[int] = 0

    def __init__(self, ns: NetNs, name: str, mac: bytes, *, mac_given: bool) -> None:
        super().__init__(ns, name, mac)
        self.ports: dict[str, Device] = {}
        self.fdb = Fdb(ns.kernel)
        self._mac_given = mac_given
        self._first_mac = mac
        self._had_port = False
        self.has_fixed_mtu = False  # once it was changed by hand

    # -- ports -----------------------------------------------------------------------------------

    @property
    def carrier(self) -> bool:
        """At least one port has a carrier; a bridge that never had a port does not know."""
        if not self._had_port:
            return self.up
        return self.up and any(port.carrier for port in self.ports.values())

    def _operstate(self) -> str:
        if self.up and not self._had_port:
            return "UNKNOWN"
        return super()._operstate()

    def set_mac(self, mac: bytes) -> None:
        """Set the address by hand; ports that are added later do not change it."""
        self._forget_local(self.mac)
        self.mac = mac
        self._mac_given = True
        self.fdb.entries[mac] = FdbEntry(mac, local=True)

    def port_add(self, port: Device) -> None:
        """Make a device a port."""
        self.ports[port.name] = port
        self._had_port = True
        port.master = self
        self.fdb.entries[port.mac] = FdbEntry(port.mac, port=port, local=True, permanent=True)
        self.adjust_mtu()
        self.port_changed()

    def port_del(self, port: Device) -> None:
        """Remove a port and the FDB entries that point to it."""
        self.ports.pop(port.name, None)
        port.master = None
        port.hairpin = False
        for mac in [mac for mac, entry in self.fdb.entries.items() if entry.port is port]:
            del self.fdb.entries[mac]
        self.adjust_mtu()
        self.port_changed()

    def adjust_mtu(self) -> None:
        """Take the smallest MTU of the ports (br_mtu_auto_adjust)."""
        if not self.has_fixed_mtu:
            self.mtu = min([port.mtu for port in self.ports.values()] or [self.default_mtu])

    def port_changed(self) -> None:
        """Ports came, went or changed: the lowest port address is the bridge's (br_stp_if.c)."""
        if not self._mac_given:
            macs = [port.mac for port in self.ports.values()]
            self.mac = min(macs) if macs else self._first_mac
        self.ns.kernel.invalidate_flows()

    def destroy(self) -> None:
        """Free the ports."""
        for port in list(self.ports.values()):
            self.port_del(port)
        self.fdb.close()

    def _forget_local(self, mac: bytes) -> None:
        entry = self.fdb.entries.get(mac)
        if entry is not None and entry.local and entry.port is None:
            del self.fdb.entries[mac]

    # -- frames ----------------------------------------------------------------------------------

    def receive_from_port(self, port: Device, skb: Skb) -> None:
        """br_handle_frame: learn the source, run netfilter, then forward or pass up."""
        if not self.up:
            self.ns.count_drop(
                Drop(DropReason.DEVICE_DOWN, f"dev {self.name} is down"), skb, self.name
            )
            return
        self.fdb.learn(skb, port=port)
        path = self._filtering_path(skb.ethertype)
        if path is not None and not self._prerouting(path, port, skb):
            return
        self._forward(port, skb)

    def _filtering_path(self, ethertype: int) -> IpPath | None:
        """Return the network layer whose hooks see bridged frames of this type."""
        ns = self.ns
        if ethertype == ETHERTYPE_IPV4:
            return ns.ip if ns.sysctl.get(CALL_IPTABLES) else None
        has_rules = ethertype == ETHERTYPE_IPV6 and ns.netfilter.v6 is not None
        return ns.ipv6().ip if has_rules and ns.sysctl.get(CALL_IP6TABLES) else None

    def _prerouting(self, path: IpPath, port: Device, skb: Skb) -> bool:
        """br_nf_pre_routing: the hook, and a new destination MAC after destination NAT.

        False if the frame was consumed or waits for its other fragments.
        """
        ns = self.ns
        if not skb.gso_size:
            validate = ipv4.validate if skb.ethertype == ETHERTYPE_IPV4 else ipv6.validate
            try:
                skb.data = validate(skb.data)
            except WireError as error:
                ns.count_drop(Drop(DropReason.BAD_HEADER, str(error)), skb)
                return False
        packet = skb.as_packet(self.name)
        packet.physdev_in = port.name
        complete = path.defragment(packet)
        if complete is None:
            return False
        packet = complete
        before = packet.dst
        drop = path.hook(PREROUTING, packet, self.name, "")
        if drop is not None:
            ns.discard(packet, drop)
            return False
        skb.packet, skb.prerouted, skb.data = packet, True, packet.data
        if packet.dst != before:
            self._redirect(packet, skb)
        return True

    def _redirect(self, packet: Packet, skb: Skb) -> None:
        """After destination NAT: send to the new station on this bridge, or route the packet."""
        route = self.ns.route_output(packet.dst)
        if route is not None and route.dev == self.name and route.type == "unicast":
            nexthop = route.gateway if route.gateway is not None else packet.dst
            mac = self.ns.neigh.resolved(self, nexthop)
            if mac is not None:
                skb.dst = mac
                return
        # If its MAC address is not known yet, routing sends the packet and resolves it.
        skb.dst = self.mac

    def _forward(self, port: Device | None, skb: Skb) -> None:
        dst = skb.dst
        if dst[0] & 1:
            self._flood(port, skb)
            if port is not None:
                self._pass_up(skb)
            return
        if dst == self.mac:
            if port is not None:
                self._pass_up(skb)
            return
        entry = self.fdb.entries.get(dst)
        if entry is not None and entry.port is not None and entry.local:
            if port is not None:
                self._pass_up(skb)
            return
        if self.promiscuity and port is not None:
            self._tap(skb, False)
        if entry is not None and entry.port is not None:
            out = entry.port
            if skb.trace is not None:
                self.trace(
                    skb,
                    "fdb",
                    f"{self.name}: {dst.hex(':')} is behind {out.name}",
                    {"device": out.name, "mac": dst.hex(":")},
                )
            if self._may_send(port, out):
                self._send(port, out, skb)
            else:
                detail = f"{self.name}: the port {out.name} is down or has hairpin mode off"
                self.ns.count_drop(Drop(DropReason.FDB_MISS, detail), skb, self.name)
            return
        if skb.trace is None:
            self._flood(port, skb)
        else:
            self._flood_traced(port, skb, skb.trace)

    def _flood_traced(self, port: Device | None, skb: Skb, trace: Trace) -> None:
        """Flood a unicast frame, and mark the steps of the copies that cannot reach its addressee.

        A bridge cannot know which those are, but the emulator sees the other end of each veth.
        """
        ports = [out for out in self.ports.values() if self._may_send(port, out)]
        stations = {out: mac for out in ports if (mac := _station_behind(out))}
        addressed = [out for out, mac in stations.items() if mac == skb.dst]
        facts: Facts = {"mac": skb.dst.hex(":"), "floods": True}
        if addressed:
            facts["device"] = addressed[0].name
        self.trace(skb, "fdb", f"{self.name}: {skb.dst.hex(':')} is unknown, flooded", facts)
        onward = addressed or [out for out in ports if out not in stations]
        # All copies share one packet, which the first one takes through NAT.
        for out in sorted(ports, key=lambda each: each not in onward):
            copy = skb.copy()
            copy.packet = skb.packet
            copy.trace = trace if out in onward else CopyTrace(trace)
            if copy.packet is not None:
                copy.packet.trace = copy.trace
            self._send(port, out, copy)

    def _pass_up(self, skb: Skb) -> None:
        """br_pass_frame_up: the bridge's own device receives."""
        length = len(skb.data)
        self.rx.packets += 1
        self.rx.bytes += length
        if skb.flow is not None:
            skb.flow.counters.append(self.rx)
            skb.flow.record_length(length)
        if self.taps:
            self._tap(skb, False)
        if skb.trace is not None:
            self.trace(skb, "device", f"{self.name} receives", {"event": "receive"})
        if not skb.dst[0] & 1:
            skb.dst = self.mac
        self.deliver(skb)

    @staticmethod
    def _may_send(port: Device | None, out: Device) -> bool:
        return out.up and (out is not port or out.hairpin)

    def _flood(self, port: Device | None, skb: Skb) -> None:
        is_arp = skb.ethertype == ETHERTYPE_ARP
        for out in list(self.ports.values()):
            if self._may_send(port, out) and not (is_arp and out.pass_unheard(skb)):
                copy = skb.copy()
                copy.packet = skb.packet
                self._send(port, out, copy)

    def _send(self, port: Device | None, out: Device, skb: Skb) -> None:
        if port is not None and skb.packet is not None:
            packet = skb.packet
            path = self.ns.layer(packet.dst).ip
            drop = path.hook(FORWARD, packet, self.name, self.name) or path.hook(
                POSTROUTING, packet, "", self.name
            )
            if drop is not None:
                self.ns.discard(packet, drop)
                return
            skb.data = packet.data
            faults = self.ns.kernel.pod_impairments
            if faults is not None and (detention := faults.after_nat(packet)) is not None:
                drop = faults.detain(detention, skb, partial(self._resume, out, skb), out.mtu)
                if drop is not None:
                    self.ns.discard(packet, drop)
                return
        self._transmit(out, skb)

    def _resume(
        self, out: Device, original: Skb, data: bytes, gso_size: int, flow: FlowLog | None
    ) -> None:
        """Transmit a packet of ``original``'s flow that has passed its impairments."""
        skb = original.with_data(data)
        skb.gso_size, skb.flow = gso_size, flow
        if out.master is self:
            self._transmit(out, skb)

    def _transmit(self, out: Device, skb: Skb) -> None:
        if len(skb.data) > out.mtu and not skb.gso_size:
            # br_nf_dev_queue_xmit: what connection tracking has reassembled is fragmented again.
            packet = skb.packet
            fragments = None
            if packet is not None:
                fragments = self.ns.layer(packet.dst).ip.fragments(packet, out.mtu)
            if fragments is not None:
                for fragment in fragments:
                    part = skb.copy()
                    part.data = fragment
                    out.transmit(part)
                return
            # is_skb_forwardable: no ICMP error, as a bridge is not a router.
            detail = f"{len(skb.data)} bytes, {out.name} has mtu {out.mtu}"
            self.ns.count_drop(Drop(DropReason.TOO_BIG, detail, link_mtu=out.mtu), skb, self.name)
            return
        out.transmit(skb)

    def _xmit(self, skb: Skb) -> Drop | None:
        skb.packet = None
        self._forward(None, skb)
        return None


def _station_behind(port: Device) -> bytes:
    """Return the only MAC address behind a bridge's port; b"" if there can be others."""
    if isinstance(port, Veth) and port.peer is not None and port.peer.master is None:
        return port.peer.mac
    return b""
