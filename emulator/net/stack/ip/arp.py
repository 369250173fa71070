"""ARP of one namespace: requests, replies and announcements (net/ipv4/arp.c).

The ``arp_accept``, ``arp_announce``, ``arp_filter``, ``arp_ignore``, ``proxy_arp``,
``proxy_arp_pvlan`` and ``medium_id`` settings apply as in Linux.  ``listeners``, ``send`` and
``answer_for`` are for programs that would open a packet socket, such as ``arping`` and a layer 2
load balancer.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import BROADCAST_MAC, IP_MAX, ZERO_MAC, Prefix, is_loopback
from podwire.emulator.net.stack.hooks import AddressType
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.net.stack.ip.resolver import Resolver
from podwire.emulator.net.stack.packet import Drop, DropReason
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire.arp import REPLY, REQUEST, Arp
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.ip.layer import IpLayer

# A bridge passes one message to all its ports: to as many pods as the node has.
_parse: Final = functools.lru_cache(maxsize=1)(Arp.parse)


class ArpLayer(Resolver):
    """Sends and receives the ARP messages of a namespace."""

    def __init__(self, layer: IpLayer) -> None:
        super().__init__(layer, "ARP", "ARP reply")
        # Called with the device, the frame's destination and the message, for each that arrives.
        self.listeners: tuple[Callable[[Device, bytes, Arp], None], ...] = ()

    # -- programs --------------------------------------------------------------------------------

    def announce(self, dev: Device, ip: int) -> None:
        """Broadcast a gratuitous request and reply, which move ``ip`` to ``dev`` in ARP caches."""
        for op in (REQUEST, REPLY):
            self.send(dev, BROADCAST_MAC, Arp(op, dev.mac, ip, dev.mac, ip))

    @staticmethod
    def send(dev: Device, to: bytes, message: Arp) -> Drop | None:
        """Transmit a message to the MAC address ``to``."""
        if message.sender_ip == message.target_ip:
            dev.address_added(message.sender_ip)
        return dev.transmit(Skb(to, dev.mac, ETHERTYPE_ARP, message.emit()))

    # -- output ----------------------------------------------------------------------------------

    def notify(self, dev: Device) -> None:
        """Announce the addresses of a device, for arp_notify (inetdev_send_gratuitous_arp)."""
        for address in self._ns.addressing.of(dev.name):
            self.send(dev, BROADCAST_MAC, Arp(REQUEST, dev.mac, address.ip, ZERO_MAC, address.ip))

    def solicit(self, dev: Device, target: int, to: bytes | None, source: int) -> None:
        """Request ``target``; ``source`` is that of the waiting packet, or 0 (arp_solicit)."""
        ns = self._ns
        mode = ns.device_sysctl("arp_announce", dev.name)
        if (
            not 0 < source <= IP_MAX
            or mode == 2
            or not ns.is_local(source)
            or (mode == 1 and not self.is_on_link(dev, target, source))
        ):
            source = ns.select_address(dev, target) or 0
        self.send(dev, to or BROADCAST_MAC, Arp(REQUEST, dev.mac, source, ZERO_MAC, target))

    def _reply(self, dev: Device, request: Arp) -> None:
        reply = Arp(REPLY, dev.mac, request.target_ip, request.sender_mac, request.sender_ip)
        self.send(dev, request.sender_mac, reply)

    # -- input -----------------------------------------------------------------------------------

    def receive(self, dev: Device, skb: Skb) -> None:
        """Handle an ARP frame (arp_process)."""
        ns = self._ns
        try:
            message = _parse(skb.data)
        except WireError as error:
            ns.count_drop(Drop(DropReason.BAD_HEADER, str(error)), skb)
            return
        for listener in self.listeners:
            listener(dev, skb.dst, message)
        sender, target = message.sender_ip, message.target_ip
        if not dev.arp or message.op not in (REQUEST, REPLY):
            return
        if is_loopback(target) and not ns.device_sysctl("route_localnet", dev.name):
            return
        is_unicast = skb.dst == dev.mac
        if message.op == REQUEST and self._handle_request(dev, message, is_unicast):
            return
        is_gratuitous = sender == target and (
            message.op == REQUEST or message.target_mac == message.sender_mac
        )
        if is_gratuitous and dev.kind == "underlay":
            ns.kernel.expose(ns)  # another machine may be taking over the address of a peer
        if sender:
            create = (is_gratuitous or message.op == REPLY) and self._accepts(dev, sender)
            ns.neigh.update(
                dev,
                sender,
                message.sender_mac,
                confirmed=message.op == REPLY and is_unicast,
                create=create,
                override=is_gratuitous,
            )

    def ignores(self, dev: Device, skb: Skb) -> bool:
        """Report whether ``receive`` would neither reply to a request nor learn from it."""
        try:
            message = _parse(skb.data)
        except WireError:
            return False
        ns = self._ns
        return (
            message.op == REQUEST
            and dev.kind != "underlay"  # there, an announcement may take over a peer's address
            and not (self.listeners or self._answered or ns.sysctl.has_arp_settings)
            and not ns.neigh.has(dev, message.sender_ip)
            and not ns.is_local(message.target_ip)
        )

    def _handle_request(self, dev: Device, request: Arp, is_unicast: bool) -> bool:
        """Reply if the target is local or proxied; return False if it is neither."""
        ns = self._ns
        sender, target = request.sender_ip, request.target_ip
        is_local = ns.is_local(target)
        if not is_local and sender != target and dev in self._answered.get(target, ()):
            self._reply(dev, request)
            return False
        if not sender:  # duplicate address detection (RFC 5227)
            if is_local and not self._is_ignored(dev, sender, target):
                self._reply(dev, request)
            return True
        if not (is_local or self._is_proxied(dev, sender, target)):
            return False
        if not self._is_valid_source(dev, sender, target):
            return False
        if is_local and (
            self._is_ignored(dev, sender, target) or self._is_filtered(dev, sender, target)
        ):
            return True
        ns.neigh.update(dev, sender, request.sender_mac, create=True, override=True)
        if is_local or is_unicast:
            self._reply(dev, request)
        else:
            self._reply_later(dev, lambda: self._reply(dev, request))
        return True

    # -- settings --------------------------------------------------------------------------------

    def _is_valid_source(self, dev: Device, sender: int, target: int) -> bool:
        """Apply accept_local and rp_filter to the sender of a request (fib_validate_source)."""
        ns = self._ns
        if ns.address_type(sender) is not AddressType.UNICAST:
            return ns.is_local(sender) and bool(ns.device_sysctl("accept_local", dev.name))
        mode = ns.device_sysctl("rp_filter", dev.name)
        return not mode or ns.reverse_path_ok(
            sender, dev.name, loose=mode != 1, accept_local=False, dst=target
        )

    def _is_ignored(self, dev: Device, sender: int, target: int) -> bool:
        """Apply arp_ignore to a request for a local address."""
        ns = self._ns
        mode = ns.device_sysctl("arp_ignore", dev.name)
        if mode in (1, 2):
            if all(each.ip != target for each in ns.addressing.of(dev.name)):
                return True
            return mode == 2 and sender != 0 and not self.is_on_link(dev, sender, target)
        if mode == 3:
            return all(each.ip != target or each.scope == "host" for each in ns.addressing.dump())
        return mode == 8

    def _is_filtered(self, dev: Device, sender: int, target: int) -> bool:
        """Apply arp_filter: only the device that has the route to the sender replies."""
        if not self._ns.device_sysctl("arp_filter", dev.name):
            return False
        route = self._ns.route_output(sender, src=target)
        return route is None or route.dev != dev.name

    def _accepts(self, dev: Device, sender: int) -> bool:
        """Apply arp_accept: whether an unsolicited message creates a neighbour."""
        ns = self._ns
        mode = ns.device_sysctl("arp_accept", dev.name)
        if mode not in (1, 2) or ns.address_type_on(sender, dev.name) is not AddressType.UNICAST:
            return False
        return mode == 1 or self.is_on_link(dev, sender, sender)

    def is_on_link(self, dev: Device, one: int, other: int) -> bool:
        """Report whether one subnet of the device contains both addresses (inet_addr_onlink)."""
        subnets = [Prefix.of(each.ip, each.length) for each in self._ns.addressing.of(dev.name)]
        return any(one in subnet and other in subnet for subnet in subnets)

    def _is_proxied(self, dev: Device, sender: int, target: int) -> bool:
        """Apply proxy_arp and its variants to a routed target (arp_fwd_proxy, arp_fwd_pvlan)."""
        ns = self._ns
        if not ns.sysctl.has_arp_settings or not ns.forwards(dev.name):
            return False
        route = ns.route_output(target)
        if route is None or route.type is not RouteType.UNICAST:
            return False
        if route.dev == dev.name:
            return sender != target and bool(ns.device_sysctl("proxy_arp_pvlan", dev.name))
        if not ns.device_sysctl("proxy_arp", dev.name):
            return False
        medium = ns.sysctl.get(f"net.ipv4.conf.{dev.name}.medium_id", 0)
        other = ns.sysctl.get(f"net.ipv4.conf.{route.dev}.medium_id", 0)
        return medium == 0 or (medium != -1 and other not in (medium, -1))
