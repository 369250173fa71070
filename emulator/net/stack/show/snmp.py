"""The SNMP counters of a namespace, as in /proc/net/snmp and /proc/net/netstat.

Only what the stack counts is listed.  Counters of every forwarded packet, such as InReceives and
ForwDatagrams, are missing because they would slow down the flow cache.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.sock.tcp_state import State

if TYPE_CHECKING:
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
# Values that are states and not counts of events.
GAUGES: Final = ("IpForwarding", "TcpCurrEstab")


def snmp_counters(ns: NetNs) -> dict[str, dict[str, int]]:
    """Return the counters by group, such as ``Tcp``, and name, in Linux's order."""
    counts = ns.sockets.counters()
    _derive_icmp(ns, counts)
    _derive_transport(ns, counts)
    _derive_ip(ns, counts)
    groups = {
        group: {name: counts[group + name] for name in names.split()}
        for group, names in _GROUPS.items()
    }
    for group in ("IcmpMsg", "TcpExt"):
        for name in sorted(counts):
            if name.startswith(group) and counts[name]:
                groups[group][name.removeprefix(group)] = counts[name]
    return groups


def _derive_icmp(ns: NetNs, counts: dict[str, int]) -> None:
    counts["IcmpInErrors"] += counts["IcmpInCsumErrors"]
    counts["IcmpInMsgs"] = counts["IcmpInErrors"]
    sent = {**ns.icmp.sent, 8: counts["IcmpMsgOutType8"]}
    for direction, by_type in (("In", ns.icmp.received), ("Out", sent)):
        for kind, count in by_type.items():
            counts[f"Icmp{direction}Msgs"] += count
            counts[f"IcmpMsg{direction}Type{kind}"] = count
            if kind in _ICMP_TYPES:
                counts[f"Icmp{direction}{_ICMP_TYPES[kind]}"] = count


def _derive_transport(ns: NetNs, counts: dict[str, int]) -> None:
    counts["TcpInErrs"] = counts["TcpInCsumErrors"]
    counts["TcpCurrEstab"] = sum(
        info.proto == "tcp" and info.tcp.state in (State.ESTABLISHED, State.CLOSE_WAIT)
        for info in ns.sockets.sockets()
    )
    counts["TcpExtListenDrops"] = counts["TcpExtListenOverflows"] + counts["TcpExtTCPReqQFullDrop"]
    counts["UdpInErrors"] += counts["UdpInCsumErrors"] + counts["UdpRcvbufErrors"]
    counts["UdpInDatagrams"] += sum(vtep.rx.packets for vtep in ns.vteps.values())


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
