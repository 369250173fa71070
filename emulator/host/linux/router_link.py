"""Connects an emulated router to a host network namespace in which a real routing daemon runs.

The namespace has a device for each of the router's links.  The emulated kernel forwards all
packets, and follows the routes that real programs install.
"""

from __future__ import annotations

import contextlib
import os
import socket
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.linux.core.frames import ethernet_header, write_frame
from podwire.emulator.host.linux.core.router_state import describe_devices, parse_route
from podwire.emulator.host.linux.host_link import HostLink
from podwire.emulator.host.linux.netlink import dump_routes
from podwire.emulator.net.stack.packet import Drop, DropReason

if TYPE_CHECKING:
    import asyncio
    import logging
    from collections.abc import Callable, Sequence

    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Packet

_NOTIFICATION_SIZE: Final = 65536


class RealDevice(NamedTuple):
    """A device of the host network namespace, and the descriptor of its frames."""

    name: str
    number: int
    descriptor: int


class RouterLink(HostLink):
    """Drives the ``devices``; ``netlink`` are sockets for route notifications and for dumps."""

    def __init__(
        self,
        devices: Sequence[RealDevice],
        netlink: Sequence[int],
        ns: NetNs,
        loop: asyncio.AbstractEventLoop,
        log: logging.Logger,
        on_closed: Callable[[], None],
    ) -> None:
        super().__init__(devices[0].descriptor, ns, ns.link(devices[0].name).mac, loop, on_closed)
        self._log = log
        self._names = {each.number: each.name for each in devices}
        # The first device is the base class's.
        self._others = {
            each.name: (each.descriptor, ethernet_header(ns.link(each.name).mac))
            for each in devices[1:]
        }
        for descriptor, _ in self._others.values():
            os.set_blocking(descriptor, False)
            loop.add_reader(descriptor, self._read, descriptor)
        self._notifications, self._dumps = (socket.socket(fileno=each) for each in netlink)
        self._notifications.setblocking(False)
        loop.add_reader(self._notifications, self._import_routes)
        # The real programs' routes, by destination and metric.
        self._imported: dict[tuple[Prefix, int], Route] = {}

    def describe(self) -> list[dict[str, Any]]:
        """Return the state that the real devices should have."""
        return describe_devices(self._ns, [*self._names.values()], self._imported)

    def unplug(self) -> None:
        """Disconnect the devices; imported routes stay, as after a crash of their daemon."""
        if self._descriptor < 0:
            return
        for descriptor, _ in self._others.values():
            self._loop.remove_reader(descriptor)
            os.close(descriptor)
        self._others = {}
        self._loop.remove_reader(self._notifications)
        self._notifications.close()
        self._dumps.close()
        super().unplug()

    def _pass_on(self, packet: Packet) -> Drop | None:
        """Use the packet's interface: routing daemons bind their sockets to one."""
        if packet.in_dev not in self._others:
            return super()._pass_on(packet)
        descriptor, ethernet = self._others[packet.in_dev]
        try:
            os.writev(descriptor, write_frame(packet.data, packet.gso_size, ethernet))
        except OSError as error:
            return Drop(DropReason.QUEUE_FULL, f"the real namespace: {error.strerror}")
        return None

    def _import_routes(self) -> None:
        """Read the whole table: Linux does not report the routes that go with a device."""
        with contextlib.suppress(OSError):  # drained, or it overflowed
            while True:
                self._notifications.recv(_NOTIFICATION_SIZE)
        parsed = (parse_route(body, self._names) for body in dump_routes(self._dumps))
        wanted = {(route.dst, route.metric): route for route in parsed if route is not None}
        before, self._imported = self._imported, wanted
        for key, route in before.items():
            if key not in wanted:
                with contextlib.suppress(UsageError):  # it went with its device
                    self._ns.route_del(route)
        present = set(self._ns.routes())
        for route in (each for each in wanted.values() if each not in present):
            try:
                self._ns.route_replace(route)
            except UsageError as error:
                self._log.warning(
                    "cannot install a real program's route to %s: %s", route.dst, error
                )
        self._ns.kernel.wake()
