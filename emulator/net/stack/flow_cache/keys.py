"""Which packets the flow cache takes, and the header bytes that identify their flows.

IPv6 is tested only after a packet has failed the test for a plain IPv4 header.
"""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, IPIP, TCP, UDP
from podwire.emulator.net.wire import icmpv4, icmpv6, tcp

PLAIN_FLAGS: Final = (tcp.ACK, tcp.ACK | tcp.PSH)
# The outer header of IP in IP.
IPIP_OUTER: Final = 20


def flow_key(data: bytes, start: int, at: int, end: int) -> bytes:
    """Return the key of the packet ``data[at:end]`` behind the prefix ``data[start:at]``.

    It has the prefix, TOS, flags, TTL, protocol, addresses and ports; a ping has type, code and
    identifier in place of ports.  It is empty unless the packet is TCP (ACK, PSH), UDP or a ping,
    and has neither options nor extension headers, and is not a fragment.
    """
    if end < at + 28:
        return b""
    if data[at] != 0x45:
        return _ipv6_key(data, start, at, end)
    if data[at + 6] & 0x3F or data[at + 7]:
        return b""
    proto = data[at + 9]
    if proto == TCP:
        if end < at + 40 or data[at + 33] not in PLAIN_FLAGS:
            return b""
    elif proto != UDP:
        if proto != ICMP or data[at + 20] not in (icmpv4.ECHO_REQUEST, icmpv4.ECHO_REPLY):
            return b""
        tail = data[at + 12 : at + 22] + data[at + 24 : at + 26]
        return data[start : at + 2] + data[at + 6 : at + 10] + tail
    return data[start : at + 2] + data[at + 6 : at + 10] + data[at + 12 : at + 24]


def _ipv6_key(data: bytes, start: int, at: int, end: int) -> bytes:
    if end < at + 48 or not is_global_ipv6(data, at):
        return b""
    proto = data[at + 6]
    if proto == UDP or (proto == TCP and end >= at + 60 and data[at + 53] in PLAIN_FLAGS):
        return data[start : at + 4] + data[at + 6 : at + 44]
    if proto == ICMPV6 and data[at + 40] in (icmpv6.ECHO_REQUEST, icmpv6.ECHO_REPLY):
        return data[start : at + 4] + data[at + 6 : at + 42] + data[at + 44 : at + 46]
    return b""


def is_global_ipv6(data: bytes, at: int) -> bool:
    """True for IPv6 without link-local or multicast addresses, whose path depends on a device."""
    return data[at] >> 4 == 6 and data[at + 8] < 0xFE and data[at + 24] < 0xFE


def protocol_at(data: bytes, at: int) -> int:
    """Return the protocol number of the packet that starts at ``data[at]``."""
    return data[at + 6] if data[at] >> 4 == 6 else data[at + 9]


def addresses_at(data: bytes, at: int) -> bytes:
    """Return the source and destination of the packet that starts at ``data[at]``."""
    return data[at + 8 : at + 40] if data[at] >> 4 == 6 else data[at + 12 : at + 20]


def is_ipip(data: bytes, at: int) -> bool:
    """True for an unfragmented IP-in-IP packet without IP options."""
    return (
        len(data) >= at + 2 * IPIP_OUTER
        and data[at] == 0x45
        and data[at + 9] == IPIP
        and not (data[at + 6] & 0x3F or data[at + 7])
    )


def vxlan_port_at(data: bytes, at: int, length: int) -> int:
    """Return the destination port in outer headers of this length."""
    port_at = at + length - gso.VXLAN_PREFIX - 6
    return data[port_at] << 8 | data[port_at + 1]


def outer_key(data: bytes, at: int, length: int) -> bytes:
    """Return the bytes of the outer headers that are the same for every packet of a flow."""
    if length == IPIP_OUTER:
        return data[at : at + 2] + data[at + 6 : at + 10] + data[at + 12 : at + 20]
    if length == gso.VXLAN_OUTER:
        start = data[at : at + 2] + data[at + 6 : at + 10]
        return start + data[at + 12 : at + 24] + data[at + 26 : at + length]
    return data[at : at + 4] + data[at + 6 : at + 44] + data[at + 48 : at + length]
