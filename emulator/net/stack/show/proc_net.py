"""The files of /proc/net and /sys/class/net, in Linux's formats."""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import IP_MAX, format_ip, format_mac, mask_of, pack_ip
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.net.stack.netfilter.conntrack.command import render_proc_line
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.stack.show.snmp import render_snmp
from podwire.emulator.net.stack.sock.table import SocketInfo
from podwire.emulator.net.stack.sock.tcp import Endpoint, TcpConnection, TcpInfo
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.net.stack.sock.udp import UdpSocket

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.netns import NetNs

_TIMER_CODES: Final = {"on": 1, "keepalive": 2, "timewait": 3, "persist": 4}
_SOCKET_HEADER: Final = (
    "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout "
    "inode"
)


def all_sockets(ns: NetNs) -> list[SocketInfo]:
    """Return the kernel's VXLAN sockets and those of programs."""
    tunnels = [
        SocketInfo("udp", TcpInfo(State.CLOSED, 0, 0, Endpoint(0, port), Endpoint(0, 0), 0, 0.0, 0))
        for port in sorted({port for (port, _), device in ns.vteps.items() if device.up})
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
    return pack_ip(ip)[::-1].hex().upper()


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
        flags = 0x1 if gateway is None else 0x3
        flags |= 0x4 if route.dst.length == 32 else 0
        flags |= 0x200 if route.type in (RouteType.UNREACHABLE, RouteType.PROHIBIT) else 0
        lines.append(
            f"{dev or '*'}\t{_hex(route.dst.network)}\t{_hex(gateway or 0)}\t{flags:04X}\t0\t0\t"
            f"{route.metric}\t{_hex(mask_of(route.dst.length))}\t0\t0\t0"
        )
    return _padded(lines, 127)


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
    tcp = info.tcp
    timer, left_s, retries = timer_of(info, now)
    send_queue = 0 if tcp.state is State.LISTEN else tcp.send_queue
    retransmits, probes = (retries, 0) if timer == "on" else (0, retries)
    return (
        f"{_hex(tcp.local.ip)}:{tcp.local.port:04X} {_hex(tcp.remote.ip)}:{tcp.remote.port:04X} "
        f"{tcp.state.value:02X} {send_queue:08X}:{tcp.receive_queue:08X} "
        f"{_TIMER_CODES.get(timer, 0):02X}:{int(left_s * 100):08X} {retransmits:08X} "
        f"{uid_of(info):5d} {probes:8d} {inode_of(info)}"
    )


def _tcp(ns: NetNs) -> str:
    now = ns.kernel.clock()
    infos = [
        info for info in all_sockets(ns) if info.proto == "tcp" and info.tcp.local.ip <= IP_MAX
    ]
    lines = [f"{slot:4d}: {_socket_columns(info, now)}" for slot, info in enumerate(infos)]
    return _padded([_SOCKET_HEADER, *lines], 149)


def _udp(ns: NetNs) -> str:
    lines = [f" {_SOCKET_HEADER} ref pointer drops"]
    for slot, info in enumerate(all_sockets(ns)):
        if isinstance(info.socket, UdpSocket) and info.tcp.local.ip <= IP_MAX:
            # An open socket has two references; Linux hides its address (kptr_restrict).
            lines.append(f"{slot:5d}: {_socket_columns(info, 0.0)} 2 {0:016x} {info.socket.drops}")
    return _padded(lines, 127)


def socket_counts(ns: NetNs) -> dict[str, int]:
    """Count sockets: ``used``, ``udp``, ``tcp`` (without TIME_WAIT), ``orphan`` and ``tw``."""
    counts = dict.fromkeys(("used", "udp", "tcp", "orphan", "tw"), 0)
    for info in all_sockets(ns):
        if info.tcp.state is State.TIME_WAIT:
            counts["tw"] += 1
        else:
            counts[info.proto] += 1
            counts["orphan" if is_orphan(info) else "used"] += 1
    return counts


def _sockstat(ns: NetNs) -> str:
    counts = socket_counts(ns)
    return (
        f"sockets: used {counts['used']}\n"
        f"TCP: inuse {counts['tcp']} orphan {counts['orphan']} tw {counts['tw']}\n"
        f"UDP: inuse {counts['udp']}\n"
    )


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
    "netstat": lambda ns: render_snmp(ns, extended=True),
    "nf_conntrack": _conntrack,
    "route": _route,
    "snmp": lambda ns: render_snmp(ns, extended=False),
    "sockstat": _sockstat,
    "stat/nf_conntrack": _conntrack_statistics,
    "tcp": _tcp,
    "udp": _udp,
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
