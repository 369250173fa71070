"""The constants that differ between IP versions."""

from __future__ import annotations

from typing import Final, NamedTuple

from podwire.emulator.net.stack.packet import ICMP, IcmpError
from podwire.emulator.net.wire import icmpv4, ipv4


class Family(NamedTuple):
    """The data of one IP version; behavior that differs is in the subclasses of ``IpPath``."""

    header_len: int
    """Without options or extension headers."""
    icmp_proto: int
    icmp_errors: dict[IcmpError, tuple[int, int]]
    """The ICMP type and code for each reason."""
    max_error_length: int
    """The size limit of a packet with an ICMP error, which determines how much it quotes."""
    min_path_mtu: int
    forwarding_sysctl: str


IPV4: Final = Family(
    header_len=ipv4.HEADER_LEN,
    icmp_proto=ICMP,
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
    forwarding_sysctl="net.ipv4.ip_forward",
)
