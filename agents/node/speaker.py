"""Answers ARP for the LoadBalancer addresses assigned to this node, like MetalLB's speaker."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.client.announcements import addresses_of, announcing_node
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.devices.base import Device

    Object = dict[str, Any]

# A new owner repeats its gratuitous ARP at this interval for 5 s, in case one is lost.
REPEAT_S: Final = 1.1
REPEATS: Final = 4


class Speaker:
    """Follows the Services' conditions; the addresses are on no interface."""

    def __init__(self, node: str, nic: Device, on_change: Callable[[list[int]], None]) -> None:
        """``node`` is the name of the Node; ``on_change`` gets all addresses that it announces."""
        self._node = node
        self._nic = nic
        self._on_change = on_change
        self._by_service: dict[str, int] = {}
        self._repeats: dict[int, asyncio.TimerHandle] = {}

    def service_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        """Handle an event of the Services' informer."""
        key, ip = key_of(new or old or {}), None
        if new is not None and announcing_node(new) == self._node:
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
        self._on_change(sorted(self._by_service.values()))

    def close(self) -> None:
        """Stop repeating announcements."""
        for ip in list(self._repeats):
            self._cancel(ip)

    def _announce(self, ip: int, repeats: int) -> None:
        self._cancel(ip)
        self._nic.ns.arp.announce(self._nic, ip)
        if repeats:
            loop = asyncio.get_running_loop()
            self._repeats[ip] = loop.call_later(REPEAT_S, self._announce, ip, repeats - 1)

    def _cancel(self, ip: int) -> None:
        if (timer := self._repeats.pop(ip, None)) is not None:
            timer.cancel()
