"""The matches and targets that exist, by name: one table each."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.netfilter.matches.fields import (
    CommentMatch,
    ConnmarkMatch,
    MarkMatch,
    PhysdevMatch,
)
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
    IcmpMatch,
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
from podwire.emulator.net.stack.packet import ICMP, TCP, UDP

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netfilter.extension import Match, Target

MATCHES: Final[dict[str, type[Match]]] = {
    match.name: match
    for match in (
        AddrtypeMatch,
        CommentMatch,
        ConnmarkMatch,
        ConntrackMatch,
        IcmpMatch,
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

# The other IPv4 extensions of iptables 1.8.
OTHER_MATCHES: Final = (
    *("ah", "bpf", "cgroup", "cluster", "connbytes", "connlabel"),
    *("connlimit", "cpu", "dccp", "devgroup", "dscp", "ecn"),
    *("esp", "hashlimit", "helper", "ipcomp", "iprange", "ipvs"),
    *("length", "mac", "nfacct", "osf", "pkttype", "policy"),
    *("quota", "rateest", "realm", "socket", "string", "time"),
    *("tos", "ttl", "u32"),
)
OTHER_TARGETS: Final = (
    *("AUDIT", "CLASSIFY", "CLUSTERIP", "CONNSECMARK", "DSCP", "ECN"),
    *("HMARK", "IDLETIMER", "LED", "NETMAP", "NFLOG", "NFQUEUE"),
    *("QUEUE", "RATEEST", "SECMARK", "SET", "SYNPROXY", "TCPOPTSTRIP"),
    *("TEE", "TOS", "TPROXY", "TTL", "ULOG"),
)

# Loaded by -p alone when one of their options follows.
PROTOCOL_MATCHES: Final[dict[int, type[Match]]] = {
    TCP: TcpMatch,
    UDP: UdpMatch,
    SCTP: SctpMatch,
    ICMP: IcmpMatch,
}

STANDARD_VERDICTS: Final = ("ACCEPT", "DROP", "RETURN")
