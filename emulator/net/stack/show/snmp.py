"""The SNMP counters of a namespace, as in /proc/net/snmp, snmp6 and netstat.

Only what the stack counts is listed.  Counters of every forwarded packet, such as InReceives and
ForwDatagrams, are missing because they would slow down the flow cache.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.sock.tcp_state import State

if TYPE_CHECKING:
    from podwire.emulator.net.stack.ip.layer import IpLayer
    from podwire.emulator.net.stack.netns import NetNs

_ICMP_TYPES: Final = {
    3: "DestUnreachs",
    11: "TimeExcds",
    5: "Redirects",
    8: "Echos",
    0: "EchoReps",
}
_GROUPS: Final = {
    "Ip": "Forwarding InHdrErrors InAddrErrors InDelivers ReasmTimeout FragOKs FragFails "
    "FragCreates",
    "Icmp": "InMsgs InErrors InCsumErrors InDestUnreachs InTimeExcds InRedirects InEchos "
    "InEchoReps OutMsgs OutDestUnreachs OutTimeExcds OutRedirects OutEchos OutEchoReps",
    "IcmpMsg": "",
    "Tcp": "ActiveOpens PassiveOpens AttemptFails EstabResets CurrEstab InSegs OutSegs "
    "RetransSegs InErrs OutRsts InCsumErrors",
    "Udp": "InDatagrams NoPorts InErrors OutDatagrams RcvbufErrors InCsumErrors",
    "TcpExt": "SyncookiesSent SyncookiesRecv ListenOverflows ListenDrops TCPTimeouts "
    "TCPLossProbes TCPAbortOnTimeout IPReversePathFilter TCPTimeWaitOverflow TCPReqQFullDoCookies "
    "TCPReqQFullDrop TCPSynRetrans",
}
_ICMP6_TYPES: Final = {
    1: "DestUnreachs",
    2: "PktTooBigs",
    3: "TimeExcds",
    4: "ParmProblems",
    128: "Echos",
    129: "EchoReplies",
    135: "NeighborSolicits",
    136: "NeighborAdvertisements",
}
# Both families share the counters of TCP.
_GROUPS6: Final = {
    "Ip6": "InHdrErrors InAddrErrors ReasmTimeout FragOKs FragFails FragCreates",
    "Icmp6": "InMsgs InErrors OutMsgs InCsumErrors "
    + " ".join(way + name for way in ("In", "Out") for name in _ICMP6_TYPES.values()),
    "Udp6": _GROUPS["Udp"],
}
# Values that are states and not counts of events.
GAUGES: Final = ("IpForwarding", "TcpCurrEstab")


def snmp_counters(ns: NetNs) -> dict[str, dict[str, int]]:
    """Return the counters by group, such as ``Tcp``, and name, in Linux's order."""
    counts = ns.sockets.counters()
    sent = {**ns.icmp.sent, 8: counts["IcmpMsgOutType8"]}
    by_type = _count_icmp(counts, "Icmp", _ICMP_TYPES, ns.icmp.received, sent)
    _derive_transport(ns, counts)
    _derive_ip(ns, counts)
    groups = _grouped(counts, _GROUPS)
    groups["IcmpMsg"] = dict(sorted(by_type.items()))
    for name in sorted(counts):
        if name.startswith("TcpExt") and counts[name]:
            groups["TcpExt"][name.removeprefix("TcpExt")] = counts[name]
    return groups


def snmp6_counters(ns: NetNs) -> dict[str, dict[str, int]]:
    """Return the counters of IPv6, in the form of ``snmp_counters``."""
    counts = ns.sockets.counters()
    by_type: dict[str, int] = {}
    if ns.v6 is not None:
        sent = {**ns.v6.icmp.sent, 128: counts["Icmp6OutEchos"]}
        by_type = _count_icmp(counts, "Icmp6", _ICMP6_TYPES, ns.v6.icmp.received, sent)
        _derive_udp(ns.v6, counts, "Udp6")
    groups = _grouped(counts, _GROUPS6)
    groups["Icmp6"] |= by_type
    return groups


def _grouped(counts: dict[str, int], groups: dict[str, str]) -> dict[str, dict[str, int]]:
    return {
        group: {name: counts[group + name] for name in names.split()}
        for group, names in groups.items()
    }


def _count_icmp(
    counts: dict[str, int],
    group: str,
    names: dict[int, str],
    received: dict[int, int],
    sent: dict[int, int],
) -> dict[str, int]:
    """Derive the counters of an ICMP version; return those of each type that occurred."""
    counts[f"{group}InErrors"] += counts[f"{group}InCsumErrors"]
    counts[f"{group}InMsgs"] = counts[f"{group}InErrors"]
    occurred = {}
    for direction, by_type in (("In", received), ("Out", sent)):
        for kind, count in sorted(by_type.items()):
            counts[f"{group}{direction}Msgs"] += count
            if count:
                occurred[f"{direction}Type{kind}"] = count
            if kind in names:
                counts[f"{group}{direction}{names[kind]}"] = count
    return occurred


def _derive_udp(layer: IpLayer, counts: dict[str, int], group: str) -> None:
    counts[f"{group}InErrors"] += counts[f"{group}InCsumErrors"] + counts[f"{group}RcvbufErrors"]
    counts[f"{group}InDatagrams"] += sum(vtep.rx.packets for vtep in layer.vteps.values())


def _derive_transport(ns: NetNs, counts: dict[str, int]) -> None:
    counts["TcpInErrs"] = counts["TcpInCsumErrors"]
    counts["TcpCurrEstab"] = sum(
        info.proto == "tcp" and info.tcp.state in (State.ESTABLISHED, State.CLOSE_WAIT)
        for info in ns.sockets.sockets()
    )
    counts["TcpExtListenDrops"] = counts["TcpExtListenOverflows"] + counts["TcpExtTCPReqQFullDrop"]
    _derive_udp(ns.v4, counts, "Udp")


def _derive_ip(ns: NetNs, counts: dict[str, int]) -> None:
    counts["IpForwarding"] = 1 if ns.sysctl.get("net.ipv4.ip_forward") else 2
    delivered = ("IcmpInMsgs", "TcpInSegs", "UdpInDatagrams", "UdpNoPorts", "UdpInErrors")
    counts["IpInDelivers"] = sum(counts[name] for name in delivered)
    counts["IpInDelivers"] += sum(tunnel.rx.packets for tunnel in ns.tunnels)


def render_snmp(ns: NetNs, *, extended: bool) -> str:
    """/proc/net/snmp, or /proc/net/netstat if ``extended``."""
    return "".join(
        f"{group}: {' '.join(counts)}\n{group}: {' '.join(map(str, counts.values()))}\n"
        for group, counts in snmp_counters(ns).items()
        if counts and group.endswith("Ext") == extended
    )


def render_snmp6(ns: NetNs) -> str:
    """/proc/net/snmp6."""
    return "".join(
        f"{group + name:<32}\t{count}\n"
        for group, counts in snmp6_counters(ns).items()
        for name, count in counts.items()
    )
