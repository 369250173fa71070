"""Answers ARP and NDP for this node's LoadBalancer addresses, like MetalLB's speaker."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.kube.client.announcements import (
    addresses_of,
    announced_condition,
    announcement_of,
)
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.metallb.layer2 import Overrides
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.netns import NetNs

# A new owner repeats its announcement at this interval for 5 s, in case one is lost.
REPEAT_S: Final = 1.1
REPEATS: Final = 4


class Speaker:
    """Follows the Services' conditions, unless overridden; the addresses are on no interface."""

    def __init__(self, config: NodeConfig, namespace: NetNs, control: Connector) -> None:
        self._config = config
        self._ns = namespace
        self._control = control
        self._changed = asyncio.Event()
        # The Services that have a condition, and what is called when they change.
        self.services: dict[str, Object] = {}
        self.on_change: Callable[[], None] = lambda: None
        self._overrides: Overrides = {}
        self._is_active = True
        # Each Service's addresses, the interfaces that answer for it, and its condition's node.
        self._by_service: dict[str, tuple[list[int], list[str], str]] = {}
        self._repeats: dict[int, asyncio.TimerHandle] = {}

    def service_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        """Handle an event of the Services' informer."""
        key = key_of(new or old or {})
        if new is not None and announced_condition(new):
            self.services[key] = new
        elif self.services.pop(key, None) is None:
            return
        self._update(key)
        self.on_change()

    def override(self, overrides: Overrides, *, is_active: bool, repeats: bool = False) -> None:
        """Deviate from the conditions; ``repeats`` announces the addresses that stay again."""
        if repeats or (overrides, is_active) != (self._overrides, self._is_active):
            self._overrides, self._is_active = overrides, is_active
            for key in self.services:
                self._update(key, repeats=repeats)

    def answered(self) -> Mapping[str, list[str]]:
        """Return the interfaces of each Service for which the node answers; none means all."""
        return {key: each[1] for key, each in self._by_service.items()}

    def _wanted(self, key: str) -> tuple[list[int], list[str], str] | None:
        if not self._is_active or (service := self.services.get(key)) is None:
            return None
        announcement = announcement_of(service)
        appointed = announcement.node
        overridden, interfaces = self._overrides.get(key, (None, None))
        if overridden != appointed:
            is_own = appointed == self._config.kubernetes_name
            interfaces = list(announcement.interfaces) if is_own else None
        ips: list[int] = [*filter(None, map(address_or_none, addresses_of(service)))]
        return None if interfaces is None else (ips, interfaces, appointed)

    def _update(self, key: str, *, repeats: bool = False) -> None:
        wanted, former = self._wanted(key), self._by_service.get(key)
        if wanted == former and not (repeats and wanted):
            return
        if wanted is None:
            del self._by_service[key]
        else:
            self._by_service[key] = wanted
        for ip in dict.fromkeys(ip for each in (former, wanted) if each for ip in each[0]):
            self._answer(ip)
        self._changed.set()

    def _answer(self, ip: int) -> None:
        """Answer on the interfaces of all Services that share an address, if any are left."""
        resolver = self._ns.layer(ip).resolver
        resolver.stop_answering(ip)
        self._cancel(ip)
        lists = [names for ips, names, _ in self._by_service.values() if ip in ips]
        nics = [
            self._ns.device(nic.name)
            for nic in self._config.machine.interfaces
            if any(not names or nic.name in names for names in lists)
        ]
        for nic in nics:
            resolver.answer_for(nic, ip)
        if nics:
            self._announce(ip, nics, REPEATS)

    async def run(self) -> None:
        """Report the announced addresses to the cluster's topology, until cancelled."""
        try:
            while await self._changed.wait():
                self._changed.clear()
                await self._report()
        finally:
            for ip in list(self._repeats):
                self._cancel(ip)

    async def _report(self) -> None:
        address = str(self._config.control_socket.with_stem("supervisor"))
        addresses = [*dict.fromkeys(ip for ips, *_ in self._by_service.values() for ip in ips)]
        # A node that was started separately has no supervisor.
        with contextlib.suppress(PodwireError, OSError):
            async with SupervisorClient(address, self._control) as supervisor:
                await supervisor.set_floating(self._config.name, addresses)

    def _announce(self, ip: int, nics: list[Device], repeats: int) -> None:
        self._cancel(ip)
        for nic in nics:
            self._ns.layer(ip).resolver.announce(nic, ip)
        if repeats:
            loop = asyncio.get_running_loop()
            self._repeats[ip] = loop.call_later(REPEAT_S, self._announce, ip, nics, repeats - 1)

    def _cancel(self, ip: int) -> None:
        if (timer := self._repeats.pop(ip, None)) is not None:
            timer.cancel()
