"""Neighbor discovery of one namespace (RFC 4861; net/ipv6/ndisc.c), without router discovery.

Unlike ARP, its messages are IP packets and pass netfilter: a rule that drops ICMPv6 makes the host
unreachable.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.net.addr import V6, Prefix, is_multicast
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.net.stack.ip.resolver import MAX_ANSWERED, Resolver
from podwire.emulator.net.stack.packet import ICMPV6, Drop, DropReason, Packet
from podwire.emulator.net.wire import icmpv4, ipv6
from podwire.emulator.net.wire.ipv4 import FRAGMENT_MASK
from podwire.emulator.net.wire.ndp import (
    ADVERTISEMENT,
    OVERRIDE,
    ROUTER,
    SOLICITATION,
    SOLICITED,
    Ndp,
)

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.ip.ipv6_layer import Ipv6Layer


def is_discovery(packet: Packet) -> bool:
    """Return True for a neighbor solicitation or advertisement."""
    return (
        packet.proto == ICMPV6
        and not packet.frag & FRAGMENT_MASK
        and packet.payload_len >= icmpv4.HEADER_LEN
        and packet.data[packet.header_len] in (SOLICITATION, ADVERTISEMENT)
    )


class NdpLayer(Resolver):
    """Sends and receives the neighbor solicitations and advertisements of a namespace."""

    def __init__(self, layer: Ipv6Layer) -> None:
        super().__init__(layer, "NDP", "neighbor advertisement")
        self._addrconf = layer.addrconf
        # ``ip neigh add proxy``: a router with proxy_ndp answers for these devices and addresses.
        self.proxies: dict[tuple[Device, int], None] = {}
        # The source MAC address of the last frame, for the kernel log.
        self.last_sender = b""

    # -- configuration ---------------------------------------------------------------------------

    def proxy_add(self, dev: Device, ip: int) -> None:
        """``ip neigh add proxy``; an existing entry is no error."""
        if len(self.proxies) >= MAX_ANSWERED:
            raise UsageError("RTNETLINK answers: No buffer space available")
        self.proxies[dev, ip] = None
        dev.address_added(ip)
        self._ns.kernel.invalidate_flows()

    def proxy_del(self, dev: Device, ip: int) -> None:
        """``ip neigh del proxy``; UsageError if there is no such entry."""
        if (dev, ip) not in self.proxies:
            raise UsageError("RTNETLINK answers: No such file or directory")
        del self.proxies[dev, ip]
        self._ns.kernel.invalidate_flows()

    def forget_device(self, dev: Device) -> None:
        """Remove the proxy entries of a device."""
        self.proxies = {key: None for key in self.proxies if key[0] is not dev}

    def answers(self, ip: int) -> bool:
        return super().answers(ip) or any(key[1] == ip for key in self.proxies)

    def _is_proxied(self, dev: Device, ip: int) -> bool:
        return (
            (dev, ip) in self.proxies
            and self._addrconf.is_router(dev)
            and self._layer.device_sysctl("proxy_ndp", dev.name) > 0
        )

    def _is_anycast(self, dev: Device, ip: int) -> bool:
        routes = self._layer.local.at(Prefix.single(ip))
        return any(each.type is RouteType.ANYCAST and each.dev == dev.name for each in routes)

    def has_joined(self, dev: Device, group: int) -> bool:
        """Report whether a device receives a multicast group."""
        if group == ipv6.ALL_NODES:
            return True
        if group == ipv6.ALL_ROUTERS:
            return self._addrconf.is_router(dev)
        if group != ipv6.solicited_node(group):
            return False
        for addr in self._addrconf.of(dev.name):
            anycast = Prefix.of(addr.ip, addr.length).network
            if ipv6.solicited_node(addr.ip) == group or (
                ipv6.solicited_node(anycast) == group and self._is_anycast(dev, anycast)
            ):
                return True
        return False

    def intercepts(self, dev: Device, packet: Packet) -> bool:
        """Report whether a packet solicits an address that is answered for, but not local."""
        if not (self._answered or self.proxies) or not is_discovery(packet):
            return False
        try:
            message = Ndp.parse(packet.data)
        except WireError:
            return False
        target = message.target
        return (
            message.type == SOLICITATION
            and packet.dst in (target, ipv6.solicited_node(target))
            and (dev in self._answered.get(target, ()) or self._is_proxied(dev, target))
        )

    # -- output ----------------------------------------------------------------------------------

    def _send(self, dev: Device, message: Ndp, src: int, dst: int) -> None:
        if dev.has_ipv6:
            self._layer.icmp.sent[message.type] += 1
            self._layer.ip.output_on_link(dev, Packet(message.emit(src, dst)))

    def solicit(self, dev: Device, target: int, to: bytes | None, source: int) -> None:
        """Without a usable source address on the device, nothing is sent (ndisc_solicit)."""
        usable = [addr for addr in self._addrconf.of(dev.name) if not addr.tentative]
        sources = [addr.ip for addr in usable if addr.ip == source]
        sources += [addr.ip for addr in reversed(usable) if addr.scope == "link"]
        if sources:
            dst = ipv6.solicited_node(target) if to is None else target
            self._send(dev, Ndp(SOLICITATION, target, dev.mac), sources[0], dst)

    def detect_duplicate(self, dev: Device, ip: int, nonce: bytes) -> None:
        """Ask whether another host has a tentative address."""
        self._send(dev, Ndp(SOLICITATION, ip, nonce=nonce), V6, ipv6.solicited_node(ip))

    def announce(self, dev: Device, ip: int) -> None:
        dev.address_added(ip)
        self._advertise(dev, ip, ipv6.ALL_NODES, OVERRIDE, dev.mac)

    def _advertise(self, dev: Device, target: int, dst: int, flags: int, mac: bytes | None) -> None:
        is_own = self._addrconf.find(dev.name, target) is not None
        src = target if is_own else self._addrconf.select(dev, dst)
        if (is_own or self._is_anycast(dev, target)) and self._addrconf.is_router(dev):
            flags |= ROUTER
        if src is not None:
            self._send(dev, Ndp(ADVERTISEMENT, target, mac, flags), src, dst)

    # -- input -----------------------------------------------------------------------------------

    def receive(self, packet: Packet) -> Drop | None:
        """Handle a solicitation or an advertisement (ndisc_rcv)."""
        try:
            message = Ndp.parse(packet.data)
        except WireError as error:
            return Drop(DropReason.BAD_HEADER, str(error))
        if packet.frag_size:
            return Drop(DropReason.BAD_HEADER, "fragmented neighbor discovery")  # RFC 6980
        if packet.flow is not None:
            packet.flow.cacheable = False
        dev = self._ns.devices[packet.in_dev]
        own = self._addrconf.find(dev.name, message.target)
        if own is not None and own.tentative:
            if message.type == ADVERTISEMENT or packet.src == V6:
                self._addrconf.duplicate_seen(dev, own.ip, self.last_sender, message.nonce)
        elif message.type == SOLICITATION:
            self._handle_solicitation(dev, packet, message, own is not None)
        elif own is None:
            flags = message.flags
            self._ns.neigh.advertised(
                dev,
                message.target,
                message.mac,
                solicited=bool(flags & SOLICITED),
                override=bool(flags & OVERRIDE),
                router=bool(flags & ROUTER),
            )
        return None

    def _handle_solicitation(self, dev: Device, packet: Packet, message: Ndp, is_own: bool) -> None:
        target, sender = message.target, packet.src
        is_owner = is_own or dev in self._answered.get(target, ())
        if not (is_owner or self._is_anycast(dev, target) or self._is_proxied(dev, target)):
            return
        is_to_group = is_multicast(packet.dst)

        def reply() -> None:
            if sender == V6:
                self._advertise(dev, target, ipv6.ALL_NODES, OVERRIDE if is_owner else 0, dev.mac)
                return
            if message.mac is not None:
                self._ns.neigh.update(dev, sender, message.mac, create=True, override=True)
            # The sender of a unicast probe knows the MAC address already.
            flags = SOLICITED | (OVERRIDE if is_owner and is_to_group else 0)
            self._advertise(dev, target, sender, flags, dev.mac if is_to_group else None)

        if is_owner or not is_to_group:
            reply()
        else:
            self._reply_later(dev, reply)
