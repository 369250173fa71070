"""Finds the packets that wait because an ARP or neighbor discovery message was dropped (pure).

A request is repeated only after a second, so even a short fault delays all that waits for it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.wire import arp, ipv6
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, ETHERTYPE_IPV6
from podwire.emulator.net.wire.marked_frame import ndp_target
from podwire.testing.messages.streams import remember

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.ip.neigh import Neighbour
    from podwire.emulator.net.stack.packet import Drop, Packet
    from podwire.emulator.net.stack.skb import Skb

# Only the latest so many resolutions are tracked; drops for older ones are not attributed.
MAX_RESOLUTIONS: Final = 4096


@dataclass
class _Resolution:
    neighbor: Neighbour
    # The fault that has last dropped one of its messages.
    fault: str = ""


class Resolutions:
    """The latest address resolutions of all namespaces; see ``ResolutionObserver``."""

    def __init__(self, on_delay: Callable[[Neighbour, Packet, str], None]) -> None:
        """``on_delay`` receives each packet that waits because of a fault, and that fault."""
        self._on_delay = on_delay
        # By the MAC address of the device that asks, and the IP address that it asks for.
        self._latest: dict[tuple[bytes, int], _Resolution] = {}

    def waiting(self, neighbor: Neighbour, packet: Packet) -> None:
        """Notice a packet that begins a resolution, or joins one."""
        key = (neighbor.dev.mac, neighbor.ip)
        resolution = self._latest.pop(key, None)
        if resolution is None or neighbor.state is not NeighState.INCOMPLETE:
            resolution = _Resolution(neighbor)
        remember(self._latest, key, resolution, MAX_RESOLUTIONS)
        if (between_nodes := neighbor.dev.broken_link(neighbor.ip)) is not None:
            resolution.fault = between_nodes.reason
        if resolution.fault:
            self._on_delay(neighbor, packet, resolution.fault)

    def dropped(self, frame: Skb, receiver: Device, drop: Drop) -> None:
        """Notice a frame that a pod's fault has dropped."""
        target, is_request = _question_of(frame)
        resolution = self._latest.get((frame.src if is_request else frame.dst, target))
        is_for_pod = receiver.ns is not receiver.ns.kernel.root
        # A bridge floods a request to all pods, but only the one that it asks for matters.
        if resolution is None or (is_request and is_for_pod and not receiver.ns.is_local(target)):
            return
        resolution.fault = drop.detail
        for packet in resolution.neighbor.queue or ():
            self._on_delay(resolution.neighbor, packet, resolution.fault)


def _question_of(frame: Skb) -> tuple[int, bool]:
    """Return the address that a frame resolves, or 0, and whether the frame is the request."""
    if frame.ethertype == ETHERTYPE_IPV6 and ipv6.has_header(frame.data):
        return ndp_target(frame.data)
    if frame.ethertype != ETHERTYPE_ARP:
        return 0, False
    try:
        message = arp.Arp.parse(frame.data)
    except WireError:
        return 0, False
    is_request = message.op == arp.REQUEST
    return message.target_ip if is_request else message.sender_ip, is_request
