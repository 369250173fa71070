"""A lasting run queue on the host extends a node's timeouts, although the node runs on time."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from podwire.agents.gossip.core.running_time import RunningTime
from podwire.emulator.base.host_resources import other_runnable_per_cpu

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.parametrize(
    ("readings", "patience"),
    [
        pytest.param([2] * 9, 1, id="each CPU has two other threads"),
        pytest.param([0, 9, 9, 9, 0, 0], 1, id="a burst"),
        pytest.param([3] * 4, 3, id="three threads for each CPU"),
        pytest.param([50] * 9, 4, id="the limit"),
        pytest.param([3] * 9 + [0] * 4, 1, id="the load has ended"),
    ],
)
def test_patience_follows_the_run_queue(readings: list[float], patience: float) -> None:
    time = RunningTime(0.0)
    for reading in readings:
        time.host_load.add_reading(reading, 0.0)
    assert (time.patience, time.is_starved) == (patience, False)


def test_the_run_queue_is_read_without_the_reader(tmp_path: Path) -> None:
    assert other_runnable_per_cpu(tmp_path) == 0
    (tmp_path / "proc").mkdir()
    (tmp_path / "proc/loadavg").write_text(f"0.1 0.2 0.3 {3 * os.cpu_count() + 1}/250 4242\n")
    assert other_runnable_per_cpu(tmp_path) == 3
