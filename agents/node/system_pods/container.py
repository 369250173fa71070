"""The program of a system container: it starts, shows and stops units of the node."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.disk_errors import message_on_machine
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.userland.shell.run import base_name
from podwire.emulator.userland.workloads.context import EXIT_SIGKILL
from podwire.emulator.userland.workloads.image import ETC_FILES, Image, PulledImage

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from contextlib import AbstractAsyncContextManager

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.core.spec import ContainerSpec
    from podwire.agents.node.program_faults import ProgramFaults
    from podwire.agents.node_base.core.system_pod import SystemContainer
    from podwire.agents.node_base.unit import Unit
    from podwire.emulator.userland.shell.context import Command
    from podwire.emulator.userland.workloads.context import ContainerContext, Program

EXIT_INVALID: Final = 1
# The node's commands that the images have in addition to those of any Linux.
TOOLS: Final = (
    *("iptables", "iptables-save", "iptables-restore", "nft", "ipset", "conntrack"),
    *("ip6tables", "ip6tables-save", "ip6tables-restore"),
    *("ip", "bridge", "ss", "sysctl", "curl", "ping"),
)


def pulled_image(
    spec: ContainerSpec, program: Program, commands: Mapping[str, Command], user: str = ""
) -> PulledImage | None:
    """Return an image in which a container's command is ``program``; None for an invalid name."""
    command = spec.command[0] if spec.command else spec.name
    image = Image(
        (spec.image,),
        size_bytes=0,
        entrypoint=(command,),
        user=user,
        style="gnu",
        programs={base_name(command): program},
        commands=commands,
        files=ETC_FILES,
    )
    with contextlib.suppress(UsageError):  # the kubelet reports the invalid name
        digest = hashlib.sha256(spec.image.encode()).hexdigest()
        return PulledImage(Reference.parse(spec.image), f"sha256:{digest}", image)
    return None


def warn(container: Container, ctx: ContainerContext, text: str) -> None:
    """Write a text to the container's log, and as an Event."""
    ctx.print_error(text)
    container.warn(text)


class DaemonContainer:
    """One container of a DaemonSet on one node, across its restarts and pods."""

    def __init__(self, programs: ProgramFaults, own: SystemContainer) -> None:
        self._programs = programs
        self._units = [programs.unit(name) for name in own.units]
        # Pods can overlap, after a forced deletion or with maxSurge; the newest has the daemons.
        self._current: ContainerContext | None = None
        self._set_held(is_held=True)
        for unit in self._units:  # it has not run yet, so it was neither started nor stopped
            unit.journal.clear()
            if unit.name == base_name(own.command[0]):
                # The kubelet already lists this daemon, as the container's process.
                unit.on_process = lambda is_running: None

    @property
    def is_crashed(self) -> bool:
        """Whether a fault keeps its only daemon down."""
        return len(self._units) == 1 and self._programs.is_crashed(self._units[0].name)

    def _set_held(self, *, is_held: bool) -> None:
        for unit in self._units:
            self._programs.hold(unit.name, is_held=is_held)

    async def run(
        self,
        ctx: ContainerContext,
        configure: Callable[[], None],
        server: AbstractAsyncContextManager[None],
    ) -> int:
        """Run the daemons and their health ``server`` until the container ends.

        A PodwireError or OSError from ``configure`` or ``server`` makes the container fail.
        """
        self._current = ctx
        self._set_held(is_held=True)
        async with contextlib.AsyncExitStack() as stack:
            try:
                configure()
                await stack.enter_async_context(server)
            except (PodwireError, OSError) as error:
                ctx.print_error(message_on_machine(error, self._programs.root))
                return EXIT_INVALID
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
