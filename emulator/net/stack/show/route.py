"""``ip route`` as iproute2 prints it: today's spacing, or that of 2017 with its double blanks."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, Literal

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import IP_MAX, V6, format_ip, ip_version
from podwire.emulator.net.stack.ip.fib import DEVICELESS, RouteType

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from podwire.emulator.net.stack.ip.fib import NextHop, Route
    from podwire.emulator.net.stack.ip.redirects import Redirect
    from podwire.emulator.net.stack.netns import NetNs

    Style = Literal["current", "legacy"]

TABLE_IDS: Final = {"default": 253, "main": 254, "local": 255}


def render_ip_route(
    routes: Iterable[Route],
    *,
    style: Style = "current",
    dev: str = "",
    show_table: bool = False,
    hidden: Collection[str] = (),
    details: bool = False,
) -> str:
    """Render routes; ``dev`` is a filter, and a filtered field is not repeated.

    ``hidden`` has the keywords of fields that the caller has filtered by.
    """
    omitted = {*hidden, "dev" if dev else "", "" if show_table else "table"}
    lines = [
        _line(route, style, omitted, details) for route in routes if not dev or route.dev == dev
    ]
    return "".join(line + "\n" for line in lines)


def all_routes(ns: NetNs, version: int) -> list[Route]:
    """The routes of all tables of an IP version, in the order of the kernel's hash table."""
    names = sorted(ns.tables(version), key=lambda name: (TABLE_IDS.get(name) or int(name)) % 256)
    return [route for name in names for route in ns.routes(name, version)]


def as_dumped(route: Route) -> Route:
    """A route as Linux reports it: in IPv6, all are global, and those that reject use ``lo``."""
    if route.dst.version == 4:
        return route
    return replace(route, scope="global", dev="lo" if route.type in DEVICELESS else route.dev)


def via_text(gateway: int, route: Route) -> str:
    """A gateway, preceded by its family if that is not the route's."""
    return ("" if ip_version(gateway) == route.dst.version else "inet6 ") + format_ip(gateway)


def route_fields(route: Route, hidden: Collection[str], details: bool) -> dict[str, str | int]:
    """The fields that ``ip route`` prints after the destination, by keyword."""
    route = as_dumped(route)
    scope = route.effective_scope
    fields: dict[str, str | int] = {
        "via": "" if route.gateway is None else via_text(route.gateway, route),
        "dev": route.dev,
        "table": route.table if details or route.table != "main" else "",
        "proto": route.protocol if details or route.protocol != "boot" else "",
        "scope": scope if details or scope != "global" else "",
        "src": "" if route.src is None else format_ip(route.src),
        "metric": route.metric if route.metric or route.dst.version == 6 else "",
    }
    return {key: value for key, value in fields.items() if value != "" and key not in hidden}


def _line(route: Route, style: Style, hidden: Collection[str], details: bool) -> str:
    """One route: a line, and one more for each next hop of a multipath route."""
    # Until 2018 most fields were printed with an extra leading space.
    pad = " " if style == "legacy" else ""
    text = "" if route.type is RouteType.UNICAST and not details else f"{route.type} "
    text += destination_text(route) + " "
    for key, value in route_fields(route, hidden, details).items():
        text += f"{'' if key in ('via', 'dev') else pad}{key} {value} "
    if route.onlink:
        text += "onlink "
    # Kernels of that time (3.10) do not report it.
    if route.linkdown and style == "current":
        text += "linkdown "
    if route.mtu:
        text += f" mtu {route.mtu}" if style == "legacy" else f"mtu {route.mtu} "
    if route.dst.version == 6 and style == "current":
        text += "pref medium"
    return text + "".join(_nexthop(hop, route, style) for hop in route.nexthops)


def _nexthop(hop: NextHop, route: Route, style: Style) -> str:
    flags = [
        name
        for name, is_set in (("dead", hop.dead), ("onlink", hop.onlink), ("linkdown", hop.linkdown))
        if is_set
    ]
    tail = [f"dev {hop.dev}", f"weight {hop.weight}", *flags]
    via = "" if hop.gateway is None else f"via {via_text(hop.gateway, route)} "
    if style == "legacy":
        return f"\n\tnexthop{via and ' '}{via} {' '.join(tail)}"
    return f"\n\tnexthop {via}{' '.join(tail)} "


def destination_text(route: Route) -> str:
    """The destination as ``ip route`` prints it."""
    if route.dst.length == 0:
        return "default"
    if route.dst.length == route.dst.width:
        return format_ip(route.dst.network)
    return str(route.dst)


# Errors of ``ip route get`` for routes that reject packets: the errno of the route's type.
_ROUTE_ERRORS = {
    RouteType.BLACKHOLE: "RTNETLINK answers: Invalid argument",
    RouteType.UNREACHABLE: "RTNETLINK answers: No route to host",
    RouteType.PROHIBIT: "RTNETLINK answers: Permission denied",
}


def lookup_route(ns: NetNs, dst: int, src: int | None, iif: str, oif: str, mark: int) -> Route:
    """The route that ``ip route get`` finds; raises UsageError with the kernel's error."""
    if dst > IP_MAX:
        # Unlike for IPv4, Linux checks neither the source nor whether it forwards.
        flow_hash = ns.flow_hash(src or V6, dst)
        if iif:
            route = ns.route_input(dst, src or V6, iif, mark)
            route = route and route.path(flow_hash)
        else:
            route = ns.route_output(dst, oif, flow_hash, src or V6, mark)
    elif iif:
        route = ns.route_input(dst, src or 0, iif, mark)
        is_martian = not src or (ns.is_local(src) and not ns.device_sysctl("accept_local", iif))
        is_routed = route is not None and route.type not in _ROUTE_ERRORS
        if is_martian or (is_routed and not ns.passes_rp_filter(src or 0, dst, iif, route, mark)):
            raise UsageError("RTNETLINK answers: Invalid argument")
        is_delivered = route is not None and route.type in (RouteType.LOCAL, RouteType.BROADCAST)
        if not is_delivered and not ns.forwards(iif):
            raise UsageError("RTNETLINK answers: No route to host")
        if route is not None:
            route = route.path(ns.flow_hash(src or 0, dst))
    elif src and not ns.is_local(src):
        route = None
    else:
        route = ns.route_output(dst, oif, ns.flow_hash(src, dst) if src else 0, src or 0, mark)
    if route is None:
        raise UsageError("RTNETLINK answers: Network is unreachable")
    if route.type in _ROUTE_ERRORS:
        raise UsageError(_ROUTE_ERRORS[route.type])
    return route


def route_get_fields(
    ns: NetNs, route: Route, dst: int, src: int | None, mark: int, iif: str
) -> dict[str, str | int]:
    """The fields that ``ip route get`` prints after the destination, by keyword."""
    if dst > IP_MAX:
        dev = "lo" if route.type in (RouteType.LOCAL, RouteType.ANYCAST) else route.dev
        used = replace(route, dev=dev, src=None if iif else ns.preferred_source(route, dst))
        return {"from": format_ip(src or V6), **route_fields(used, (), False)}
    chosen = ns.preferred_source(route, dst) if src is None else None
    # Without rules Linux keeps local and main in one trie, and reports main.
    has_rules = ns.policy is not None and ns.policy.has_custom_rules
    redirect = _redirect(ns, route, dst)
    gateway = route.gateway if redirect is None else redirect.new
    fields: dict[str, str | int] = {
        "from": "" if src is None else format_ip(src),
        "via": "" if gateway is None else via_text(gateway, route),
        "dev": "lo" if route.type is RouteType.LOCAL else route.dev,
        "table": route.table if has_rules and route.table != "main" else "",
        "src": "" if chosen is None else format_ip(chosen),
        "mark": mark,
    }
    return {key: value for key, value in fields.items() if value}


def ipv6_get_details(ns: NetNs, route: Route, dst: int, iif: str) -> dict[str, str | int]:
    """What ``ip -6 route get`` prints last, where IPv4 has the line ``cache``."""
    details: dict[str, str | int] = {}
    if (mtu := ns.path_mtu(dst)) is not None:
        details["expires"] = ns.layer(dst).icmp.path_mtu_expires_s(dst)
    details |= {"mtu": mtu or route.mtu, "iif": iif, "pref": "medium"}
    return {key: value for key, value in details.items() if value}


def _redirect(ns: NetNs, route: Route, dst: int) -> Redirect | None:
    return ns.icmp.redirects.find(dst, route.gateway) if ns.icmp.redirects else None


def cache_flags(ns: NetNs, route: Route, dst: int) -> list[str]:
    """The flags that ``ip route get`` prints after ``cache``."""
    if _redirect(ns, route, dst) is not None:
        return ["redirected"]
    return {RouteType.LOCAL: ["local"], RouteType.BROADCAST: ["local", "brd"]}.get(route.type, [])


def render_route_get(
    ns: NetNs,
    dst: int,
    *,
    src: int | None = None,
    oif: str = "",
    iif: str = "",
    mark: int = 0,
    style: Style = "current",
) -> tuple[str, str]:
    """``ip route get``: (output, error), one of them empty."""
    try:
        route = lookup_route(ns, dst, src, iif, oif, mark)
    except UsageError as error:
        return "", str(error)
    text = "" if route.type is RouteType.UNICAST else f"{route.type} "
    text += f"{format_ip(dst)} "
    for key, value in route_get_fields(ns, route, dst, src, mark, iif).items():
        pad = " " if style == "legacy" and key in ("table", "src", "mark") else ""
        text += f"{pad}{key} {hex(mark) if key == 'mark' and mark >= 16 else value} "
    if dst > IP_MAX:
        details = ipv6_get_details(ns, route, dst, iif).items()
        words = (f"{key} {value}{'sec' * (key == 'expires')}" for key, value in details)
        return f"{text}{' '.join(words)}\n", ""
    if style == "current" and not iif:
        text += "uid 0 "
    flags = cache_flags(ns, route, dst)
    cache = f"    cache <{','.join(flags)}> " if flags else "    cache "
    mtu = ns.path_mtu(dst)
    if mtu is None and (redirect := _redirect(ns, route, dst)) is not None:
        cache += f"expires {int(redirect.expires_at - ns.kernel.clock())}sec "
    if mtu is not None:
        cache += f"expires {ns.icmp.path_mtu_expires_s(dst)}sec mtu {mtu} "
    elif route.mtu:
        cache += f"mtu {route.mtu} "
    if iif:
        cache += f"iif {iif} "
    return f"{text}\n{cache}\n", ""
