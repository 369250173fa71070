"""IPv4 addresses, the routes that come with them, and the validation of IPv4 routes.

Source: net/ipv4/devinet.c, fib_frontend.c (fib_add_ifaddr, fib_del_ifaddr), fib_semantics.c
(fib_check_nh).  Error texts are iproute2's around the kernel's extack messages.
"""

from __future__ import annotations

import functools
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import IP_MAX, Prefix
from podwire.emulator.net.stack.ip.addressing import MAX_ADDRESSES, SCOPE_ORDER, Addressing
from podwire.emulator.net.stack.ip.fib import DEVICELESS, Route, RouteType
from podwire.emulator.net.stack.records import AddrInfo

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device


# Every namespace has the routes of its lo, and a pod's device has its routes before it is up.
@functools.lru_cache(maxsize=8)
def _kernel_routes(
    addr: AddrInfo, source: int, *, is_up: bool, is_loopback: bool
) -> tuple[tuple[Route, ...], tuple[Route, ...]]:
    """The routes that come with an address, of the tables local and main."""
    prefix = Prefix.of(addr.ip, addr.length)
    kernel = {"dev": addr.dev, "src": source, "protocol": "kernel"}
    local: list[Route] = [
        Route(Prefix(addr.ip, 32), type=RouteType.LOCAL, table="local", scope="host", **kernel)  # type: ignore[arg-type]
    ]
    main: list[Route] = []
    if is_up:
        brd = addr.broadcast
        broadcasts = [brd] if brd is not None and brd != IP_MAX else []
        if prefix.network and not addr.secondary and (addr.length < 32):
            if is_loopback:
                local.append(
                    Route(prefix, type=RouteType.LOCAL, table="local", scope="host", **kernel)  # type: ignore[arg-type]
                )
            else:
                main.append(Route(prefix, scope="link", **kernel))  # type: ignore[arg-type]
            if addr.length < 31 and prefix.broadcast not in broadcasts:
                broadcasts.append(prefix.broadcast)
        local += [
            Route(
                Prefix(each, 32),
                type=RouteType.BROADCAST,
                table="local",
                scope="link",
                **kernel,  # type: ignore[arg-type]
            )
            for each in broadcasts
        ]
    return tuple(local), tuple(main)


class Ipv4Addressing(Addressing):
    """A device lists its primary addresses first."""

    def add(
        self, dev: str, ip: int, length: int, scope: str, broadcast: int | None, nodad: bool = False
    ) -> None:
        """``ip addr add``; UsageError with the real text."""
        device = self._ns.link_table.get(dev)
        if not 0 <= length <= 32 or scope not in SCOPE_ORDER:
            raise UsageError(f"Error: any valid prefix is expected rather than /{length}")
        if nodad:
            raise UsageError("nodad can be set only for IPv6 addresses")
        present = self._addrs.setdefault(dev, [])
        if any(each.ip == ip and each.length == length for each in present):
            raise UsageError("Error: ipv4: Address already assigned.")
        if len(present) >= MAX_ADDRESSES:
            raise UsageError("RTNETLINK answers: No buffer space available")
        prefix = Prefix.of(ip, length)
        secondary = any(
            each.length == length and each.ip in prefix and not each.secondary for each in present
        )
        info = AddrInfo(device.index, dev, ip, length, scope, broadcast, secondary)
        position = len(present)
        if not secondary:
            # inet_insert_ifa: primary before secondary, wider scopes behind narrower ones.
            position = 0
            for index, each in enumerate(present):
                if not each.secondary and SCOPE_ORDER[scope] <= SCOPE_ORDER[each.scope]:
                    position = index + 1
        present.insert(position, info)
        self._routes_of(device, info, add=True)
        for link in self._ns.link_table.by_name.values():
            link.address_added(ip)
        self._ns.kernel.invalidate_flows()

    def delete(self, dev: str, ip: int, length: int) -> None:
        """``ip addr del``; secondary addresses of the same prefix go with a primary one."""
        device = self._ns.link_table.get(dev)
        present = self._addrs.get(dev, [])
        found = next((each for each in present if (each.ip, each.length) == (ip, length)), None)
        if found is None:
            raise UsageError("Error: ipv4: Address not found.")
        prefix = Prefix.of(ip, length)
        removed = [found]
        if not found.secondary:
            removed += [
                each
                for each in present
                if each.secondary and each.length == length and each.ip in prefix
            ]
        for each in reversed(removed):
            self._routes_of(device, each, add=False)
            present.remove(each)
            self._forget_source(each.ip)
        if not present:
            self._remove_routes(lambda route: route.dev == dev)
            self._set_nexthops_dead(dev, dead=True)
        self._ns.kernel.invalidate_flows()

    def _forget_source(self, ip: int) -> None:
        """fib_sync_down_addr: remove the routes whose preferred source is gone."""
        if self._ns.is_local(ip):
            return
        self._remove_routes(lambda route: route.src == ip)
        for device in self._ns.link_table.sorted():
            self._ns.netfilter.address_gone(device.name, ip)

    def _routes_of(self, device: Device, addr: AddrInfo, *, add: bool) -> None:
        """fib_add_ifaddr and fib_del_ifaddr."""
        ns = self._ns
        source = addr.ip
        if addr.secondary:
            # fib_add_ifaddr: routes of a secondary address have the primary one as their source.
            prefix = Prefix.of(addr.ip, addr.length)
            source = next(
                each.ip
                for each in (*self._addrs.get(device.name, ()), addr)
                if not each.secondary and each.length == addr.length and each.ip in prefix
            )
        local, main = _kernel_routes(
            addr, source, is_up=device.up or not add, is_loopback=device.kind == "lo"
        )
        for fib, routes in ((ns.local, local), (ns.main, main)):
            for route in routes:
                there = route in fib.at(route.dst)
                if add and not there:
                    fib.insert(route)
                elif not add and there:
                    fib.remove(route)

    # -- what happens to devices -----------------------------------------------------------------

    def device_up(self, device: Device) -> None:
        """Add the routes of its addresses again; lo gets 127.0.0.1 (inetdev_event)."""
        if device.kind == "lo" and not self._addrs.get(device.name):
            self.add(device.name, 0x7F000001, 8, "host", None)
        else:
            for addr in self._addrs.get(device.name, ()):
                self._routes_of(device, addr, add=True)
        self._set_nexthops_dead(device.name, dead=False)

    def device_down(self, device: Device) -> None:
        """fib_disable_ip: remove every route through the device; local addresses stay."""
        ns = self._ns
        self._remove_routes(lambda route: route.dev == device.name)
        self._set_nexthops_dead(device.name, dead=True)
        ns.local.remove_where(
            lambda route: (
                route.dev == device.name
                and (route.type is not RouteType.LOCAL or route.dst.length != 32)
            )
        )

    def forget_device(self, device: Device) -> None:
        for addr in list(self._addrs.get(device.name, ())):
            if addr in self._addrs.get(device.name, ()):
                self.delete(device.name, addr.ip, addr.length)
        super().forget_device(device)

    # -- routes ----------------------------------------------------------------------------------

    def _checked(self, route: Route) -> Route:
        """fib_create_info and fib_check_nh."""
        ns = self._ns
        if route.dst.network & (1 << (32 - route.dst.length)) - 1:
            raise UsageError("Error: Invalid prefix for given prefix length.")
        if route.type in (RouteType.ANYCAST, RouteType.MULTICAST):
            raise UsageError(f"routes of type {route.type} are not emulated")
        if route.src is not None and (route.src > IP_MAX or not ns.is_local(route.src)):
            raise UsageError("Error: Invalid prefsrc address.")
        if route.type in DEVICELESS:
            return replace(route, dev="", gateway=None, nexthops=())
        if route.nexthops:
            return self._with_nexthops(route)
        if route.gateway is not None and route.gateway > IP_MAX:
            return ns.ipv6().addrconf.with_gateway(route)
        if route.gateway:
            return self._with_gateway(route)
        if route.gateway == 0:
            route = replace(route, gateway=None)
        if not route.dev:
            raise UsageError("RTNETLINK answers: No such device")
        device = ns.link_table.get(route.dev)
        if not device.up and route.type is not RouteType.LOCAL:
            raise UsageError("Error: Device for nexthop is not up.")
        return route

    def _with_gateway(self, route: Route) -> Route:
        ns = self._ns
        gateway = route.gateway
        assert gateway is not None
        if route.onlink:
            if not route.dev:
                raise UsageError("Error: Nexthop device required for onlink.")
            device = ns.link_table.get(route.dev)
            if not device.up:
                raise UsageError("Error: Nexthop device is not up.")
            if ns.local_type(gateway) is not None:
                raise UsageError("Error: Nexthop has invalid gateway.")
            return route
        if route.dev:
            ns.link_table.get(route.dev)
        # fib_check_nh_v4_gw looks into the route's table and main, so a local address passes.
        own = ns.tables().get(route.table, ns.main)
        gateway_route = own.lookup(gateway, route.dev)
        if gateway_route is None or gateway_route.effective_scope != "link":
            gateway_route = ns.main.lookup(gateway, route.dev)
        if gateway_route is None or gateway_route.type is not RouteType.UNICAST:
            if route.dev:
                raise UsageError("Error: Nexthop has invalid gateway.")
            raise UsageError("RTNETLINK answers: Network is unreachable")
        if gateway_route.gateway is not None or gateway_route.effective_scope != "link":
            # A gateway must be on link: its own route may not have a gateway.
            raise UsageError("Error: Nexthop has invalid gateway.")
        if not ns.link_table.get(gateway_route.dev).up:
            raise UsageError("Error: Nexthop device is not up.")
        return route if route.dev else replace(route, dev=gateway_route.dev)

    # -- choosing a source -----------------------------------------------------------------------

    def select(self, dev: Device | None, dst: int, max_scope: str = "global") -> int | None:
        """inet_select_addr: the source for ``dst``, of ``dev`` if possible, else of any device."""
        limit = SCOPE_ORDER[max_scope]
        first: int | None = None
        for addr in self._addrs.get(dev.name, ()) if dev is not None else ():
            if addr.secondary or SCOPE_ORDER[addr.scope] > limit:
                continue
            if dst in Prefix(addr.ip, addr.length):
                return addr.ip
            if first is None:
                first = addr.ip
        if first is not None:
            return first
        for device in self._ns.link_table.sorted():
            for addr in self._addrs.get(device.name, ()):
                if addr.scope != "link" and SCOPE_ORDER[addr.scope] <= limit:
                    return addr.ip
        return None
