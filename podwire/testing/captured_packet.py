"""A packet that a test has captured, with its decoded headers and messages."""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.net.wire.dissection.dissector import HEADERS, Dissector
from podwire.emulator.net.wire.dissection.lines import describe

if TYPE_CHECKING:
    from podwire.emulator.net.wire.dissection.layer import Layer
    from podwire.emulator.net.wire.messages import ProtocolMessage

_PROTOCOLS: Final = {
    1: "ICMP",
    4: "IPIP",
    6: "TCP",
    17: "UDP",
    41: "IPv6",
    58: "ICMPv6",
    132: "SCTP",
}
_SHOWN: Final = ("src", "dst", "protocol", "src_port", "dst_port", "vni", "inner", "messages")


class _Record(NamedTuple):
    at: float
    data: bytes
    outbound: bool


class CapturedPacket(_Record):
    """One packet of ``Cluster.capture``; ``str()`` formats it like tcpdump.

    ``at`` is the capture time in Unix seconds, and ``data`` the IP packet without the Ethernet
    header.  ``outbound`` is True if the interface sent the packet, and False if it received it.
    Addresses and ports are those of the outermost headers.  What the packet lacks is None.
    """

    # Not a field, because users unpack the tuple.
    _dissector = HEADERS

    @property
    def src(self) -> str | None:
        """The source address."""
        return self._layer.fields.get("src")

    @property
    def dst(self) -> str | None:
        """The destination address."""
        return self._layer.fields.get("dst")

    @property
    def protocol(self) -> str | None:
        """``TCP``, ``UDP``, ``SCTP``, ``ICMP``, ``ICMPv6``, ``IPIP``, ``IPv6``, or a number."""
        number = self._layer.fields.get("protocol")
        return None if number is None else _PROTOCOLS.get(number, str(number))

    @property
    def src_port(self) -> int | None:
        """The source port of TCP or UDP."""
        transport = self._layer.child("TCP", "UDP")
        return transport.fields["src_port"] if transport else None

    @property
    def dst_port(self) -> int | None:
        """The destination port of TCP or UDP."""
        transport = self._layer.child("TCP", "UDP")
        return transport.fields["dst_port"] if transport else None

    @property
    def vni(self) -> int | None:
        """The network identifier of a VXLAN packet."""
        datagram = self._layer.child("UDP")
        tunnel = datagram.child("VXLAN") if datagram else None
        return tunnel.fields["vni"] if tunnel else None

    @property
    def inner(self) -> CapturedPacket | None:
        """The IP packet in VXLAN or IP in IP, or the first in a datagram of Weave's sleeve."""
        layer = next(self._layer.tunneled(), None)
        return captured(self.at, layer.data, self.outbound, self._dissector) if layer else None

    @property
    def messages(self) -> tuple[ProtocolMessage, ...]:
        """The messages of the cluster's control protocols, including those of ``inner``."""
        return self._messages

    @cached_property
    def _layer(self) -> Layer:
        return HEADERS.packet(self.data)

    @cached_property
    def _messages(self) -> tuple[ProtocolMessage, ...]:
        return self._dissector.packet(self.data).messages

    def __getstate__(self) -> dict[str, Any]:
        """Give a copy the messages instead of the parsers, which may not be picklable."""
        return {"_messages": self._messages}

    def __repr__(self) -> str:
        """Show what a test compares, or the bytes if they are no IP packet."""
        names = ("data",) if self.src is None else _SHOWN
        values = {name: getattr(self, name) for name in names}
        shown = (f"{name}={value!r}" for name, value in values.items() if value not in (None, ()))
        return f"CapturedPacket({', '.join(shown)})"

    def __str__(self) -> str:
        return describe(self._layer)


def captured(at: float, data: bytes, outbound: bool, dissector: Dissector) -> CapturedPacket:
    """Return a packet that ``dissector`` decodes when a test first asks for its messages."""
    packet = CapturedPacket(at, data, outbound)
    packet._dissector = dissector
    return packet
