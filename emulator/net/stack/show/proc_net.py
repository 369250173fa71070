"""The files of /proc/net and /sys/class/net, in Linux's formats."""

from __future__ import annotations

import zlib
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import IP_MAX, V6, Prefix, format_ip, format_mac, mask_of, pack_ip
from podwire.emulator.net.stack.ip.fib import DEVICELESS, RouteType
from podwire.emulator.net.stack.netfilter.conntrack.command import render_proc_line
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.stack.show.route import all_routes, as_dumped
from podwire.emulator.net.stack.show.snmp import render_snmp, render_snmp6
from podwire.emulator.net.stack.sock.table import SocketInfo
from podwire.emulator.net.stack.sock.tcp import Endpoint, TcpConnection, TcpInfo
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.net.stack.sock.udp import UdpSocket

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.netns import NetNs

_TIMER_CODES: Final = {"on": 1, "keepalive": 2, "timewait": 3, "persist": 4}
_ADDRESS_HEADERS: Final = {
    4: "local_address rem_address  ",
    6: f"{'local_address':38}{'remote_address':37}",
}
_SOCKET_HEADER: Final = "  sl  {} st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode"
# IPV6_ADDR_* of net/ipv6.h.
IPV6_SCOPES: Final = {"global": 0x00, "host": 0x10, "link": 0x20, "site": 0x40}
# RTF_* of linux/route.h and linux/ipv6_route.h.
RTF_UP: Final = 0x1
RTF_GATEWAY: Final = 0x2
RTF_REJECT: Final = 0x200
RTF_NONEXTHOP: Final = 0x200000
_IPV6_ROUTE_FLAGS: Final = {
    RouteType.LOCAL: 0x80000000 | RTF_NONEXTHOP | RTF_UP,
    RouteType.ANYCAST: 0x100000 | RTF_NONEXTHOP | RTF_UP,
    **dict.fromkeys(DEVICELESS, RTF_NONEXTHOP | RTF_REJECT),
}


def all_sockets(ns: NetNs) -> list[SocketInfo]:
    """Return the kernel's VXLAN sockets and those of programs."""
    wildcards = {
        Endpoint(layer.family.any, port)
        for layer in ns.layers()
        for (port, _), device in layer.vteps.items()
        if device.up
    }
    tunnels = [
        SocketInfo("udp", TcpInfo(State.CLOSED, 0, 0, local, Endpoint(local.ip, 0), 0, 0.0, 0))
        for local in sorted(wildcards)
    ]
    return [*tunnels, *ns.sockets.sockets()]


def is_orphan(info: SocketInfo) -> bool:
    """Report whether a connection has outlived its program's descriptor."""
    socket = info.socket
    return isinstance(socket, TcpConnection) and (socket.orphan or socket.state is State.TIME_WAIT)


def inode_of(info: SocketInfo) -> int:
    """Return a stable number that identifies a socket; 0 if no program has it open."""
    if is_orphan(info):
        return 0
    return zlib.crc32(f"{info.proto} {info.tcp.local} {info.tcp.remote}".encode()) >> 8


def uid_of(info: SocketInfo) -> int:
    """Return the user that opened a socket."""
    owner = None if info.socket is None else info.socket.owner
    return 0 if owner is None else owner.uid


def timer_of(info: SocketInfo, now: float) -> tuple[str, float, int]:
    """Return the name of a socket's timer or ``off``, the seconds left, and the retries."""
    timer = info.socket.pending_timer() if isinstance(info.socket, TcpConnection) else None
    if timer is None:
        return "off", 0.0, 0
    return timer[0], max(0.0, timer[1] - now), timer[2]


def _hex(ip: int) -> str:
    """Format an address as little-endian words of 32 bits."""
    packed = pack_ip(ip)
    return "".join(packed[at : at + 4][::-1].hex() for at in range(0, len(packed), 4)).upper()


def _padded(lines: list[str], width: int) -> str:
    return "".join(f"{line.ljust(width)}\n" for line in lines)


def _dev(ns: NetNs) -> str:
    text = (
        "Inter-|   Receive                                                |  Transmit\n"
        " face |bytes    packets errs drop fifo frame compressed multicast"
        "|bytes    packets errs drop fifo colls carrier compressed\n"
    )
    for link in ns.links():
        text += (
            f"{link.name:>6}: {link.rx_bytes:7d} {link.rx_packets:7d}    0 {link.rx_dropped:4d}"
            f"    0     0          0         0 {link.tx_bytes:8d} {link.tx_packets:7d}    0 "
            f"{link.tx_dropped:4d}    0     0       0          0\n"
        )
    return text


def _route(ns: NetNs) -> str:
    lines = ["Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT"]
    for route in ns.routes():
        dev, gateway = route.dev, route.gateway
        if route.nexthops:
            dev, gateway = route.nexthops[0].dev, route.nexthops[0].gateway
        flags = RTF_UP if gateway is None else RTF_UP | RTF_GATEWAY
        gateway = gateway if gateway is not None and gateway <= IP_MAX else 0
        flags |= 0x4 if route.dst.length == 32 else 0
        flags |= RTF_REJECT if route.type in (RouteType.UNREACHABLE, RouteType.PROHIBIT) else 0
        lines.append(
            f"{dev or '*'}\t{_hex(route.dst.network)}\t{_hex(gateway)}\t{flags:04X}\t0\t0\t"
            f"{route.metric}\t{_hex(mask_of(route.dst.length))}\t0\t0\t0"
        )
    return _padded(lines, 127)


class Ipv6RouteRow(NamedTuple):
    """A line of /proc/net/ipv6_route; a multipath route has one for each next hop."""

    dst: Prefix
    gateway: int
    metric: int
    flags: int
    dev: str


def ipv6_route_rows(ns: NetNs) -> list[Ipv6RouteRow]:
    """The routes of all IPv6 tables; the kernel's entry for "no route" is the last."""
    rows = []
    for route in map(as_dumped, all_routes(ns, 6)):
        for dev, gateway in [(hop.dev, hop.gateway) for hop in route.nexthops] or [
            (route.dev, route.gateway)
        ]:
            flags = _IPV6_ROUTE_FLAGS.get(route.type, RTF_UP | RTF_GATEWAY * bool(gateway))
            rows.append(Ipv6RouteRow(route.dst, gateway or V6, route.metric, flags, dev))
    return [*rows, Ipv6RouteRow(Prefix(V6, 0), V6, -1, RTF_NONEXTHOP | RTF_REJECT, "lo")]


def _ipv6_route(ns: NetNs) -> str:
    return "".join(
        f"{pack_ip(dst.network).hex()} {dst.length:02x} {0:032x} 00 {pack_ip(gateway).hex()} "
        f"{metric & 0xFFFFFFFF:08x} 00000001 00000000 {flags:08x} {dev:>8}\n"
        for dst, gateway, metric, flags, dev in ipv6_route_rows(ns)
    )


def _if_inet6(ns: NetNs) -> str:
    return "".join(
        f"{pack_ip(addr.ip).hex()} {addr.index:02x} {addr.length:02x} "
        f"{IPV6_SCOPES[addr.scope]:02x} "
        f"{0x80 | 0x40 * addr.tentative | 0x08 * addr.dadfailed | 0x02 * addr.nodad:02x} "
        f"{addr.dev:>8}\n"
        for addr in ns.addrs(6)
    )


def _arp(ns: NetNs) -> str:
    text = "IP address       HW type     Flags       HW address            Mask     Device\n"
    for neigh in ns.neighs():
        if neigh.state in (NeighState.NOARP, NeighState.NONE):
            continue
        flags = 0x6 if neigh.state is NeighState.PERMANENT else 0x2
        if neigh.state in (NeighState.INCOMPLETE, NeighState.FAILED):
            flags = 0
        mac = format_mac(neigh.mac or bytes(6))
        text += f"{format_ip(neigh.ip):<16} 0x1         0x{flags:<10x}{mac}     *        "
        text += f"{neigh.dev}\n"
    return text


def _socket_columns(info: SocketInfo, now: float) -> str:
    tcp, local, remote = info.tcp, info.local, info.remote
    timer, left_s, retries = timer_of(info, now)
    send_queue = 0 if tcp.state is State.LISTEN else tcp.send_queue
    retransmits, probes = (retries, 0) if timer == "on" else (0, retries)
    return (
        f"{_hex(local.ip)}:{local.port:04X} {_hex(remote.ip)}:{remote.port:04X} "
        f"{tcp.state.value:02X} {send_queue:08X}:{tcp.receive_queue:08X} "
        f"{_TIMER_CODES.get(timer, 0):02X}:{int(left_s * 100):08X} {retransmits:08X} "
        f"{uid_of(info):5d} {probes:8d} {inode_of(info)}"
    )


def _tcp(ns: NetNs, version: int) -> str:
    now = ns.kernel.clock()
    infos = [info for info in all_sockets(ns) if info.proto == "tcp" and info.version == version]
    lines = [f"{slot:4d}: {_socket_columns(info, now)}" for slot, info in enumerate(infos)]
    header = _SOCKET_HEADER.format(_ADDRESS_HEADERS[version])
    return _padded([header, *lines], 149 if version == 4 else 0)


def _udp(ns: NetNs, version: int) -> str:
    header = _SOCKET_HEADER.format(_ADDRESS_HEADERS[version])
    lines = [f"{' ' * (version == 4)}{header} ref pointer drops"]
    for slot, info in enumerate(all_sockets(ns)):
        if isinstance(info.socket, UdpSocket) and info.version == version:
            # An open socket has two references; Linux hides its address (kptr_restrict).
            lines.append(f"{slot:5d}: {_socket_columns(info, 0.0)} 2 {0:016x} {info.socket.drops}")
    return _padded(lines, 127)


def socket_counts(ns: NetNs) -> dict[str, int]:
    """Count sockets: ``used``, ``orphan``, ``tw``, and others by protocol, such as ``tcp6``."""
    counts = dict.fromkeys(("used", "udp", "tcp", "udp6", "tcp6", "orphan", "tw"), 0)
    for info in all_sockets(ns):
        if info.tcp.state is State.TIME_WAIT:
            counts["tw"] += 1
        else:
            counts[info.proto + "6" * (info.version == 6)] += 1
            counts["orphan" if is_orphan(info) else "used"] += 1
    return counts


def _sockstat(ns: NetNs) -> str:
    counts = socket_counts(ns)
    return (
        f"sockets: used {counts['used']}\n"
        f"TCP: inuse {counts['tcp']} orphan {counts['orphan']} tw {counts['tw']}\n"
        f"UDP: inuse {counts['udp']}\n"
    )


def _sockstat6(ns: NetNs) -> str:
    counts = socket_counts(ns)
    return f"TCP6: inuse {counts['tcp6']}\nUDP6: inuse {counts['udp6']}\n"


def _conntrack(ns: NetNs) -> str:
    now = ns.kernel.clock()
    return "".join(f"{render_proc_line(each, now)}\n" for each in ns.netfilter.conntrack)


def _conntrack_statistics(ns: NetNs) -> str:
    """The counters of ``conntrack -S``; the others are obsolete, or of races and helpers."""
    table = ns.netfilter.conntrack
    stats = table.statistics
    first = (sum(1 for _ in table), 0, stats.found, 0, stats.invalid, 0, 0, 0, 0)
    drops = (stats.insert_failed, stats.drop, stats.early_drop, 0)
    groups = (first[:1], (*first[1:], *drops), (0, 0, 0, 0))
    return (
        "entries  clashres found new invalid ignore delete chainlength insert insert_failed drop "
        "early_drop icmp_error  expect_new expect_create expect_delete search_restart\n"
        + "  ".join(" ".join(f"{count:08x}" for count in group) for group in groups)
        + "\n"
    )


PROC_NET: Final[dict[str, Callable[[NetNs], str]]] = {
    "arp": _arp,
    "dev": _dev,
    "if_inet6": _if_inet6,
    "ipv6_route": _ipv6_route,
    "netstat": lambda ns: render_snmp(ns, extended=True),
    "nf_conntrack": _conntrack,
    "route": _route,
    "snmp": lambda ns: render_snmp(ns, extended=False),
    "snmp6": render_snmp6,
    "sockstat": _sockstat,
    "sockstat6": _sockstat6,
    "stat/nf_conntrack": _conntrack_statistics,
    "tcp": partial(_tcp, version=4),
    "tcp6": partial(_tcp, version=6),
    "udp": partial(_udp, version=4),
    "udp6": partial(_udp, version=6),
}


def device_attributes(ns: NetNs, name: str) -> dict[str, str | None]:
    """Return the files below /sys/class/net/NAME; reading one that is None fails with EINVAL."""
    link = ns.link(name)
    is_tunnel = link.kind == "ipip"
    values = {
        "addr_len": 4 if is_tunnel else 6,
        "address": (pack_ip(link.local) if is_tunnel else link.mac).hex(":"),
        "carrier": int(link.running) if link.up else None,
        "ifindex": link.index,
        "iflink": 0 if is_tunnel else link.link_index or link.index,
        "mtu": link.mtu,
        "operstate": link.operstate.lower(),
        "tx_queue_len": link.txqlen,
        "type": {"lo": 772, "ipip": 768}.get(link.kind, 1),
        "statistics/rx_bytes": link.rx_bytes,
        "statistics/rx_dropped": link.rx_dropped,
        "statistics/rx_packets": link.rx_packets,
        "statistics/tx_bytes": link.tx_bytes,
        "statistics/tx_dropped": link.tx_dropped,
        "statistics/tx_packets": link.tx_packets,
    }
    if link.kind == "bridge":
        for port in ns.links():
            if port.master == name:
                values[f"brif/{port.name}/hairpin_mode"] = int(port.hairpin)
    elif link.master:
        values["brport/hairpin_mode"] = int(link.hairpin)
    return {file: None if value is None else f"{value}\n" for file, value in values.items()}
