"""Logs changes of the routes to other nodes."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.show.route import render_ip_route

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.stack.ip.fib import Fib

# Replacing a route removes and adds it.  Changes are collected for this time, so that a route that
# is the same afterwards is not logged.
BATCH_S: Final = 0.2


class _RouteText:
    """A route in the format of ``ip route``, formatted only if it is logged."""

    __slots__ = ("_route",)

    def __init__(self, route: Route) -> None:
        self._route = route

    def __str__(self) -> str:
        return render_ip_route([self._route]).strip()


class RouteNotices:
    """Logs the changes of routing tables.

    Unicast routes without a gateway are ignored: they belong to the node's own subnets and pods.
    """

    def __init__(self, tables: Iterable[Fib], env: RoleEnv) -> None:
        self._env = env
        # Additions minus removals of each route.
        self._changes: dict[Route, int] = {}
        # How many blackhole routes there are to each destination.  Networks that announce a subnet
        # of pods to other nodes have one to it, for addresses without a pod.
        self._blackholes: Counter[Prefix] = Counter()
        for table in tables:
            table.on_change = self._changed

    def announced(self) -> list[str]:
        """The subnets with a blackhole route."""
        return [str(subnet) for subnet in sorted(+self._blackholes)]

    def _changed(self, route: Route, step: int) -> None:
        if route.gateway is None and not route.nexthops and route.type is RouteType.UNICAST:
            return
        if route.type is RouteType.BLACKHOLE:
            self._blackholes[route.dst] += step
        if not self._changes:
            asyncio.get_running_loop().call_later(BATCH_S, self._log_changes)
        self._changes[route] = self._changes.get(route, 0) + step

    def _log_changes(self) -> None:
        changes, self._changes = self._changes, {}
        added: dict[Prefix, Route] = {route.dst: route for route, n in changes.items() if n > 0}
        for route, count in changes.items():
            if count < 0 and route.dst not in added:
                self._env.log_event("route removed", _RouteText(route))
        removed = {route.dst for route, count in changes.items() if count < 0}
        for destination, route in added.items():
            kind = "route changed" if destination in removed else "route added"
            self._env.log_event(kind, _RouteText(route))
