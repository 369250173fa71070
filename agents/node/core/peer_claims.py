"""Decides which machine is at a host socket that several are reported at.

Reports outlive their machines, and a restarted machine may get the host address of a stopped one.
So the newest claim wins.  An older one applies again when the newer ones are withdrawn.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.emulator.net.link import Address


class PeerClaims:
    """The last report of each machine; the cost of a change does not grow with their number."""

    def __init__(self, own: Address, *, shared_host: bool) -> None:
        """No claim of this machine's ``own`` socket wins.  Ports matter only on a shared host."""
        self._shared_host = shared_host
        self._own = own if shared_host else own[0]
        # The winning claims by emulated address, and those addresses by socket.
        self._winners: dict[int, UnderlayEntry] = {}
        self._owners: dict[str | Address, int] = {}
        # The other claims, the oldest of a socket first.
        self._displaced: dict[int, UnderlayEntry] = {}

    def apply(
        self, up: Sequence[UnderlayEntry], removed: Sequence[UnderlayEntry]
    ) -> tuple[list[UnderlayEntry], list[UnderlayEntry]]:
        """Withdraw ``removed``, then add ``up``, whose newest claim is last.

        Return the entries to set, and those to delete before that: the previous entries of the
        machines that have lost their sockets or have moved.
        """
        before: dict[int, UnderlayEntry | None] = {}
        for entry in removed:
            self._withdraw(entry.ip_number, before)
        for entry in up:
            self._withdraw(entry.ip_number, before)
            self._claim(entry, before)
        current = [self._winners[ip] for ip in before if ip in self._winners]
        outdated = [
            old
            for ip, old in before.items()
            if old is not None and self._owners.get(self._socket(old)) != ip
        ]
        return current, outdated

    def _socket(self, entry: UnderlayEntry) -> str | Address:
        return (entry.underlay, entry.carrier_port) if self._shared_host else entry.underlay

    def _withdraw(self, ip: int, before: dict[int, UnderlayEntry | None]) -> None:
        self._displaced.pop(ip, None)
        if (old := self._winners.pop(ip, None)) is None:
            return
        before.setdefault(ip, old)
        socket = self._socket(old)
        del self._owners[socket]
        if waiting := [each for each in self._displaced.values() if self._socket(each) == socket]:
            self._claim(self._displaced.pop(waiting[-1].ip_number), before)

    def _claim(self, entry: UnderlayEntry, before: dict[int, UnderlayEntry | None]) -> None:
        ip, socket = entry.ip_number, self._socket(entry)
        if socket == self._own:
            return
        if (owner := self._owners.get(socket)) is not None:
            self._displaced[owner] = self._winners.pop(owner)
            before.setdefault(owner, self._displaced[owner])
        before.setdefault(ip, None)
        self._winners[ip], self._owners[socket] = entry, ip
