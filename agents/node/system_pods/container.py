"""The program of a system container: it starts, shows and stops units of the node."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.userland.workloads.context import EXIT_SIGKILL

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.agents.node.program_faults import ProgramFaults
    from podwire.agents.node.units.unit import Unit
    from podwire.emulator.userland.workloads.context import ContainerContext

EXIT_INVALID: Final = 1


class DaemonContainer:
    """One container of a DaemonSet on one node, across its restarts and pods."""

    def __init__(self, programs: ProgramFaults, names: tuple[str, ...]) -> None:
        self._programs = programs
        self._units = [programs.unit(name) for name in names]
        # Pods can overlap, after a forced deletion or with maxSurge; the newest has the daemons.
        self._current: ContainerContext | None = None
        self._set_held(is_held=True)
        for unit in self._units:  # it has not run yet, so it was neither started nor stopped
            unit.journal.clear()

    @property
    def is_crashed(self) -> bool:
        """Whether a fault keeps its only daemon down."""
        return len(self._units) == 1 and self._programs.is_crashed(self._units[0].name)

    def _set_held(self, *, is_held: bool) -> None:
        for unit in self._units:
            self._programs.hold(unit.name, is_held=is_held)

    async def run(self, ctx: ContainerContext, configure: Callable[[], None]) -> int:
        """Run the daemons until the container ends; ``configure`` may raise PodwireError."""
        self._current = ctx
        self._set_held(is_held=True)
        try:
            configure()
        except PodwireError as error:
            ctx.print_error(str(error))
            return EXIT_INVALID
        with contextlib.ExitStack() as stack:
            for unit in self._units:
                stack.enter_context(self._copying_log(unit, ctx))
            self._set_held(is_held=False)
            try:
                return await self._until_end(ctx)
            finally:
                if self._current is ctx:
                    self._set_held(is_held=True)

    async def _until_end(self, ctx: ContainerContext) -> int:
        while not ctx.stop.is_set():
            if self.is_crashed:
                return EXIT_SIGKILL
            events = (ctx.stop, self._units[0].changed)
            waiting = [asyncio.create_task(each.wait(), name="system-pod") for each in events]
            try:
                await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in waiting:
                    task.cancel()
        return 0

    @contextlib.contextmanager
    def _copying_log(self, unit: Unit, ctx: ContainerContext) -> Iterator[None]:
        journal = unit.journal
        prefix = f"{unit.name}: " if len(self._units) > 1 else ""

        def copy() -> None:
            for entry in journal.entries(journal.written - 1):
                if entry.source == unit.name:
                    ctx.print_error(prefix + entry.text)

        journal.watchers.append(copy)
        try:
            yield
        finally:
            journal.watchers.remove(copy)
