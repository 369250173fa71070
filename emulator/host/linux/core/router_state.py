"""Describes a router's interfaces and routes for its host network namespace.

The emulated router owns the interfaces.  Each side owns the routes that were added on it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.stack.ip.fib import RouteType

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.emulator.net.stack.netns import NetNs


def describe_devices(
    ns: NetNs, names: Sequence[str], imported: Container[tuple[Prefix, int]]
) -> list[dict[str, Any]]:
    """Describe the devices for the runner; ``imported`` are destinations and metrics of its routes.

    The first device also gets blackhole routes, and the routes of devices that are not in
    ``names``.  Their addresses are its ``loopbacks``, so that no daemon speaks from one of them.
    """
    devices: dict[str, dict[str, Any]] = {}
    for name in names:
        link = ns.link(name)
        state = {"mac": link.mac.hex(), "mtu": link.mtu, "up": link.up and link.running}
        state["ipv6"] = ns.device(name).has_ipv6
        devices[name] = {"name": name, **state, "addresses": [], "loopbacks": [], "routes": []}
    first = devices[names[0]]
    for each in ns.addrs():
        if each.scope == "host":
            continue
        if each.dev in devices:
            devices[each.dev]["addresses"].append([format_ip(each.ip), each.length])
        else:
            first["loopbacks"].append([format_ip(each.ip), 32])
    seen: set[Prefix] = set()
    for route in ns.routes():
        if route.type not in (RouteType.UNICAST, RouteType.BLACKHOLE) or route.dst in seen:
            continue
        seen.add(route.dst)
        hop = route.path(0)
        is_connected = route.protocol == "kernel" and hop.dev in devices
        if not is_connected and (route.dst, route.metric) not in imported:
            gateway = format_ip(hop.gateway) if hop.gateway and hop.dev in devices else ""
            copy = [format_ip(route.dst.network), route.dst.length, gateway]
            devices.get(hop.dev, first)["routes"].append(copy)
    return list(devices.values())
