"""Answers ARP for the LoadBalancer addresses assigned to this node, like MetalLB's speaker."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.kube.client.announcements import addresses_of, announcing_node
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from podwire.agents.node.config import NodeConfig
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.stack.devices.base import Device

# A new owner repeats its gratuitous ARP at this interval for 5 s, in case one is lost.
REPEAT_S: Final = 1.1
REPEATS: Final = 4


class Speaker:
    """Follows the Services' conditions; the addresses are on no interface."""

    def __init__(self, config: NodeConfig, nic: Device, control: Connector) -> None:
        self._config = config
        self._nic = nic
        self._control = control
        self._changed = asyncio.Event()
        self._by_service: dict[str, int] = {}
        self._repeats: dict[int, asyncio.TimerHandle] = {}

    def service_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        """Handle an event of the Services' informer."""
        key, ip = key_of(new or old or {}), None
        if new is not None and announcing_node(new) == self._config.kubernetes_name:
            ip = address_or_none(next(iter(addresses_of(new)), ""))
        former = self._by_service.get(key)
        if ip == former:
            return
        if former is not None:
            del self._by_service[key]
            if former not in self._by_service.values():
                self._nic.ns.arp.stop_answering(former)
                self._cancel(former)
        if ip is not None:
            self._by_service[key] = ip
            self._nic.ns.arp.answer_for(self._nic, ip)
            self._announce(ip, REPEATS)
        self._changed.set()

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
        # A node that was started separately has no supervisor.
        with contextlib.suppress(PodwireError, OSError):
            async with SupervisorClient(address, self._control) as supervisor:
                await supervisor.set_floating(self._config.name, [*self._by_service.values()])

    def _announce(self, ip: int, repeats: int) -> None:
        self._cancel(ip)
        self._nic.ns.arp.announce(self._nic, ip)
        if repeats:
            loop = asyncio.get_running_loop()
            self._repeats[ip] = loop.call_later(REPEAT_S, self._announce, ip, repeats - 1)

    def _cancel(self, ip: int) -> None:
        if (timer := self._repeats.pop(ip, None)) is not None:
            timer.cancel()
