"""What ARP and neighbor discovery have in common."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.packet import Drop, DropReason

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.ip.layer import IpLayer

USER_HZ: Final = 100  # the unit of proxy_delay
# Addresses that programs of one namespace answer for with ``answer_for``.
MAX_ANSWERED: Final = 65536


class Resolver(ABC):
    """Resolves the next hops of one IP version for the neighbor table, and answers requests.

    ``protocol`` and ``reply_name`` are for messages.
    """

    def __init__(self, layer: IpLayer, protocol: str, reply_name: str) -> None:
        self._layer = layer
        self._ns = layer.ns
        self.protocol = protocol
        self.reply_name = reply_name
        self._delayed = 0
        self._answered: dict[int, list[Device]] = {}

    @abstractmethod
    def solicit(self, dev: Device, target: int, to: bytes | None, source: int) -> None:
        """Request ``target`` from the MAC address ``to``, or from all hosts.

        ``source`` is that of the waiting packet, or 0.
        """

    @abstractmethod
    def announce(self, dev: Device, ip: int) -> None:
        """Send an unsolicited message that moves ``ip`` to ``dev`` in the neighbors' caches."""

    def answer_for(self, dev: Device, ip: int) -> None:
        """Reply to requests on ``dev`` for an address that is on no interface."""
        if ip not in self._answered and len(self._answered) >= MAX_ANSWERED:
            raise UsageError(
                f"cannot answer {self.protocol} for more than {MAX_ANSWERED} addresses"
            )
        devices = self._answered.setdefault(ip, [])
        if dev not in devices:
            devices.append(dev)
        dev.address_added(ip)

    def stop_answering(self, ip: int) -> None:
        """Undo ``answer_for`` on all devices; unknown addresses are ignored."""
        self._answered.pop(ip, None)

    def answers(self, ip: int) -> bool:
        """Report whether an address is local, or a program answers for it."""
        return ip in self._answered or self._ns.is_local(ip)

    def _reply_later(self, dev: Device, reply: Callable[[], None]) -> None:
        """Wait up to proxy_delay, so that the address's owner can reply first (pneigh_enqueue)."""
        ns = self._ns
        delay = self._layer.neigh_sysctl("proxy_delay", dev.name)
        if not delay:
            reply()
            return
        if self._delayed > self._layer.neigh_sysctl("proxy_qlen", dev.name):
            queued = f"{self._delayed} proxy {self.protocol} replies are queued"
            ns.count_drop(
                Drop(DropReason.QUEUE_FULL, f"dev {dev.name}: {queued} (proxy_qlen)"), None
            )
            return
        self._delayed += 1
        kernel = ns.kernel

        def expire() -> None:
            self._delayed -= 1
            if ns.devices.get(dev.name) is dev:
                reply()

        kernel.timers.at(kernel.clock() + kernel.rng.random() * delay / USER_HZ, expire)
