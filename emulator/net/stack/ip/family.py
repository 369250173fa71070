"""The constants that differ between IP versions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import IP_MAX, LOOPBACK6, V6
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, IcmpError
from podwire.emulator.net.wire import icmpv4, icmpv6, ipv4, ipv6
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4, ETHERTYPE_IPV6

if TYPE_CHECKING:
    from collections.abc import Callable


class Family(NamedTuple):
    """The data of one IP version; behavior that differs is in the subclasses of ``IpPath``."""

    version: int
    width: int
    ethertype: int
    any: int
    """The unspecified address."""
    loopback: int
    header_len: int
    """Without options or extension headers."""
    max_length: int
    icmp_proto: int
    echo_request: int
    echo_reply: int
    error_types: frozenset[int]
    query_reply: dict[int, int]
    next_hop_mtu: Callable[[bytes, int], int | None]
    icmp_errors: dict[IcmpError, tuple[int, int]]
    """The ICMP type and code for each reason."""
    max_error_length: int
    """The size limit of a packet with an ICMP error, which determines how much it quotes."""
    min_path_mtu: int
    default_metric: int
    reassembly_timeout_s: float
    sysctl_prefix: str
    forwarding_sysctl: str


IPV4: Final = Family(
    version=4,
    width=32,
    ethertype=ETHERTYPE_IPV4,
    any=0,
    loopback=0x7F000001,
    header_len=ipv4.HEADER_LEN,
    max_length=ipv4.MAX_LENGTH,
    icmp_proto=ICMP,
    echo_request=icmpv4.ECHO_REQUEST,
    echo_reply=icmpv4.ECHO_REPLY,
    error_types=icmpv4.ERROR_TYPES,
    query_reply=icmpv4.QUERY_REPLY,
    next_hop_mtu=icmpv4.next_hop_mtu,
    icmp_errors={
        IcmpError.NO_ROUTE: (icmpv4.UNREACHABLE, icmpv4.NET),
        IcmpError.HOST_UNREACHABLE: (icmpv4.UNREACHABLE, icmpv4.HOST),
        IcmpError.PROTOCOL_UNREACHABLE: (icmpv4.UNREACHABLE, icmpv4.PROTOCOL),
        IcmpError.PORT_UNREACHABLE: (icmpv4.UNREACHABLE, icmpv4.PORT),
        IcmpError.TOO_BIG: (icmpv4.UNREACHABLE, icmpv4.FRAG_NEEDED),
        IcmpError.NET_PROHIBITED: (icmpv4.UNREACHABLE, icmpv4.NET_PROHIBITED),
        IcmpError.HOST_PROHIBITED: (icmpv4.UNREACHABLE, icmpv4.HOST_PROHIBITED),
        IcmpError.ADMIN_PROHIBITED: (icmpv4.UNREACHABLE, icmpv4.ADMIN_PROHIBITED),
        IcmpError.TTL_EXCEEDED: (icmpv4.TIME_EXCEEDED, icmpv4.TTL),
        IcmpError.REASSEMBLY_TIMEOUT: (icmpv4.TIME_EXCEEDED, icmpv4.REASSEMBLY),
    },
    max_error_length=576,  # RFC 1812 section 4.3.2.3
    min_path_mtu=552,  # net.ipv4.route.min_pmtu
    default_metric=0,
    reassembly_timeout_s=30.0,  # net.ipv4.ipfrag_time
    sysctl_prefix="net.ipv4",
    forwarding_sysctl="net.ipv4.ip_forward",
)

IPV6: Final = Family(
    version=6,
    width=128,
    ethertype=ETHERTYPE_IPV6,
    any=V6,
    loopback=LOOPBACK6,
    header_len=ipv6.HEADER_LEN,
    max_length=ipv6.MAX_LENGTH,
    icmp_proto=ICMPV6,
    echo_request=icmpv6.ECHO_REQUEST,
    echo_reply=icmpv6.ECHO_REPLY,
    error_types=icmpv6.ERROR_TYPES,
    query_reply=icmpv6.QUERY_REPLY,
    next_hop_mtu=icmpv6.next_hop_mtu,
    icmp_errors={
        IcmpError.NO_ROUTE: (icmpv6.UNREACHABLE, icmpv6.NO_ROUTE),
        IcmpError.HOST_UNREACHABLE: (icmpv6.UNREACHABLE, icmpv6.ADDRESS),
        IcmpError.PROTOCOL_UNREACHABLE: (icmpv6.PARAMETER_PROBLEM, icmpv6.UNKNOWN_NEXT_HEADER),
        IcmpError.PORT_UNREACHABLE: (icmpv6.UNREACHABLE, icmpv6.PORT),
        IcmpError.TOO_BIG: (icmpv6.PACKET_TOO_BIG, 0),
        IcmpError.ADMIN_PROHIBITED: (icmpv6.UNREACHABLE, icmpv6.ADMIN_PROHIBITED),
        IcmpError.BEYOND_SCOPE: (icmpv6.UNREACHABLE, icmpv6.BEYOND_SCOPE),
        IcmpError.POLICY_FAILED: (icmpv6.UNREACHABLE, icmpv6.POLICY_FAILED),
        IcmpError.REJECT_ROUTE: (icmpv6.UNREACHABLE, icmpv6.REJECT_ROUTE),
        IcmpError.TTL_EXCEEDED: (icmpv6.TIME_EXCEEDED, icmpv6.HOP_LIMIT),
        IcmpError.REASSEMBLY_TIMEOUT: (icmpv6.TIME_EXCEEDED, icmpv6.REASSEMBLY),
    },
    max_error_length=ipv6.MIN_MTU,  # RFC 4443 section 2.4
    min_path_mtu=ipv6.MIN_MTU,
    default_metric=1024,
    reassembly_timeout_s=60.0,  # net.ipv6.ip6frag_time
    sysctl_prefix="net.ipv6",
    forwarding_sysctl="net.ipv6.conf.all.forwarding",
)

FAMILIES: Final = {4: IPV4, 6: IPV6}


def family_of(ip: int) -> Family:
    """Return the family of an address."""
    return IPV6 if ip > IP_MAX else IPV4
