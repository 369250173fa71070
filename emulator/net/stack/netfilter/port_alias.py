"""Lets an allow list admit a built-in daemon by the port of the real program that it replaces.

Such a daemon listens on another port, so that the usual one stays free for users' programs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.netfilter.walk import Walker
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.stack.sandbox import rules_only

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import Chain, Table
    from podwire.emulator.net.stack.packet import Drop


class PortAlias:
    """Presents ``port`` as ``usual_port`` to a chain that admits only the latter.

    This concerns only packets between two of ``addresses``.  A rule that singles out ``port`` still
    drops them, and one that drops ``usual_port`` does not.
    """

    def __init__(self, netfilter: Netfilter, port: int, usual_port: int) -> None:
        self.addresses: Collection[int] = ()
        self._netfilter = netfilter
        self._port = port
        self._usual_port = usual_port
        self._walker = Walker(netfilter, netfilter.netns)

    def enable(self) -> None:
        """Take over the packets of the port."""
        self._netfilter.walker.by_port[self._port] = self._run

    def disable(self) -> None:
        """Treat the port like any other again."""
        self._netfilter.walker.by_port.pop(self._port, None)

    def _run(
        self, table: Table, chain: Chain, packet: Packet, in_dev: str, out_dev: str
    ) -> Drop | None:
        if not self._applies(table, chain, packet, in_dev, out_dev):
            return self._walker.run(table, chain, packet, in_dev, out_dev)
        if packet.flow is not None:
            packet.flow.cacheable = False  # a cached flow would outlast the alias
        ports = packet.sport, packet.dport
        self._present(packet, self._usual_port)
        drop = self._walker.run(table, chain, packet, in_dev, out_dev)
        packet.sport, packet.dport = ports
        return drop

    def _applies(
        self, table: Table, chain: Chain, packet: Packet, in_dev: str, out_dev: str
    ) -> bool:
        """Return whether the chain drops the port like its neighbor, but admits the usual one."""

        def verdict(port: int) -> Drop | None:
            trial = Packet(packet.data, in_dev=packet.in_dev)
            trial.ct, trial.ct_reply, trial.mark = packet.ct, packet.ct_reply, packet.mark
            self._present(trial, port)
            connection_mark = 0 if packet.ct is None else packet.ct.mark
            with rules_only(self._netfilter):
                drop = self._walker.run(table, chain, trial, in_dev, out_dev)
            if packet.ct is not None:
                packet.ct.mark = connection_mark
            return drop

        is_between_daemons = packet.src in self.addresses and packet.dst in self.addresses
        if table.name == "nat" or not is_between_daemons:
            return False
        drop = verdict(self._port)
        if drop is None or verdict(self._usual_port) is not None:
            return False
        return drop == verdict(self._port + 1)

    def _present(self, packet: Packet, port: int) -> None:
        """Change the ports that rules read, but not the packet's bytes."""
        if packet.sport == self._port:
            packet.sport = port
        if packet.dport == self._port:
            packet.dport = port
