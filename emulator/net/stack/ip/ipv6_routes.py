"""How IPv6 routes are validated, added and removed, where it differs from IPv4.

Source: net/ipv6/route.c and ip6_fib.c.  Linux stores each next hop of an IPv6 multipath route as a
separate route, so ``append`` adds one next hop and ``del`` can remove one.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import IP_MAX, V6, Prefix, is_link_local, is_multicast
from podwire.emulator.net.stack.ip.addressing import Addressing
from podwire.emulator.net.stack.ip.family import IPV6
from podwire.emulator.net.stack.ip.fib import DEVICELESS, MAX_NEXTHOPS, NextHop, Route, RouteType
from podwire.emulator.net.wire.ipv6 import MIN_MTU

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device


class Ipv6Routes(Addressing):
    """The base class of ``Addrconf``."""

    def _checked(self, route: Route) -> Route:
        """ip6_route_info_create: host bits and the scope are ignored."""
        if route.type is RouteType.BROADCAST:
            raise UsageError("IPv6 routes of type broadcast are not emulated")
        if route.src is not None and (route.src <= IP_MAX or not self._ns.is_local(route.src)):
            raise UsageError("Error: Invalid source address.")
        metric = route.metric or IPV6.default_metric
        route = replace(route, dst=Prefix.of(*route.dst), metric=metric, scope="")
        if route.type in DEVICELESS:
            return replace(route, dev="", gateway=None, nexthops=())
        if any(hop.gateway is None for hop in route.nexthops):
            raise UsageError(
                "Error: Device only routes can not be added for IPv6 using the multipath API."
            )
        if route.nexthops:
            route = self._with_nexthops(route)
            _check_distinct(route.nexthops)
            return route
        if route.gateway is not None:
            return self.with_gateway(route)
        if not route.dev:
            raise UsageError("RTNETLINK answers: No such device")
        self._check_device(self._ns.link_table.get(route.dev))
        return route

    def _check_device(self, device: Device) -> None:
        if not device.ethernet:
            raise UsageError(f"IPv6 on {device.kind} devices is not emulated")
        if device.mtu < MIN_MTU:
            raise UsageError("RTNETLINK answers: No such device")
        if self._ns.sysctl.ipv6_conf(device.name, "disable_ipv6"):
            raise UsageError("Error: IPv6 is disabled on nexthop device.")
        if not device.up:
            raise UsageError("Error: Nexthop device is not up.")

    def with_gateway(self, route: Route) -> Route:
        """Validate the IPv6 gateway of a route of either family, and fill in its device."""
        gateway = route.gateway
        assert gateway is not None
        if route.dev:
            self._ns.link_table.get(route.dev)
        elif route.onlink:
            raise UsageError("Error: Nexthop device required for onlink.")
        if gateway <= IP_MAX:
            raise UsageError("Error: IPv6 does not support RTA_VIA attribute.")
        if gateway == V6 or is_multicast(gateway):
            raise UsageError("Error: Invalid gateway address.")
        is_scoped = is_link_local(gateway)
        if is_scoped and not route.dev:
            raise UsageError("Error: Egress device not specified.")
        if any(
            each.type is RouteType.LOCAL and (not is_scoped or each.dev == route.dev)
            for each in self._layer.local.at(Prefix.single(gateway))
        ):
            raise UsageError("Error: Gateway can not be a local address.")
        if not is_scoped and not route.onlink:
            route = replace(route, dev=self._device_of(gateway, route))
        if route.dev == self._ns.lo.name:
            raise UsageError("Error: Egress device can not be loopback device for this route.")
        self._check_device(self._ns.link_table.get(route.dev))
        return route

    def _device_of(self, gateway: int, route: Route) -> str:
        """A gateway must be on link, by the route's table or by main (ip6_route_check_nh)."""
        layer = self._layer
        for fib in (layer.tables().get(route.table, layer.main), layer.main):
            found = fib.lookup(gateway, route.dev)
            if found is not None and found.type is RouteType.UNICAST and found.gateway is None:
                return found.dev
        raise UsageError("RTNETLINK answers: No route to host")

    def route_add(self, route: Route, *, mode: str) -> None:
        route = self._checked(route)
        fib = self._table_for(route)
        same = [each for each in fib.at(route.dst) if each.metric == route.metric]
        if mode == "change" and not same:
            raise UsageError("Error: Can not replace route - no match found.")
        # Routes with gateways and routes without are kept apart (rt6_qualify_for_ecmp).
        alike = [each for each in same if bool(_hops(each)) == bool(_hops(route))]
        if same and mode in ("replace", "change"):
            fib.exchange((alike or same)[0], route)
        elif alike and _hops(route) and mode != "add":
            hops = _hops(alike[0]) + _hops(route)
            _check_distinct(hops)
            if len(hops) > MAX_NEXTHOPS:
                raise UsageError("RTNETLINK answers: Invalid argument")
            fib.exchange(alike[0], _with_hops(alike[0], hops))
        else:
            super().route_add(route, mode="append" if mode == "prepend" else mode)
        self._ns.kernel.invalidate_flows()

    def route_del(self, route: Route) -> None:
        route = replace(route, dst=Prefix.of(*route.dst), scope="")
        if route.type in DEVICELESS:
            route = replace(route, dev="")
        fib, given = self._layer.tables().get(route.table), _hops(route)
        for each in fib.at(route.dst) if fib is not None and given else []:
            kept = tuple(
                hop
                for hop in each.nexthops
                if not any(one.gateway == hop.gateway and one.dev in ("", hop.dev) for one in given)
            )
            is_selected = route.metric in (0, each.metric) and route.protocol in (
                "boot",
                each.protocol,
            )
            if fib is not None and is_selected and len(kept) < len(each.nexthops):
                if any(not hop.dead for hop in kept):
                    fib.exchange(each, _with_hops(each, kept))
                else:
                    fib.remove(each)
                self._ns.kernel.invalidate_flows()
                return
        super().route_del(route)

    def _set_nexthops_dead(self, dev: str, *, dead: bool, gone: bool = False) -> None:
        """Unlike in IPv4, a route outlives the device of one of its next hops (fib6_ifdown)."""
        super()._set_nexthops_dead(dev, dead=dead)
        for fib in self._tables() if gone else []:
            if fib.multipaths:
                for route in [route for route in fib if route.nexthops and route.uses(dev)]:
                    kept = tuple(hop for hop in route.nexthops if hop.dev != dev)
                    fib.exchange(route, _with_hops(route, kept))

    def _forget_source(self, ip: int) -> None:
        """rt6_remove_prefsrc: routes stay, without the preferred source that is gone."""
        for fib in self._tables():
            for route in [route for route in fib if route.src == ip]:
                fib.exchange(route, replace(route, src=None))


def _hops(route: Route) -> tuple[NextHop, ...]:
    """Return the next hops of a route with gateways; none for other routes."""
    if route.gateway is None:
        return route.nexthops
    return (NextHop(route.dev, route.gateway, 1, route.onlink),)


def _check_distinct(hops: tuple[NextHop, ...]) -> None:
    if len({(hop.dev, hop.gateway) for hop in hops}) < len(hops):
        raise UsageError("RTNETLINK answers: File exists")


def _with_hops(route: Route, hops: tuple[NextHop, ...]) -> Route:
    if len(hops) > 1:
        return replace(route, dev="", gateway=None, onlink=False, nexthops=hops)
    only = hops[0]
    return replace(route, dev=only.dev, gateway=only.gateway, onlink=only.onlink, nexthops=())
