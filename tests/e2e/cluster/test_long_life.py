"""A cluster's memory and disk use do not grow with the number of changes."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.support.cluster.cluster_months import Months, Size, measure, start_apart
from tests.support.harness import Podwire

if TYPE_CHECKING:
    from collections.abc import Iterator

PODS = 20
# A day's changes in bytes: few revisions of large objects take a fraction of the time.
TEXT_BYTES = 12_000
FIRST_REVISIONS, MORE_REVISIONS = 1200, 4400


@pytest.fixture
def podwire(tmp_path: Path) -> Iterator[Podwire]:
    cluster = Podwire(tmp_path, "long-life")
    start_apart(cluster)
    yield cluster
    cluster.podwire("down")


@pytest.mark.thorough
@pytest.mark.slow
def test_many_changes_do_not_grow_memory_or_disk_use(podwire: Podwire) -> None:
    months = Months(podwire, TEXT_BYTES)

    async def live() -> tuple[Size, Size]:
        await months.live(PODS, FIRST_REVISIONS)
        first = measure(months.status)
        await months.live(PODS, MORE_REVISIONS)
        return first, measure(months.status)

    first, last = asyncio.run(live())
    for role, kib in last.memory.items():
        assert kib < 1.1 * first.memory[role], (first, last)
    # All changes were 67 MB; a log of a tenth of the snapshot may stay, in whole blocks.
    assert last.disk < 1.2 * first.disk, (first, last)
    logs = Path(months.status["directory"], "logs").glob("*.log")
    assert [line for log in logs for line in log.read_text().splitlines() if "pod-" in line] == []
    assert all(node["restarts"] == 0 for node in podwire.status()["nodes"])
