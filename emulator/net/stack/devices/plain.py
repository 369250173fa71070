"""The stateless devices: lo, dummy and veth."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from podwire.emulator.net.stack.devices.base import ETH_MAX_MTU, MAX_HOPS, Device
from podwire.emulator.net.stack.packet import Drop, DropReason

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.skb import Skb


class Loopback(Device):
    """lo: receives what it sends."""

    kind: ClassVar[str] = "lo"
    arp: ClassVar[bool] = False
    default_mtu: ClassVar[int] = 65536
    max_mtu: ClassVar[int] = 1 << 30
    min_mtu: ClassVar[int] = 0
    rx_header: ClassVar[int] = 0

    def _xmit(self, skb: Skb) -> Drop | None:
        # loopback_xmit has taken the Ethernet header off before it counts.
        self.tx.bytes -= skb.length - len(skb.data)
        if skb.flow is not None:
            skb.flow.lengths[-1] = len(skb.data)
        self.ns.kernel.backlog(self, skb)
        return None


class Dummy(Device):
    """dummy: discards what it sends."""

    kind: ClassVar[str] = "dummy"
    arp: ClassVar[bool] = False
    min_mtu: ClassVar[int] = 0

    def _xmit(self, skb: Skb) -> Drop | None:
        if skb.flow is not None:
            skb.flow.cacheable = False
        return None


class Veth(Device):
    """One end of a pair; the other end may be in another namespace."""

    kind: ClassVar[str] = "veth"
    reports_carrier: ClassVar[bool] = True
    no_carrier_state: ClassVar[str] = "LOWERLAYERDOWN"

    def __init__(self, ns: NetNs, name: str, mac: bytes) -> None:
        super().__init__(ns, name, mac)
        self.peer: Veth | None = None

    @property
    def carrier(self) -> bool:
        """Both ends are up."""
        return self.up and self.peer is not None and self.peer.up

    def number_namespaces(self) -> None:
        """Give each end's namespace a number in the other's, before anyone lists the devices."""
        if self.peer is not None and self.peer.ns is not self.ns:
            self.ns.netnsid(self.peer.ns)
            self.peer.ns.netnsid(self.ns)

    def on_change(self) -> None:
        """The other end gained or lost its carrier."""
        if self.peer is not None and self.peer.master is not None:
            self.peer.master.port_changed()

    def destroy(self) -> None:
        """Remove the other end too."""
        peer, self.peer = self.peer, None
        if peer is not None:
            peer.peer = None
            peer.ns.link_table.remove(peer)

    def _fields(self) -> dict[str, object]:
        fields = super()._fields()
        peer = self.peer
        if peer is not None:
            fields["link_index"] = peer.index
            if peer.ns is self.ns:
                fields["link_name"] = peer.name
                fields["link_down"] = not peer.up
            else:
                fields["link_netnsid"] = self.ns.netnsid(peer.ns)
        return fields

    def pass_unheard(self, skb: Skb) -> bool:
        """Count a message that the other end would ignore, as if it had been sent there.

        A new pod announces its address to all pods of the node, and nearly all ignore it.
        """
        peer = self.peer
        if peer is None or not peer.up or peer.master is not None or self.taps or peer.taps:
            return False
        if self.ns.kernel.pod_impairments is not None or not peer.ns.arp.ignores(peer, skb):
            return False
        length = skb.length
        self.tx.packets += 1
        self.tx.bytes += length
        peer.rx.packets += 1
        peer.rx.bytes += length
        return True

    def _unsent(self, skb: Skb, reason: DropReason, why: str) -> Drop:
        """Drop a frame that the other end cannot take; it does not count as transmitted."""
        self.tx.add(-1, -skb.length)
        return Drop(reason, f"the peer of {self.name} {why}")

    def _xmit(self, skb: Skb) -> Drop | None:
        peer = self.peer
        if peer is None or not peer.up:
            return self._unsent(skb, DropReason.DEVICE_DOWN, "is down")
        if len(skb.data) > peer.mtu and not skb.gso_size:
            peer.rx_dropped += 1
            drop = self._unsent(skb, DropReason.TOO_BIG, f"has mtu {peer.mtu}")
            return drop._replace(link_mtu=peer.mtu)
        if skb.flow is not None:
            skb.flow.limit_length(peer.mtu, len(skb.data))
        if skb.hops > MAX_HOPS:
            return Drop(DropReason.LOOP, f"{MAX_HOPS} veth crossings at {self.name}")
        skb.hops += 1
        # skb_scrub_packet: the connection is not passed on, the mark only within a namespace.
        skb.packet = None
        skb.prerouted = False
        kernel = self.ns.kernel
        if peer.ns is not self.ns:
            skb.mark = 0
            if kernel.pod_impairments is not None:
                return kernel.pod_impairments.carry(self, peer, skb)
        kernel.backlog(peer, skb)
        return None


assert Loopback.default_mtu > ETH_MAX_MTU  # lo alone takes a whole super-segment
