"""Copies the routes that real programs add from a host network namespace to the emulated one."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import socket
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.linux.core.route_messages import Omission, parse_route, rule_omission
from podwire.emulator.host.linux.netlink import delete_dumped_route, dump_routes, dump_rules
from podwire.emulator.net.addr import needs_scope
from podwire.emulator.net.topology import NIC

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.netns import NetNs

    # A destination and a metric.
    Key = tuple[Prefix, int]

_NOTIFICATION_SIZE: Final = 65536
# The causes of omissions that are logged for a namespace; each routing table counts as one.
MAX_LOGGED_CAUSES: Final = 32
_SAME_METRIC: Final = "is ignored until the first is deleted; give it another metric"


class RouteImport:
    """``netlink`` are sockets for notifications and for dumps; ``names`` are devices by index."""

    def __init__(
        self, netlink: Sequence[int], names: Mapping[int, str], ns: NetNs, log: logging.Logger
    ) -> None:
        self._names, self._ns, self._log = names, ns, log
        self._loop = asyncio.get_running_loop()
        self._notifications, self._dumps = (socket.socket(fileno=each) for each in netlink)
        self._notifications.setblocking(False)
        self._loop.add_reader(self._notifications, self._import)
        self._messages: dict[Key, bytes] = {}
        self._logged_causes: set[str] = set()
        # The routes that the emulated kernel has accepted.
        self.installed: dict[Key, Route] = {}
        # A pod network can rewrite each route before it is installed, and learn of changes.
        self.rewrite: Callable[[Route], Route] = lambda route: route
        self.on_change: Callable[[], None] = lambda: None

    def close(self) -> None:
        """Stop following; imported routes stay, as after a crash of their daemon."""
        self._loop.remove_reader(self._notifications)
        self._notifications.close()
        self._dumps.close()

    def delete(self, keys: Iterable[Key]) -> None:
        """Delete installed routes on both sides."""
        if messages := [self._messages[key] for key in keys]:
            for message in messages:
                delete_dumped_route(self._dumps, message)
            self._import()

    def follow_deletions(self) -> None:
        """Delete what the emulated side has lost, so that its program notices and can add it."""
        self.delete(
            (dst, metric)
            for dst, metric in self.installed
            if all(each.metric != metric for each in self._ns.layer(dst.network).main.at(dst))
        )

    def _import(self) -> None:
        """Read the whole table: Linux does not report the routes that go with a device."""
        with contextlib.suppress(OSError):  # drained, or it overflowed
            while True:
                self._notifications.recv(_NOTIFICATION_SIZE)
        before, self._messages = self._messages, {}
        for message in dump_routes(self._dumps):
            route, omission = parse_route(message, self._names)
            self._log_once(omission)
            if route is None:
                continue
            key = (route.dst, route.metric)
            if key in self._messages:
                self._log_once(Omission(f"second route to {route.dst}", _SAME_METRIC))
                continue
            self._messages[key] = message
            if message != before.get(key) or key not in self.installed:
                self._install(self.rewrite(self._with_device(route)))
        for key in self.installed.keys() - self._messages.keys():
            with contextlib.suppress(UsageError):  # it went with its device
                self._ns.route_del(self.installed.pop(key))
        for message in dump_rules(self._dumps):
            self._log_once(rule_omission(message))
        self.on_change()
        self._ns.kernel.wake()

    def _log_once(self, omission: Omission | None) -> None:
        """Log only the first omission with each cause: a daemon may add thousands of routes."""
        causes = self._logged_causes
        if omission is None or omission.cause in causes or len(causes) >= MAX_LOGGED_CAUSES:
            return
        causes.add(omission.cause)
        further = "further" if len(causes) == MAX_LOGGED_CAUSES else "similar"
        self._log.warning("a real program's %s %s (%s cases are not logged)", *omission, further)

    def _with_device(self, route: Route) -> Route:
        """Find the gateway's device: the real eth0 also represents bridges and tunnels."""
        if route.dev != NIC or route.gateway is None or route.onlink or needs_scope(route.gateway):
            return route
        found = self._ns.layer(route.gateway).main.lookup(route.gateway)
        if found is None or found.gateway is not None or not found.dev:
            return route
        return dataclasses.replace(route, dev=found.dev)

    def _install(self, route: Route) -> None:
        try:
            self._ns.route_replace(route)
        except UsageError as error:
            self._log.warning("cannot install a real program's route to %s: %s", route.dst, error)
        else:
            self.installed[route.dst, route.metric] = route
