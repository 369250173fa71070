"""A node with kube-proxy's rules in its kernel, and packets of new connections."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from podwire.agents.kubeproxy.core.model import NO_BACKENDS, Backends, Wanted
from podwire.agents.kubeproxy.core.ruleset import NodeConfig
from podwire.agents.kubeproxy.daemon import make_proxier
from podwire.emulator.kube.client.meta import join_key
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.emulator.net.stack.hooks import AddressType, Hook
from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
from podwire.emulator.net.stack.packet import UDP, DropReason, Packet
from podwire.emulator.net.wire import ipv4
from podwire.emulator.net.wire.tcp import SYN, Tcp
from podwire.emulator.net.wire.udp import Udp

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.kubeproxy.core.model import Endpoint, Key, ServicePort
    from podwire.agents.kubeproxy.core.ruleset import NodePort
    from podwire.agents.kubeproxy.proxier import Proxier

NODE_IP, CLIENT, POD, LOCAL_POD, REMOTE_POD = (
    "192.168.0.2", "203.0.113.2", "10.0.0.7", "10.180.0.5", "10.180.0.4",
)  # fmt: skip
NODE = NodeConfig("node-a", NODE_IP, Prefix.parse("10.0.0.0/8"))


class View:
    """A node with one address."""

    def address_type(self, ip: int) -> AddressType:
        return AddressType.LOCAL if ip == parse_ip(NODE_IP) else AddressType.UNICAST

    def primary_address(self, dev: str, dst: int) -> int | None:
        return parse_ip(NODE_IP)

    def invalidate_flows(self) -> None:
        pass


class Namespace:
    """The root namespace, as far as kube-proxy sees it."""

    def __init__(self) -> None:
        self.now = 0.0
        self.sysctl: dict[str, int] = {}
        self.netfilter = Netfilter(View(), clock=lambda: self.now, rng=random.Random(5))


def sync_rules(
    proxier: Proxier, services: Iterable[ServicePort], endpoints: Mapping[Key, Backends]
) -> tuple[NodePort, ...]:
    """Apply the rules of these services and no others; return the node ports."""
    ports: dict[str, list[Wanted]] = {name: [] for name in proxier._ports_of}
    for service in services:
        name = join_key(service.key.namespace, service.key.service)
        wanted = Wanted(service, endpoints.get(service.key, NO_BACKENDS))
        ports.setdefault(name, []).append(wanted)
    for name, of_service in ports.items():
        proxier.put_service(name, of_service)
    for _ in proxier.steps():
        pass
    return proxier.node_ports


class Node:
    """A node with kube-proxy's rules; ``send`` asks where a new connection goes."""

    def __init__(self, *services: ServicePort, endpoints: dict[Key, list[Endpoint]],
                 config: NodeConfig = NODE) -> None:  # fmt: skip
        self.namespace = Namespace()
        self.netfilter = self.namespace.netfilter
        self.proxier = make_proxier(self.namespace, config)
        self.services = list(services)
        self.endpoints = endpoints
        self.node_ports = self.sync()
        self._port = 1024

    def sync(self) -> tuple[NodePort, ...]:
        known = {key: Backends.of(found) for key, found in self.endpoints.items()}
        return sync_rules(self.proxier, self.services, known)

    def send(self, source: str, destination: str, dport: int, proto: str = "tcp") -> str:
        """Return ``ip:port`` (with `` masq``), REJECT or DROP of a new connection."""
        self._port += 1
        src, dst = parse_ip(source), parse_ip(destination)
        segment = (
            Tcp(self._port, dport, 1, 0, SYN, 64240).emit(src, dst)
            if proto == "tcp"
            else Udp(self._port, dport, b"?").emit(src, dst)
        )
        number = 6 if proto == "tcp" else UDP
        packet = Packet(ipv4.build(src, dst, number, segment), in_dev="eth0")
        local = source == NODE_IP
        first = Hook.OUTPUT if local else Hook.PREROUTING
        drop = self.netfilter.hook(first, packet, "" if local else "eth0", "")
        if drop is None and not local:
            to_node = packet.dst == parse_ip(NODE_IP)
            drop = self.netfilter.hook(
                Hook.INPUT if to_node else Hook.FORWARD, packet, "eth0", "" if to_node else "eth1"
            )
        if drop is not None:
            return "REJECT" if drop.reason is DropReason.NETFILTER_REJECT else "DROP"
        masq = " masq" if packet.mark & 0x4000 else ""
        if packet.dst != parse_ip(NODE_IP):
            self.netfilter.hook(Hook.POSTROUTING, packet, "", "eth1")
        return f"{format_ip(packet.dst)}:{packet.dport}{masq}"
