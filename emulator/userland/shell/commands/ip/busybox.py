"""The output of busybox's ``ip``, which is shorter than iproute2's."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.addr import IP_MAX, format_ip, format_mac
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.net.stack.show.link import flags_of, name_of
from podwire.emulator.net.stack.show.route import as_dumped, destination_text, via_text

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.records import AddrInfo, LinkInfo


def render_links(
    links: Iterable[LinkInfo], addrs: Iterable[AddrInfo] | None = None, *, hardware: bool = True
) -> str:
    """The output of ``ip link``, or with ``addrs`` of ``ip addr``."""
    held = list(addrs) if addrs is not None else None
    lines = []
    for link in links:
        master = f"master {link.master} " if link.master else ""
        qdisc = f"qdisc {link.qdisc} " if link.qdisc else ""
        lines.append(
            f"{link.index}: {name_of(link)}: <{','.join(flags_of(link))}> mtu {link.mtu} "
            f"{qdisc}{master}"
            + (f"qlen {link.txqlen}\n" if link.txqlen else "\n")
            + (_hardware(link) if hardware else "")
        )
        lines += [
            f"    {_address(each)}\n       valid_lft forever preferred_lft forever\n"
            for each in held or ()
            if each.dev == link.name
        ]
    return "".join(lines)


def _address(addr: AddrInfo) -> str:
    text = f"{format_ip(addr.ip)}/{addr.length} "
    if addr.ip <= IP_MAX:
        broadcast = "" if addr.broadcast is None else f"brd {format_ip(addr.broadcast)} "
        return f"inet {text}{broadcast}scope {addr.scope} {addr.dev}"
    flags = "tentative " * addr.tentative + "dadfailed " * addr.dadfailed
    # busybox has no name for IFA_F_NODAD.
    return f"inet6 {text}scope {addr.scope} {flags}{'flags 02 ' * addr.nodad}"


def one_line(text: str, is_wanted: bool) -> str:
    """Apply ``-o``."""
    return text.replace("\n ", "\\ ") if is_wanted else text


def _hardware(link: LinkInfo) -> str:
    if link.kind == "lo":
        return "    link/loopback 00:00:00:00:00:00 brd 00:00:00:00:00:00\n"
    if link.kind == "ipip":
        return f"    link/ipip {format_ip(link.local)} brd {format_ip(link.remote)}\n"
    return f"    link/ether {format_mac(link.mac)} brd ff:ff:ff:ff:ff:ff\n"


def render_routes(routes: Iterable[Route], *, show_table: bool = False) -> str:
    """The output of ``ip route``."""
    lines = []
    for route in map(as_dumped, routes):
        text = "" if route.type is RouteType.UNICAST else f"{route.type} "
        text += f"{destination_text(route)} "
        if route.gateway is not None:
            text += f"via {via_text(route.gateway, route)} "
        if route.dev:
            text += f"dev {route.dev} "
        if show_table and route.table != "main":
            text += f"table {route.table} "
        if route.effective_scope != "global":
            text += f"scope {route.effective_scope} "
        if route.src is not None:
            text += f" src {format_ip(route.src)} "
        if route.metric or route.dst.version == 6:
            text += f" metric {route.metric} "
        if route.onlink:
            text += "onlink "
        lines.append(text + "\n")
    return "".join(lines)
