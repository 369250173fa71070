"""Lists the IP packets in a real datagram between two nodes, and the tunnels around them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import format_ip, join_host_port
from podwire.emulator.net.wire import ip, ipip, marked_frame, sleeve, udp
from podwire.emulator.net.wire.dissection.dissector import (
    HEADERS,
    IPV6_IN_IP,
    looks_like_vxlan,
    ports_of,
)
from podwire.emulator.net.wire.dissection.layer import ICMP_VERSIONS, IP_VERSIONS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.wire.dissection.layer import Layer

_TUNNEL_NAMES: Final = {ipip.PROTO: "IP in IP", IPV6_IN_IP: "IPv6 in IP"}
ENCRYPTED_SLEEVE: Final = "UDP, Weave sleeve, encrypted"


class Header(NamedTuple):
    """An IP header and what follows it; a port of 0 is absent."""

    source: int
    destination: int
    protocol: int
    summary: str
    source_port: int = 0
    destination_port: int = 0
    # Distinguishes the runs of ping.
    echo_id: int = 0
    # The ports of the packet that an ICMP error is about.
    quoted_ports: tuple[int, ...] = ()
    # The whole IP packet.
    data: bytes = b""

    def __str__(self) -> str:
        source = _endpoint(self.source, self.source_port)
        return f"{source} > {_endpoint(self.destination, self.destination_port)} {self.summary}"


# The headers of one packet, from the innermost to the outermost.
Headers = tuple[Header, ...]


def _endpoint(address: int, port: int) -> str:
    return join_host_port(format_ip(address), port) if port else format_ip(address)


def packets_in(datagram: bytes) -> list[Headers]:
    """Return the packets of a datagram; none for ARP, neighbor discovery or invalid data.

    A real VXLAN datagram does not contain its emulated outer header, whose addresses are then 0.
    """
    layer = HEADERS.datagram(datagram)
    packet = layer.find(*IP_VERSIONS)
    outer = (Header(0, 0, udp.PROTO, _vxlan_name(layer)),) if layer.protocol == "VXLAN" else ()
    return [] if packet is None else list(_innermost(packet, outer))


def _innermost(packet: Layer, outer: Headers) -> Iterator[Headers]:
    is_discovery = packet.protocol == "IPv6" and marked_frame.ndp_target(packet.data)[0]
    (upper,) = packet.children
    if is_discovery or packet.fields["fragment_offset"]:
        return
    header = _header(packet)
    if name := _tunnel_name(header, upper, outer):
        for inner in packet.tunneled():
            yield from _innermost(inner, (header._replace(summary=name), *outer))
    elif not upper.error:
        yield (header._replace(data=packet.data), *outer)


def _header(packet: Layer) -> Header:
    number, (upper,) = packet.fields["protocol"], packet.children
    header = Header(
        ip.source(packet.data), ip.destination(packet.data), number, f"protocol {number}"
    )
    if upper.protocol in ICMP_VERSIONS:
        quoted = upper.child(*IP_VERSIONS)
        return header._replace(
            summary=f"{upper.protocol} {upper.summary}",
            echo_id=upper.fields.get("id", 0),
            quoted_ports=(ip.ports(quoted.data) or ()) if quoted else (),
        )
    if upper.protocol == "TCP":
        summary = f"TCP [{upper.fields['flags']}]"
    elif upper.protocol == "UDP":
        mesh = upper.child("sleeve")
        summary = ENCRYPTED_SLEEVE if mesh and mesh.fields["encrypted"] else "UDP"
    else:
        return header
    source, destination = ports_of(upper)
    return header._replace(summary=summary, source_port=source, destination_port=destination)


def _tunnel_name(header: Header, upper: Layer, outer: Headers) -> str:
    """Return "" for a packet that is shown itself, instead of the packets in it."""
    if (vxlan := upper.child("VXLAN")) and looks_like_vxlan(vxlan.data):
        return _vxlan_name(vxlan)
    if header.summary == "UDP" and ports_of(upper) == (sleeve.PORT, sleeve.PORT) and not outer:
        return "UDP, Weave sleeve"
    return _TUNNEL_NAMES.get(header.protocol, "")


def _vxlan_name(vxlan: Layer) -> str:
    return f"UDP, VXLAN, {vxlan.summary}"
