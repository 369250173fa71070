"""Applies a node's links, routes and rules to control traffic that cannot be emulated."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.net.stack.packet import TCP

if TYPE_CHECKING:
    from podwire.emulator.net.aio.shortcut import Shortcut


class HostTrafficGate:
    """Lets everything pass while the node is on the shortcut, where nothing has changed."""

    def __init__(self, shortcut: Shortcut) -> None:
        self._shortcut = shortcut
        self._kernel = shortcut.ns.kernel
        # The results of ``passes`` by its arguments, valid for one generation of the kernel.
        self._verdicts: dict[tuple[int, int, int, int, bool], bool] = {}
        self._generation = -1

    def passes(self, proto: int, src: int, dst: int, port: int, is_incoming: bool) -> bool:
        """See ``host_traffic.passes``."""
        if not self._shortcut.has_left:
            return True
        if self._generation != self._kernel.generation:
            self._generation = self._kernel.generation
            self._verdicts.clear()
        key = (proto, src, dst, port, is_incoming)
        if key not in self._verdicts:
            from podwire.agents.node.control.firewall.host_traffic import passes

            self._verdicts[key] = passes(self._kernel.root, *key[:4], is_incoming=is_incoming)
        return self._verdicts[key]

    async def until_accepted(self, src: int, dst: int, port: int) -> None:
        """Wait while the handshake of an incoming TCP connection would fail."""
        while not self.passes(TCP, src, dst, port, True):
            changed = asyncio.Event()
            self._kernel.watchers.append(changed.set)
            try:
                await changed.wait()
            finally:
                self._kernel.watchers.remove(changed.set)
