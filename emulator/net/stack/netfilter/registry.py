"""The matches and targets that exist in each IP version, by name."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.stack.netfilter.matches.fields import (
    CommentMatch,
    ConnmarkMatch,
    MarkMatch,
    PhysdevMatch,
)
from podwire.emulator.net.stack.netfilter.matches.icmp import IcmpMatch
from podwire.emulator.net.stack.netfilter.matches.owner import OwnerMatch
from podwire.emulator.net.stack.netfilter.matches.rate import (
    LimitMatch,
    RecentMatch,
    StatisticMatch,
)
from podwire.emulator.net.stack.netfilter.matches.routes import (
    AddrtypeMatch,
    RpfilterMatch,
    SetMatch,
)
from podwire.emulator.net.stack.netfilter.matches.sctp import SCTP, SctpMatch
from podwire.emulator.net.stack.netfilter.matches.state import ConntrackMatch, StateMatch
from podwire.emulator.net.stack.netfilter.matches.tcpmss import TcpmssMatch
from podwire.emulator.net.stack.netfilter.matches.transport import (
    MultiportMatch,
    TcpMatch,
    UdpMatch,
)
from podwire.emulator.net.stack.netfilter.targets.checksum import ChecksumTarget
from podwire.emulator.net.stack.netfilter.targets.nat import (
    DnatTarget,
    MasqueradeTarget,
    RedirectTarget,
    SnatTarget,
)
from podwire.emulator.net.stack.netfilter.targets.plain import (
    ConnmarkTarget,
    CtTarget,
    LogTarget,
    MarkTarget,
    NotrackTarget,
    RejectTarget,
    TraceTarget,
)
from podwire.emulator.net.stack.netfilter.targets.tcpmss import TcpmssTarget
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, TCP, UDP

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netfilter.extension import Match, Target

_MATCHES: Final[dict[str, type[Match]]] = {
    match.name: match
    for match in (
        AddrtypeMatch,
        CommentMatch,
        ConnmarkMatch,
        ConntrackMatch,
        LimitMatch,
        MarkMatch,
        MultiportMatch,
        OwnerMatch,
        PhysdevMatch,
        RecentMatch,
        RpfilterMatch,
        SctpMatch,
        SetMatch,
        StateMatch,
        StatisticMatch,
        TcpMatch,
        TcpmssMatch,
        UdpMatch,
    )
}

TARGETS: Final[dict[str, type[Target]]] = {
    target.name: target
    for target in (
        ChecksumTarget,
        ConnmarkTarget,
        CtTarget,
        DnatTarget,
        LogTarget,
        MarkTarget,
        MasqueradeTarget,
        NotrackTarget,
        RedirectTarget,
        RejectTarget,
        SnatTarget,
        TcpmssTarget,
        TraceTarget,
    )
}

# The other extensions of iptables 1.8 that both IP versions have.
_OTHER_MATCHES: Final = (
    *("ah", "bpf", "cgroup", "cluster", "connbytes", "connlabel"),
    *("connlimit", "cpu", "dccp", "devgroup", "dscp", "ecn"),
    *("esp", "hashlimit", "helper", "ipcomp", "iprange", "ipvs"),
    *("length", "mac", "nfacct", "osf", "pkttype", "policy"),
    *("quota", "rateest", "socket", "string", "time", "tos", "u32"),
)
_OTHER_TARGETS: Final = (
    *("AUDIT", "CLASSIFY", "CONNSECMARK", "DSCP", "HMARK", "IDLETIMER"),
    *("LED", "NETMAP", "NFLOG", "NFQUEUE", "QUEUE", "RATEEST", "SECMARK"),
    *("SET", "SYNPROXY", "TCPOPTSTRIP", "TEE", "TOS", "TPROXY"),
)
_PROTOCOL_MATCHES: Final[dict[int, type[Match]]] = {TCP: TcpMatch, UDP: UdpMatch, SCTP: SctpMatch}

STANDARD_VERDICTS: Final = ("ACCEPT", "DROP", "RETURN")


class Extensions(NamedTuple):
    """The extensions of one IP version; the ``other`` ones are not emulated."""

    matches: dict[str, type[Match]]
    # Loaded by -p alone when one of their options follows.
    protocol_matches: dict[int, type[Match]]
    other_matches: tuple[str, ...]
    other_targets: tuple[str, ...]


@functools.cache
def extensions_of(version: int) -> Extensions:
    """Return the extensions of iptables (4) or ip6tables (6)."""
    if version == 4:
        return Extensions(
            {**_MATCHES, "icmp": IcmpMatch},
            {**_PROTOCOL_MATCHES, ICMP: IcmpMatch},
            (*_OTHER_MATCHES, "realm", "ttl"),
            (*_OTHER_TARGETS, "CLUSTERIP", "ECN", "TTL", "ULOG"),
        )
    from podwire.emulator.net.stack.netfilter.matches.ipv6 import HopLimitMatch, Icmp6Match

    return Extensions(
        {**_MATCHES, "hl": HopLimitMatch, "icmp6": Icmp6Match, "icmpv6": Icmp6Match},
        {**_PROTOCOL_MATCHES, ICMPV6: Icmp6Match},
        (*_OTHER_MATCHES, "dst", "eui64", "frag", "hbh", "ipv6header", "mh", "rt", "srh"),
        (*_OTHER_TARGETS, "DNPT", "HL", "SNPT"),
    )
