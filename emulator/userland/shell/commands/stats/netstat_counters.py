"""The output of ``netstat -s`` and ``netstat -i``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.show.snmp import snmp6_counters, snmp_counters

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.stack.netns import NetNs

# Lines that are printed even for 0.
_ALWAYS: Final = {
    "IpInDelivers": "{} incoming packets delivered",
    "IcmpInMsgs": "{} ICMP messages received",
    "IcmpInErrors": "{} input ICMP message failed",
    "IcmpOutMsgs": "{} ICMP messages sent",
    "TcpActiveOpens": "{} active connection openings",
    "TcpPassiveOpens": "{} passive connection openings",
    "TcpAttemptFails": "{} failed connection attempts",
    "TcpEstabResets": "{} connection resets received",
    "TcpCurrEstab": "{} connections established",
    "TcpInSegs": "{} segments received",
    "TcpOutSegs": "{} segments sent out",
    "TcpRetransSegs": "{} segments retransmitted",
    "TcpInErrs": "{} bad segments received",
    "TcpOutRsts": "{} resets sent",
    "UdpInDatagrams": "{} packets received",
    "UdpNoPorts": "{} packets to unknown port received",
    "UdpInErrors": "{} packet receive errors",
    "UdpOutDatagrams": "{} packets sent",
    "UdpRcvbufErrors": "{} receive buffer errors",
}
_UNLESS_ZERO: Final = {
    "IpInHdrErrors": "{} with invalid headers",
    "IpInAddrErrors": "{} with invalid addresses",
    "IpReasmTimeout": "{} fragments dropped after timeout",
    "IpFragOKs": "{} outgoing packets fragmented ok",
    "IpFragFails": "{} outgoing packets failed fragmentation",
    "IpFragCreates": "{} fragments created",
    "TcpExtListenOverflows": "{} times the listen queue of a socket overflowed",
    "TcpExtListenDrops": "{} SYNs to LISTEN sockets dropped",
    "TcpExtTCPAbortOnTimeout": "{} connections aborted due to timeout",
    "IcmpInDestUnreachs": "    destination unreachable: {}",
    "IcmpInTimeExcds": "    timeout in transit: {}",
    "IcmpInRedirects": "    redirects: {}",
    "IcmpInEchos": "    echo requests: {}",
    "IcmpInEchoReps": "    echo replies: {}",
    "IcmpOutDestUnreachs": "    destination unreachable: {}",
    "IcmpOutTimeExcds": "    time exceeded: {}",
    "IcmpOutRedirects": "    redirect: {}",
    "IcmpOutEchos": "    echo requests: {}",
    "IcmpOutEchoReps": "    echo replies: {}",
    "IcmpInPktTooBigs": "    packets too big: {}",
    "IcmpInEchoReplies": "    echo replies: {}",
    "IcmpInNeighborSolicits": "    neighbour solicits: {}",
    "IcmpInNeighborAdvertisements": "    neighbour advertisement: {}",
    "IcmpOutPktTooBigs": "    packets too big: {}",
    "IcmpOutEchoReplies": "    echo replies: {}",
    "IcmpOutNeighborSolicits": "    neighbor solicits: {}",
    "IcmpOutNeighborAdvertisements": "    neighbor advertisements: {}",
}
_HEADINGS: Final = {
    "IcmpInDestUnreachs": "ICMP input histogram:",
    "IcmpOutDestUnreachs": "ICMP output histogram:",
}


def statistics(ns: NetNs, protocols: set[str], versions: list[int]) -> Iterator[str]:
    """Yield the lines of ``netstat -s`` for ``tcp``, ``udp``, or everything if none is named."""
    groups = snmp_counters(ns)
    if versions == [6]:
        groups = snmp6_counters(ns) | {"Tcp": groups["Tcp"]}
    elif 6 in versions:
        groups |= snmp6_counters(ns)
    for group, counts in groups.items():
        if not counts or (protocols and group != "IcmpMsg" and group[:3].lower() not in protocols):
            continue
        yield f"{group}:"
        for name, count in counts.items():
            key = group.removesuffix("6") + name
            if key in _HEADINGS:
                yield f"    {_HEADINGS[key]}"
            if count or key in _ALWAYS:
                is_nested = group == "IcmpMsg" and not protocols
                plain = f"    {name}: {{}}" if is_nested else f"{name}: {{}}"
                if group.endswith("6"):
                    plain = f"{'    ' * (group == 'Icmp6')}{group}{name}: {{}}"
                yield f"    {_ALWAYS.get(key) or _UNLESS_ZERO.get(key, plain)}".format(count)


def interfaces(ns: NetNs, *, include_down: bool) -> Iterator[str]:
    """Yield the lines of ``netstat -i``."""
    yield "Kernel Interface table"
    yield ("Iface             MTU    RX-OK RX-ERR RX-DRP RX-OVR    TX-OK TX-ERR TX-DRP TX-OVR Flg")
    for link in sorted(ns.links(), key=lambda link: link.name):
        if link.up or include_down:
            flags = {"lo": "L", "ipip": "", "dummy": "B"}.get(link.kind, "BM")
            flags += "O" * (link.noarp and link.kind != "lo") + "R" * link.running + "U" * link.up
            yield (
                f"{link.name:<15} {link.mtu:5d} {link.rx_packets:8d}      0 {link.rx_dropped:6d} "
                f"0      {link.tx_packets:8d}      0 {link.tx_dropped:6d}      0 {flags}"
            )
