"""Runs many seeds, with one process for each cluster."""

from __future__ import annotations

import contextlib
import gc
import importlib
import itertools
import os
import pkgutil
import shutil
import signal
import tempfile
import traceback
from multiprocessing.connection import Pipe, wait
from typing import TYPE_CHECKING, Final, NoReturn

from podwire.emulator.testing.backends.leftovers import create_directory
from tests.judge.forks import fork
from tests.judge.results import Result
from tests.judge.runs import Judge

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable
    from multiprocessing.connection import Connection
    from pathlib import Path

    from tests.judge.plans import Plan
    from tests.judge.shapes import Shape

# How many plans may wait for a busy cluster, or for an earlier result.
_LOOKAHEAD: Final = 20
# Otherwise every copy of a cluster would import what it needs of these.
_PRELOADED: Final = (
    "podwire.emulator.diagnosis",
    "podwire.emulator.userland.shell.commands.kubectl",
    "podwire.emulator.userland.shell.commands.net",
    "podwire.emulator.userland.dns",
    "podwire.emulator.cluster.faults",
    "podwire.emulator.cluster.virtual",
    "podwire.agents.node.control",
)


def _preload() -> None:
    for name in _PRELOADED:
        for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
            importlib.import_module(module.name)


def _cpu_s() -> float:
    return sum(os.times()[:4])


def _serve(
    parent: Connection, shape: Shape, folder: Path, create: Callable[[Shape], Judge]
) -> NoReturn:
    try:
        os.setpgid(0, 0)  # the parent kills the group
        tempfile.tempdir = tempfile.mkdtemp(dir=folder)
        judge, error = None, ""
        try:
            judge = create(shape)
        except Exception:
            error = f"the cluster did not start:\n{traceback.format_exc()}"
        gc.freeze()  # a collection would copy every page
        gc.disable()
        while True:
            plan, before_s = parent.recv(), _cpu_s()
            result = Result(plan.seed, shape.name, plan.families, error=error)
            try:
                result = judge.run(plan) if judge else result
            except Exception:
                result.error = traceback.format_exc()
            result.cpu_s = round(_cpu_s() - before_s, 2)
            parent.send(result)
    finally:
        os._exit(1)


def run_plans(
    plans: Iterable[Plan], jobs: int = 1, create: Callable[[Shape], Judge] = Judge
) -> Generator[Result]:
    """Yield the results in the order of the plans; at most ``jobs`` run concurrently."""
    _preload()
    folder, upcoming = create_directory(), iter(plans)
    servers: dict[str, Connection] = {}
    pids: list[int] = []
    window: list[Plan] = []
    busy: dict[Connection, int] = {}
    done: dict[int, Result] = {}

    def server_of(shape: Shape) -> Connection:
        if shape.name not in servers:
            servers[shape.name], theirs = Pipe()
            if not (pid := fork()):
                for each in servers.values():
                    each.close()
                _serve(theirs, shape, folder, create)
            pids.append(pid)
            theirs.close()
        return servers[shape.name]

    try:
        while window := [*window, *itertools.islice(upcoming, _LOOKAHEAD - len(window))]:
            for plan in window:
                is_new = plan.seed not in done and plan.seed not in busy.values()
                if is_new and len(busy) < jobs and (server := server_of(plan.shape)) not in busy:
                    server.send(plan)
                    busy[server] = plan.seed
            for server in wait([*busy]):
                done[busy.pop(server)] = server.recv()
            while window and window[0].seed in done:
                yield done.pop(window.pop(0).seed)
    finally:
        for pid in pids:
            with contextlib.suppress(OSError):
                os.killpg(pid, signal.SIGKILL)
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
        for server in servers.values():
            server.close()
        shutil.rmtree(folder, ignore_errors=True)
