"""Faults between pods: what the cables from a node to its pods do to packets.

A packet suffers once, on the cable of the pod that it is for; there the connection tells who sent
it, also if a Service's address stands in its header.  What concerns a single pod, whoever is at the
other end, happens on its own cable in both directions.
"""

from __future__ import annotations

from collections.abc import MutableMapping  # noqa: TC003 - mypyc looks up the types of fields
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.impairment import ImpairedLink
from podwire.emulator.net.stack.netfilter.conntrack.connection import tuple_of
from podwire.emulator.net.stack.packet import Drop, DropReason
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4

if TYPE_CHECKING:
    from podwire.emulator.net.faults import Impairment
    from podwire.emulator.net.stack.devices.plain import Veth
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.packet import Packet


class PodFaults(NamedTuple):
    """Impairments by the addresses of pods."""

    # (source, target)
    between: MutableMapping[tuple[int, int], Impairment]
    # From and to all others.
    out_of: MutableMapping[int, Impairment]
    into: MutableMapping[int, Impairment]


class PodImpairments:
    """The cables of one node's pods."""

    def __init__(self, kernel: Kernel, faults: PodFaults) -> None:
        self._kernel = kernel
        self._faults = faults
        self._links: dict[tuple[int, int], ImpairedLink] = {}

    def carry(self, device: Veth, peer: Veth, skb: Skb) -> Drop | None:
        """Bring a frame from one end of a cable to the other, as well as the cable does."""
        if skb.flow is not None:
            skb.flow.cacheable = False
        link = self._link(device, peer, skb)
        kernel = self._kernel
        if link is None:
            kernel.backlog(peer, skb)
            return None
        now = kernel.clock()
        packets = gso.segments(skb.data, skb.gso_size) if skb.gso_size else [skb.data]
        arriving = [each for packet in packets for each in link.carry(packet, now)]
        for at, data in arriving:
            piece = skb if data is skb.data else _with_data(skb, data)
            if at > now:
                kernel.timers.at(at, partial(kernel.backlog, peer, piece))
            else:
                kernel.backlog(peer, piece)
        return None if arriving else Drop(DropReason.LINK_BROKEN, link.impairment.reason)

    def _link(self, device: Veth, peer: Veth, skb: Skb) -> ImpairedLink | None:
        """The bad link that the frame passes here, if it does."""
        root, faults = self._kernel.root, self._faults
        inwards = device.ns is root
        if inwards == (peer.ns is root):
            return None  # no pod's cable
        pod = peer.ns.address_on(peer) if inwards else device.ns.address_on(device)
        if pod is None:
            return None
        key, found = (0, pod) if inwards else (pod, 0), (faults.into if inwards else faults.out_of)
        impairment = found.get(pod)
        packet = skb.as_packet() if skb.ethertype == ETHERTYPE_IPV4 else None
        if impairment is None and inwards and packet is not None:
            key = (self._sender(packet), pod)
            impairment = faults.between.get(key)
        if impairment is None:
            return None
        port = impairment.port
        if port and (packet is None or port not in (packet.sport, packet.dport)):
            return None
        if key not in self._links:
            self._links[key] = ImpairedLink(impairment, self._kernel.rng)
        return self._links[key]

    def _sender(self, packet: Packet) -> int:
        """Who sent a packet, before any address was translated."""
        key = tuple_of(packet)
        found = key and self._kernel.root.netfilter.conntrack.lookup(key.inverse())
        if not found:
            return packet.src
        connection, is_request = found
        return connection.original.src if is_request else connection.reply.src


def _with_data(skb: Skb, data: bytes) -> Skb:
    other = Skb(skb.dst, skb.src, skb.ethertype, data)
    other.mark, other.hops, other.trace = skb.mark, skb.hops, skb.trace
    return other
