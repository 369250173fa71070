"""Serves ``NodeClient.walk``, and keeps the state of each walk between its rounds."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.node.control.walk.machine import ImaginedMachine
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.node_changes import ChangeKey, Deletion
from podwire.emulator.host.control.walks import Turn

if TYPE_CHECKING:
    from podwire.agents.node.services import Services
    from podwire.agents.node.uplink import Uplink
    from podwire.emulator.host.control.walks import Report
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.net.stack.kernel import Kernel

# Concurrent walks of all callers: the map, commands and tests.
MAX_WALKS: Final = 32
# How long a walk outlives its last round, if the caller has gone.
LEASE_S: Final = 60.0


class Walks:
    """The walks in which this node takes part."""

    def __init__(self, kernel: Kernel, uplink: Uplink, services: Services) -> None:
        self._kernel, self._uplink, self._services = kernel, uplink, services
        self._walks: dict[int, tuple[ImaginedMachine, asyncio.TimerHandle]] = {}
        self._last = 0

    def serve(self, call: Call) -> tuple[int, list[Report]]:
        """Take the turns of one round; return the number of the walk and the reports."""
        number, name = call.param("walk", int), self._kernel.hostname
        try:
            turns = [Turn(*each) for each in call.param("turns", list)]
        except TypeError as error:
            raise UsageError(f"invalid turn of a walk: {error}") from None
        if number:
            if number not in self._walks:
                raise PodwireError(f"{name} has no walk {number}; it may have expired")
            machine, timer = self._walks.pop(number)
            timer.cancel()
        elif len(self._walks) >= MAX_WALKS:
            raise PodwireError(f"{name} has too many running diagnoses; try again")
        else:
            pods, records = self._services.pods, call.param("records", bool)
            switch = None if pods is None else pods.imagined_switch()
            machine = ImaginedMachine(self._kernel, self._uplink, switch, records=records)
            number = self._last = self._last + 1
        if not turns:
            return number, []
        without = call.param("without", list, None)
        deletions = call.param("deletions", list, [])
        if deletions:
            reports = self._take_after(deletions, machine, turns)
        elif without:
            reports = self._take_without(without, machine, turns)
        else:
            reports = machine.take(turns)
        timer = asyncio.get_running_loop().call_later(LEASE_S, self._walks.pop, number)
        self._walks[number] = machine, timer
        return number, reports

    def _take_after(
        self, deletions: list[Any], machine: ImaginedMachine, turns: list[Turn]
    ) -> list[Report]:
        """Take turns as if commands had run; return no reports if that is impossible."""
        from podwire.agents.node.control.walk.deletions import NothingToDeleteError, hidden

        try:
            suspension = hidden(self._kernel, [Deletion(*fields) for fields in deletions])
        except TypeError as error:
            raise UsageError(f"invalid deletion of a walk: {error}") from None
        try:
            return machine.take(turns, suspension)
        except NothingToDeleteError:
            return []

    def _take_without(
        self, fields: list[Any], machine: ImaginedMachine, turns: list[Turn]
    ) -> list[Report]:
        """Take turns while a change is suspended; return no reports if that is impossible."""
        from podwire.emulator.userland.shell.changes.journal import journal_of

        try:
            key = ChangeKey(*fields)
            entry = journal_of(self._kernel).find(key.time, key.netns, key.command)
        except TypeError as error:
            raise UsageError(f"invalid change of a walk: {error}") from None
        return machine.take(turns, entry.suspended()) if entry and entry.can_be_suspended() else []
