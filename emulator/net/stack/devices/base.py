"""The base class of network devices: index, name, address, flags, counters, taps."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, Final

from podwire.emulator.net.addr import format_mac
from podwire.emulator.net.stack.packet import Counter, Drop, DropReason
from podwire.emulator.net.stack.records import LinkInfo
from podwire.emulator.net.wire.ethernet import (
    ETHERTYPE_ARP,
    ETHERTYPE_IPV4,
    ETHERTYPE_IPV6,
    HEADER_LEN,
    IP_ETHERTYPES,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.faults import Impairment
    from podwire.emulator.net.stack.devices.bridge import Bridge
    from podwire.emulator.net.stack.devices.qdisc import TransmitQueue
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.skb import Skb
    from podwire.emulator.net.steps import Facts

    Tap = Callable[[bytes, bool], None]

ETH_MIN_MTU: Final = 68  # ETH_MIN_MTU of linux/if_ether.h
ETH_MAX_MTU: Final = 65535
# A frame that crosses more devices of one host than this is in a forwarding loop.
MAX_HOPS: Final = 256
_NO_FEATURES: Final[frozenset[str]] = frozenset()


class Device:
    """One network device.  ``taps`` get each frame and whether it is outbound."""

    kind: ClassVar[str] = ""
    # False: frames need no address resolved by ARP (IFF_NOARP).
    arp: ClassVar[bool] = True
    ethernet: ClassVar[bool] = True
    default_mtu: ClassVar[int] = 1500
    max_mtu: ClassVar[int] = ETH_MAX_MTU
    min_mtu: ClassVar[int] = ETH_MIN_MTU
    # What RX bytes count beyond the payload: hardware and veth see the Ethernet header, the devices
    # that take it off themselves (bridge, vxlan) do not.
    rx_header: ClassVar[int] = HEADER_LEN
    # A device that does not report its carrier has the operstate UNKNOWN while it is up; without a
    # carrier it is DOWN, or LOWERLAYERDOWN if it depends on another device.
    reports_carrier: ClassVar[bool] = False
    no_carrier_state: ClassVar[str] = "DOWN"
    qdisc: ClassVar[str] = "noqueue"

    def __init__(self, ns: NetNs, name: str, mac: bytes) -> None:
        self.ns = ns
        self.name = name
        self.index = 0
        self.mac = mac
        self.mtu = self.default_mtu
        self.up = False
        self.ever_up = False
        # True while the device is up, IPv6 is enabled on it, and its MTU is large enough.
        self.has_ipv6 = False
        self.txqlen = 1000
        self.master: Bridge | None = None
        self.hairpin = False
        # The flag that ip and ifconfig set, and the count of that flag and of promiscuous captures.
        self.promisc = False
        self.promiscuity = 0
        self.rx = Counter()
        self.tx = Counter()
        self.rx_dropped = 0
        self.tx_dropped = 0
        self.taps: tuple[Tap, ...] = ()
        # None unless tc has added a qdisc, or ethtool has switched off an offload.
        self.queue: TransmitQueue | None = None
        self.features_off: frozenset[str] = _NO_FEATURES
        # Called once, when the device is removed.
        self.on_removed: tuple[Callable[[], None], ...] = ()

    # -- state -----------------------------------------------------------------------------------

    @property
    def carrier(self) -> bool:
        """LOWER_UP: the link to the other end works."""
        return self.up

    def set_promisc(self, is_on: bool) -> None:
        """Set promiscuous mode, in which a bridge's taps also get the frames that it forwards."""
        self.promiscuity += is_on - self.promisc
        self.promisc = is_on
        self.ns.kernel.invalidate_flows()

    def on_change(self) -> None:
        """Up, down, MTU or master changed; devices that depend on others override it."""

    def address_added(self, ip: int) -> None:
        """The namespace has added or announced an address; a NIC reports it to its switch."""

    def broken_link(self, ip: int) -> Impairment | None:
        """Why a neighbour cannot be reached, if the device knows it."""
        return None

    def destroy(self) -> None:
        """Remove what the device has registered elsewhere."""

    def info(self) -> LinkInfo:
        """A record for dumps."""
        return LinkInfo(**self._fields())  # type: ignore[arg-type]

    def _fields(self) -> dict[str, object]:
        return {
            "index": self.index,
            "name": self.name,
            "kind": self.kind,
            "mac": self.mac,
            "mtu": self.mtu,
            "up": self.up,
            "running": self.up and self.carrier,
            "operstate": self._operstate(),
            "qdisc": self._qdisc_name(),
            "txqlen": self.txqlen,
            "master": self.master.name if self.master is not None else "",
            "hairpin": self.hairpin,
            "promisc": self.promisc,
            # A bridge puts its ports into promiscuous mode.
            "promiscuity": self.promiscuity + (self.master is not None),
            "noarp": not self.arp,
            "rx_packets": self.rx.packets,
            "rx_bytes": self.rx.bytes,
            "rx_dropped": self.rx_dropped,
            "tx_packets": self.tx.packets,
            "tx_bytes": self.tx.bytes,
            "tx_dropped": self.tx_dropped,
        }

    def _qdisc_name(self) -> str:
        if self.queue is not None and self.queue.qdisc is not None:
            return self.queue.qdisc.kind
        return self.qdisc if self.ever_up else "noop"

    def _operstate(self) -> str:
        if not self.up:
            return "DOWN"
        if not self.carrier:
            return self.no_carrier_state
        return "UP" if self.reports_carrier else "UNKNOWN"

    # -- frames ----------------------------------------------------------------------------------

    def transmit(self, skb: Skb, dequeued: bool = False) -> Drop | None:
        """Send a frame; a Drop explains why it did not leave (already counted)."""
        if not self.up:
            return self.count_tx_drop(skb, Drop(DropReason.DEVICE_DOWN, f"dev {self.name} is down"))
        if self.queue is not None and not dequeued:
            return self.queue.enqueue(skb)
        length = skb.length if self.ethernet else len(skb.data)
        self.tx.packets += 1
        self.tx.bytes += length
        flow = skb.flow
        if flow is not None:
            flow.counters.append(self.tx)
            flow.record_length(length)
            flow.limit_length(self.mtu, len(skb.data))
        if self.taps:
            self._tap(skb, True)
        if skb.trace is not None:
            self.trace(
                skb,
                "device",
                f"{self.name} transmits",
                {"event": "transmit", "mac": format_mac(skb.dst) if self.ethernet else ""},
            )
        drop = self._xmit(skb)
        if drop is not None:
            self.count_tx_drop(skb, drop)
        return drop

    def pass_unheard(self, skb: Skb) -> bool:
        """Only count an ARP frame that the peer would ignore; False if it must be transmitted."""
        return False

    def _xmit(self, skb: Skb) -> Drop | None:
        """Pass a frame to the other end; each kind of device implements it."""
        raise AssertionError(f"{self.kind} does not transmit")

    def receive(self, skb: Skb) -> None:
        """Take a frame that arrived."""
        if not self.up:
            self.rx_dropped += 1
            self.ns.count_drop(
                Drop(DropReason.DEVICE_DOWN, f"dev {self.name} is down"), skb, self.name
            )
            return
        length = len(skb.data) + self.rx_header
        self.rx.packets += 1
        self.rx.bytes += length
        flow = skb.flow
        if flow is not None:
            flow.counters.append(self.rx)
            flow.record_length(length)
        if self.taps:
            self._tap(skb, False)
        if skb.trace is not None:
            self.trace(skb, "device", f"{self.name} receives", {"event": "receive"})
        master = self.master
        if master is not None:
            master.receive_from_port(self, skb)
        else:
            self.deliver(skb)

    def deliver(self, skb: Skb) -> None:
        """Pass a frame up to the protocols if it is for us."""
        dst = skb.dst
        if dst != self.mac and not dst[0] & 1 and self.ethernet:
            self.ns.count_drop(
                Drop(DropReason.NOT_FOR_US, f"dev {self.name}: addressed to another MAC"),
                skb,
                self.name,
            )
            return
        if skb.ethertype == ETHERTYPE_IPV4:
            self.ns.ip.receive(self, skb)
        elif skb.ethertype == ETHERTYPE_ARP:
            self.ns.arp.receive(self, skb)
        elif skb.ethertype == ETHERTYPE_IPV6:
            self.ns.receive_ipv6(self, skb)
        else:
            detail = f"ethertype {skb.ethertype:#06x}"
            self.ns.count_drop(Drop(DropReason.UNKNOWN_PROTOCOL, detail), skb)

    def count_tx_drop(self, skb: Skb, drop: Drop) -> Drop:
        """Count a frame that this device did not send; returns the drop."""
        self.tx_dropped += 1
        self.ns.count_drop(drop, skb, self.name)
        return drop

    def _tap(self, skb: Skb, outbound: bool) -> None:
        frame = skb.frame() if self.ethernet else skb.data
        for tap in self.taps:
            tap(frame, outbound)

    def trace(self, skb: Skb, stage: str, detail: str, facts: Facts) -> None:
        """Record a step of a traced frame."""
        if skb.trace is not None and skb.ethertype in IP_ETHERTYPES:
            skb.trace.step(self.ns.name, stage, detail, skb.as_packet(self.name), facts)

    def __repr__(self) -> str:
        return f"<{self.kind} {self.name} in {self.ns.name}>"
