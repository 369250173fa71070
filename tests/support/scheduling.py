"""A pytest plugin: additional xdist workers that run only the files that mostly wait for timers.

More workers than CPUs for all files would slow down the tests that compute until some of them miss
their deadlines.  ``waiting_files.txt`` lists the files that leave the CPU to the others.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from xdist.scheduler import LoadFileScheduling

if TYPE_CHECKING:
    import pytest
    from xdist.remote import Producer
    from xdist.workermanage import WorkerController


def read_files(path: Path) -> list[str]:
    """Return the lines that are neither empty nor comments."""
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


class WaitingScheduling(LoadFileScheduling):
    """Gives the last ``--waiting-workers`` workers only waiting files, in the order of the list.

    The other workers take waiting files last, so they share what is left at the end of a run.
    """

    def __init__(self, config: pytest.Config, log: Producer) -> None:
        super().__init__(config, log)
        self._busy_workers = max(1, self.numnodes - config.getoption("waiting_workers"))
        self._waiting = read_files(config.getoption("waiting_files"))

    def _assign_work_unit(self, node: WorkerController) -> None:
        files = [file for file in self._waiting if file in self.workqueue]
        if self.nodes.index(node) < self._busy_workers:
            files = [file for file in self.workqueue if file not in files] or files
        if not files:
            node.shutdown()
            return
        # The base class assigns the first file of the queue.
        self.workqueue.move_to_end(files[0], last=False)
        super()._assign_work_unit(node)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--waiting-workers", type=int, help="how many workers run only waiting files")
    parser.addoption("--waiting-files", type=Path, help="the list of the waiting files")


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> WaitingScheduling:
    return WaitingScheduling(config, log)
