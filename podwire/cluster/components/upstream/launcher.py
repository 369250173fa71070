"""Starts each of the real control plane's programs with its flags."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.cluster.components.upstream import commands
from podwire.cluster.components.upstream.programs import Program
from podwire.emulator.host.server_programs import find_server_programs

if TYPE_CHECKING:
    import logging
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from podwire.cluster.components.upstream.files import Files
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.supervisor.zygote import Child
    from podwire.emulator.kube.apimachinery.objects import Object


class Launcher:
    """Starts the programs as tasks of ``group``; each method returns when its process exists."""

    def __init__(
        self,
        plan: ClusterPlan,
        files: Files,
        child: Child,
        log: logging.Logger,
        group: asyncio.TaskGroup,
    ) -> None:
        self._plan = plan
        self._files = files
        self._child = child
        self._log = log
        self._group = group
        self._paths = find_server_programs(plan.spec.kubernetes)
        # Until this is set, a program that exits with an error fails the control plane.
        self.has_started = asyncio.Event()

    async def start_apiserver(self) -> None:
        """Start kube-apiserver."""
        await self._start(self._paths.apiserver, commands.apiserver_flags(self._plan, self._files))

    async def start_controller_manager(self, nodes: Sequence[Object]) -> None:
        """Start kube-controller-manager; ``nodes`` are the stored Nodes."""
        flags = commands.controller_manager_flags(self._plan, self._files, nodes)
        await self._start(self._paths.controller_manager, flags)

    async def start_scheduler(self) -> None:
        """Start kube-scheduler."""
        await self._start(self._paths.scheduler, commands.scheduler_flags(self._files))

    async def _start(self, path: Path, flags: Mapping[str, object]) -> None:
        argv, log_file = commands.command_line(path, flags), self._plan.log(path.name)
        program = Program(argv, log_file, self._log, self._child.program_changed)
        self._group.create_task(program.run(self.has_started), name=program.name)
        await program.was_spawned.wait()
        self._child.advanced(f"{program.name} was started")
