"""Runs many seeds.

Each kind of cluster starts once, in a server process.  The server forks for each block of seeds,
and that copy is customized once and then forked for each run.
"""

from __future__ import annotations

import contextlib
import functools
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

from podwire import features
from podwire.testing.backends.leftovers import create_directory
from tests.generated.diagnosis.forks import LIMIT_S, CopyError, cpu_limit, cpu_s, fork
from tests.generated.diagnosis.results import Result
from tests.generated.diagnosis.runs import Judge
from tests.generated.workers import STOP_SIGNALS

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable
    from multiprocessing.connection import Connection
    from pathlib import Path

    from tests.generated.diagnosis.plans import Plan
    from tests.generated.diagnosis.shapes import Shape

# The CPU time after which a run "does not end"; a typical run takes 4 s.
RUN_CPU_LIMIT_S: Final = 60
# How many blocks may wait for a busy cluster, or for an earlier result.
_LOOKAHEAD: Final = 8
# Otherwise every copy of a cluster would import what it needs of these.
_PRELOADED: Final = (
    "podwire.diagnosis",
    "podwire.emulator.userland.shell.commands.kubectl",
    "podwire.emulator.userland.shell.commands.net",
    "podwire.emulator.userland.dns",
    "podwire.cluster.faults",
    "podwire.cluster.virtual",
    "podwire.agents.node.control",
)


def _preload() -> None:
    features.load("controllers", "yaml")
    for name in _PRELOADED:
        for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
            importlib.import_module(module.name)


def _failed(plan: Plan, error: str) -> Result:
    result = Result(plan.seed, plan.shape.name, plan.families, error=error)
    result.customizations = plan.customizations
    return result


def _run_block(
    judge: Judge, plans: list[Plan], parent: Connection, overhead_s: float, cpu_limit_s: float
) -> None:
    """Customize this copy of the cluster, and send the result of each plan."""
    before_s = cpu_s() - overhead_s
    judge.customize(plans[0])
    for plan in plans:
        try:
            with cpu_limit(cpu_limit_s):
                result = judge.run(plan)
        except Exception:
            result = _failed(plan, traceback.format_exc())
        result.cpu_s, before_s = round(cpu_s() - before_s, 2), cpu_s()
        parent.send(result)


def _serve(
    parent: Connection,
    shape: Shape,
    folder: Path,
    create: Callable[[Shape], Judge],
    cpu_limit_s: float,
) -> NoReturn:
    """Respond to each block with its results, and then with the error of the missing ones."""
    try:
        os.setpgid(0, 0)  # the parent kills the group
        for each in STOP_SIGNALS:
            signal.signal(each, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
        tempfile.tempdir = tempfile.mkdtemp(dir=folder)
        judge, error = None, ""
        try:
            judge = create(shape)
        except Exception:
            error = f"the cluster did not start:\n{traceback.format_exc()}"
        gc.freeze()  # a collection would copy every page
        gc.disable()
        overhead_s = cpu_s()
        while True:
            plans = parent.recv()
            if judge:
                block = functools.partial(_run_block, judge, plans, parent, overhead_s, cpu_limit_s)
                error, overhead_s = "", 0
                try:
                    judge.healthy.call(block, LIMIT_S * len(plans))
                except CopyError as raised:
                    error = str(raised)
            parent.send(error)
    finally:
        os._exit(1)


def run_plans(
    plans: Iterable[Plan],
    jobs: int = 1,
    create: Callable[[Shape], Judge] = Judge,
    cpu_limit_s: float = RUN_CPU_LIMIT_S,
) -> Generator[Result]:
    """Yield the results in the order of the plans; at most ``jobs`` run concurrently."""
    _preload()
    folder = create_directory()
    blocks = ([*block] for _, block in itertools.groupby(plans, lambda plan: plan.block))
    servers: dict[str, Connection] = {}
    pids: list[int] = []
    # The blocks that have not begun, and the plans whose results have not been yielded.
    waiting: list[list[Plan]] = []
    due: list[Plan] = []
    # The plans for which each server still owes a result.
    busy: dict[Connection, list[Plan]] = {}
    done: dict[int, Result] = {}

    def server_of(shape: Shape) -> Connection:
        if shape.name not in servers:
            servers[shape.name], theirs = Pipe()
            # A signal must not begin the cleanup before the child is in ``pids``.
            signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
            if not (pid := fork()):
                for each in servers.values():
                    each.close()
                _serve(theirs, shape, folder, create, cpu_limit_s)
            pids.append(pid)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
            theirs.close()
        return servers[shape.name]

    try:
        while True:
            for block in itertools.islice(blocks, _LOOKAHEAD - len(waiting)):
                waiting.append(block)
                due += block
            if not due:
                return
            for block in [*waiting]:
                if len(busy) < jobs and (server := server_of(block[0].shape)) not in busy:
                    server.send(block)
                    busy[server] = [*block]
                    waiting.remove(block)
            for server in wait([*busy]):
                if isinstance(message := server.recv(), Result):
                    done[busy[server].pop(0).seed] = message
                else:
                    done |= {each.seed: _failed(each, message) for each in busy.pop(server)}
            while due and due[0].seed in done:
                yield done.pop(due.pop(0).seed)
    finally:
        for pid in pids:
            with contextlib.suppress(OSError):
                os.killpg(pid, signal.SIGKILL)
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
        for server in servers.values():
            server.close()
        shutil.rmtree(folder, ignore_errors=True)
