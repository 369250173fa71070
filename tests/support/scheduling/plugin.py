"""A pytest plugin that keeps the CPUs busy during ``make test``, with additional xdist workers.

More workers than CPUs for all files would slow down the tests that compute until some of them miss
their deadlines.  So the additional workers run only listed files: ``waiting_files.txt`` has those
that leave the CPU to the others, and ``background_files.txt`` those that have no deadline in real
time and can use what the others leave.
"""

from __future__ import annotations

import enum
import fcntl
import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest
from xdist.scheduler import LoadFileScheduling

if TYPE_CHECKING:
    from collections.abc import Generator

    from xdist.remote import Producer
    from xdist.workermanage import WorkerController

# A quarter of a CPU that another process wants too: the longest test stays within its timeout.
BACKGROUND_NICENESS: Final = 5
SERIAL_MARK: Final = "mark.serial"


class Role(enum.Enum):
    REGULAR = enum.auto()
    WAITING = enum.auto()
    BACKGROUND = enum.auto()


def number_of(worker_id: str) -> int:
    return int(worker_id.removeprefix("gw"))


def role_of(config: pytest.Config, worker_id: str, count: int) -> Role:
    """Regular workers come first, and there is at least one."""
    number = number_of(worker_id)
    first_background = count - config.getoption("background_workers")
    if number < max(1, first_background - config.getoption("waiting_workers")):
        return Role.REGULAR
    return Role.WAITING if number < first_background else Role.BACKGROUND


def read_files(path: Path) -> list[str]:
    """Return the lines that are neither empty nor comments."""
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


class RoleScheduling(LoadFileScheduling):
    """Gives the additional workers only the files of their lists, in that order.

    Regular workers take listed files last, so they share what is left at the end of a run.
    """

    def __init__(self, config: pytest.Config, log: Producer) -> None:
        super().__init__(config, log)
        self._lists = {
            Role.WAITING: read_files(config.getoption("waiting_files")),
            Role.BACKGROUND: read_files(config.getoption("background_files")),
        }

    def schedule(self) -> None:
        # With fewer files than workers, the base class stops the last workers.
        nodes = sorted(self.nodes, key=lambda node: number_of(node.gateway.id))
        self.assigned_work = {node: self.assigned_work[node] for node in nodes}
        super().schedule()

    def _listed(self, role: Role) -> list[str]:
        paths = self._lists[role]
        return [file for path in paths for file in self.workqueue if file.startswith(path)]

    def _assign_work_unit(self, node: WorkerController) -> None:
        role = role_of(self.config, node.gateway.id, self.numnodes)
        if role is Role.REGULAR:
            listed = self._listed(Role.WAITING) + self._listed(Role.BACKGROUND)
            files = [file for file in self.workqueue if file not in listed] or listed
        else:
            files = self._listed(role)
        if not files:
            node.shutdown()
            return
        # The base class assigns the first file of the queue.
        self.workqueue.move_to_end(files[0], last=False)
        super()._assign_work_unit(node)


def pytest_addoption(parser: pytest.Parser) -> None:
    for role in ("waiting", "background"):
        workers = f"how many workers run only {role} files"
        parser.addoption(f"--{role}-workers", type=int, default=0, help=workers)
        parser.addoption(f"--{role}-files", type=Path, help=f"the list of the {role} files")


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> RoleScheduling:
    return RoleScheduling(config, log)


def pytest_collection_finish(session: pytest.Session) -> None:
    worker = getattr(session.config, "workerinput", None)
    if worker is None:
        return
    if role_of(session.config, worker["workerid"], worker["workercount"]) is Role.BACKGROUND:
        os.nice(BACKGROUND_NICENESS)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Let one worker compile a module while the others wait for its bytecode."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        try:
            return (yield)
        finally:
            fcntl.flock(file, fcntl.LOCK_UN)  # a forked process would keep it


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """With ``-m serial``, import only the files that contain the mark."""
    if config.getoption("markexpr") == "serial" and collection_path.match("test_*.py"):
        return SERIAL_MARK not in collection_path.read_text() or None
    return None


def pytest_itemcollected(item: pytest.Item) -> None:
    """Report a serial test that ``-m serial`` would not find, and that would thus never run."""
    if item.get_closest_marker("serial") and SERIAL_MARK not in item.path.read_text():
        error = f"write pytest.{SERIAL_MARK} in its own file"
        item.ihook.pytest_collectreport(
            report=pytest.CollectReport(item.nodeid, "failed", error, [])
        )
