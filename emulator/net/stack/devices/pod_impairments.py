"""Applies the faults that involve pods, at the veth pairs between a node and its pods.

A packet suffers each fault once.  A fault between two sides applies at the veth of the receiving
pod, where conntrack knows the sender even if a Service's address is in the header; if a machine
itself is the receiver, it applies at the sender's veth.  A fault with one side applies at the
veths of its pods, in both directions.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.faults import Impairment, LinkFault, Target, impairments
from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.impairment import ImpairedLink, traverse
from podwire.emulator.net.stack.netfilter.conntrack.connection import tuple_of
from podwire.emulator.net.stack.packet import Drop
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.plain import Veth
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.packet import Packet

_UNKNOWN: Final[frozenset[Target]] = frozenset()


class PodImpairments:
    """The impairments at the veths of one node's pods."""

    def __init__(self, kernel: Kernel, faults: tuple[LinkFault, ...]) -> None:
        self._kernel = kernel
        self.faults = faults
        self._one_sided = [fault for fault in faults if not fault.far]
        self._two_sided = [fault for fault in faults if fault.far]
        self._pods: dict[int, frozenset[Target]] = {}
        self._hosts: dict[int, frozenset[Target]] = {}
        # By source and destination; 0 represents any address.  Only known addresses get an entry.
        self._links: dict[tuple[int, int], list[ImpairedLink]] = {}

    def set_endpoints(
        self, pods: dict[int, frozenset[Target]], hosts: dict[int, frozenset[Target]]
    ) -> None:
        """Set the targets that the addresses of pods, and of machines themselves, match."""
        old, new = self._hosts | self._pods, hosts | pods
        self._pods, self._hosts = pods, hosts
        self._links = {
            key: links
            for key, links in self._links.items()
            if all(old.get(ip) == new.get(ip) for ip in key)
        }

    def carry(self, device: Veth, peer: Veth, skb: Skb) -> Drop | None:
        """Deliver a frame from one end of a veth pair to the other, with its impairments."""
        if skb.flow is not None:
            skb.flow.cacheable = False
        links = self._links_of(device, peer, skb)
        kernel = self._kernel
        if not links:
            kernel.backlog(peer, skb)
            return None
        now = kernel.clock()
        drop: Drop | None = None
        has_arrived = False
        for packet in gso.segments(skb.data, skb.gso_size) if skb.gso_size else [skb.data]:
            arriving = traverse(links, packet, now)
            if isinstance(arriving, Drop):
                drop = arriving
                continue
            has_arrived = True
            for at, data in arriving:
                piece = skb if data is skb.data else _with_data(skb, data)
                if at > now:
                    kernel.timers.at(at, partial(kernel.backlog, peer, piece))
                else:
                    kernel.backlog(peer, piece)
        return None if has_arrived else drop

    def _links_of(self, device: Veth, peer: Veth, skb: Skb) -> list[ImpairedLink]:
        """Return the impairments that apply to a frame at this veth."""
        root = self._kernel.root
        inbound = device.ns is root
        if inbound == (peer.ns is root):
            return []  # not the veth of a pod
        pod = peer.ns.address_on(peer) if inbound else device.ns.address_on(device)
        if pod is None or pod not in self._pods:
            return []
        links = self._between(0, pod) if inbound else self._between(pod, 0)
        ports: tuple[int, ...] = ()
        packet = skb.as_packet() if skb.ethertype == ETHERTYPE_IPV4 else None
        if packet is not None:
            other, ports = self._other_end(packet, inbound)
            if inbound and other != pod and (other in self._pods or other in self._hosts):
                links = links + self._between(other, pod)
            elif not inbound and other in self._hosts:
                links = links + self._between(pod, other)
        return [each for each in links if not each.impairment.port or each.impairment.port in ports]

    def _between(self, source: int, destination: int) -> list[ImpairedLink]:
        links = self._links.get((source, destination))
        if links is None:
            faults = self._two_sided if source and destination else self._one_sided
            found: tuple[Impairment, ...] = impairments(
                faults, self._targets(source), self._targets(destination)
            )
            links = [ImpairedLink(each, self._kernel.rng) for each in found]
            self._links[source, destination] = links
        return links

    def _targets(self, ip: int) -> frozenset[Target]:
        return self._pods.get(ip) or self._hosts.get(ip, _UNKNOWN)

    def _other_end(self, packet: Packet, inbound: bool) -> tuple[int, tuple[int, ...]]:
        """Return the real address of the pod's peer, and the ports before and after NAT."""
        key = tuple_of(packet)
        conntrack = self._kernel.root.netfilter.conntrack
        # Either way, this is the tuple of the packets that the pod sends.
        found = None if key is None else conntrack.lookup(key.inverse() if inbound else key)
        if found is None:
            return packet.src if inbound else packet.dst, (packet.sport, packet.dport)
        connection, pod_is_server = found
        peer = connection.original if pod_is_server else connection.reply
        return peer.src, (packet.sport, packet.dport, peer.sport, peer.dport)


def _with_data(skb: Skb, data: bytes) -> Skb:
    other = Skb(skb.dst, skb.src, skb.ethertype, data)
    other.mark, other.hops, other.trace = skb.mark, skb.hops, skb.trace
    return other
