"""A virtual cluster's start suspends garbage collection, and the run restores the thresholds."""

from __future__ import annotations

import asyncio
import gc

import pytest

import podwire
from podwire.cluster.virtual import cluster
from podwire.emulator.base.cpython.collector import DEFAULT, RUNNING, STARTING, Thresholds


@pytest.mark.parametrize(("large_from", "running"), [(1, RUNNING), (2, DEFAULT)])
def test_thresholds_during_and_after_the_start(
    large_from: int, running: Thresholds, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster, "LARGE_CLUSTER_NODES", large_from)
    seen = []

    async def main() -> None:
        asyncio.get_running_loop().call_soon(lambda: seen.append(gc.get_threshold()))
        async with podwire.Cluster(nodes=1, dns=False, time="virtual"):
            seen.append(gc.get_threshold())

    before = gc.get_threshold()
    gc.set_threshold(*DEFAULT)
    try:
        podwire.run(main, time="virtual")
        seen.append(gc.get_threshold())
    finally:
        gc.set_threshold(*before)
    assert seen == [STARTING, running, DEFAULT]
