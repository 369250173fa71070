"""Pods wait for each other's files in virtual time, and have their own process state."""

from __future__ import annotations

import asyncio
import atexit
import fcntl
import os
import sqlite3
import sys
import time
from typing import TYPE_CHECKING
from unittest import mock

import pytest

import podwire
from podwire.testing.serving import loaded_settings

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
]


async def check_blocking_locks(cluster: podwire.Cluster, path: Path) -> None:
    leaders: list[str] = []
    errors: list[str] = []

    def elect() -> None:
        with path.open("w") as file:
            fcntl.lockf(file, fcntl.LOCK_EX)
            leaders.append(podwire.current_pod() or "")
            time.sleep(1000)

    async def on_the_loop() -> None:
        with path.with_suffix(".loop").open("w") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX)
            except podwire.UsageError as error:
                errors.append(str(error))
            await asyncio.sleep(1000)

    async with (
        cluster.serve(elect, name=f"{path.name}-threads", replicas=2),
        cluster.serve(
            on_the_loop, name=f"{path.name}-loop", replicas=2, may_fail=podwire.UsageError
        ),
    ):
        await asyncio.sleep(1)
        (leader,) = leaders
        async with cluster.crash(leader):
            await asyncio.sleep(0.01)
            assert len(set(leaders)) == 2
    (error,) = errors
    assert "busy file lock on the event loop" in error


async def check_busy_database(cluster: podwire.Cluster, path: Path) -> None:
    began: list[float] = []

    def write() -> None:
        database = sqlite3.connect(path, isolation_level=None)
        database.execute("BEGIN IMMEDIATE")
        began.append(time.monotonic())
        time.sleep(3)
        database.commit()
        time.sleep(1000)

    async with cluster.serve(write, name="threads", replicas=2):
        await asyncio.sleep(4)
    assert began[1] - began[0] == pytest.approx(3.05, abs=0.06)
    notes: list[str] = []

    async def on_the_loop() -> None:
        database = sqlite3.connect(path)
        try:
            database.execute("BEGIN IMMEDIATE")
        except sqlite3.OperationalError as error:
            notes.extend(error.__notes__)
        await asyncio.sleep(1000)

    async with cluster.serve(on_the_loop, name="loop", replicas=2):
        (note,) = notes
    assert "A separate process would wait" in note


async def check_process_state(cluster: podwire.Cluster) -> None:
    found: list[object] = []
    exits: list[str] = []

    async def program() -> None:
        found.append((os.environ.get("PODWIRE_MINE"), "PATH" in os.environ))
        os.environ["PODWIRE_MINE"] = "set"
        del os.environ["PATH"]
        assert ("PODWIRE_MINE" in dict(os.environ), "PATH" in dict(os.environ)) == (True, False)
        atexit.register(lambda: exits.append(f"{podwire.current_pod()} last"))
        atexit.register(exits.append, "first")
        atexit.unregister(atexit.register(lambda: exits.append("unregistered")))
        await asyncio.sleep(3)
        sys.exit(3)

    async with cluster.serve(program, name="app", replicas=2):
        assert ("PODWIRE_MINE" in os.environ, "PATH" in os.environ) == (False, True)
        async with cluster.crash("app-0"):
            await asyncio.sleep(3)
            assert exits[:2] == ["first", "app-1 last"]
            assert "app-0 last" not in exits
    assert set(found) == {(None, True)}


async def check_clearing_variables(cluster: podwire.Cluster) -> None:
    found: list[dict[str, str]] = []
    errors: list[str] = []

    async def program() -> None:
        found.append(dict(os.environ))
        with mock.patch.dict(os.environ, PODWIRE_ONLY="one", clear=True):
            found.append(dict(os.environ))
        found.append(dict(os.environ))
        try:
            os.environ.clear()
        except podwire.UsageError as error:
            errors.append(str(error))
        found.append(dict(os.environ))
        await asyncio.sleep(1000)

    of_test = dict(os.environ)
    async with cluster.serve(program, name="clearing", may_fail=podwire.UsageError):
        assert dict(os.environ) == of_test
    initial, patched, restored, cleared = found
    assert (patched, restored) == ({"PODWIRE_ONLY": "one"}, initial)
    if sys.platform == "linux":  # macOS has no clearenv()
        assert cleared == initial
        assert "del os.environ[name]" in errors[0]
    else:
        assert (cleared, errors) == ({}, [])


async def check_settings_loaded_in_a_thread(cluster: podwire.Cluster) -> None:
    found: list[str | None] = []

    async def program() -> None:
        if not found:
            await asyncio.to_thread(os.environ.update, PODWIRE_LOADED="yes")
        found.append(os.environ.get("PODWIRE_LOADED"))
        await asyncio.sleep(1000)

    with mock.patch.object(loaded_settings, "_SETTINGS", {}):
        for _ in range(2):
            async with cluster.serve(program, name="loader"):
                pass
    assert found == ["yes", "yes"]


async def check_pid_files(cluster: podwire.Cluster, directory: Path) -> None:
    files = []

    async def program() -> None:
        files.append((directory / "daemon.pid").open("w"))
        fcntl.lockf(files[-1], fcntl.LOCK_EX | fcntl.LOCK_NB)
        await asyncio.sleep(1000)

    with pytest.raises(BlockingIOError, match="put the pod's name into the path"):
        async with cluster.serve(program, name="daemon", replicas=2):
            pass
    for file in files:
        file.close()


def test_pods_are_like_processes(tmp_path: Path) -> None:
    async def main() -> None:
        async with podwire.Cluster(nodes=1, time="virtual") as cluster:
            await check_blocking_locks(cluster, tmp_path / "lock")
            await check_busy_database(cluster, tmp_path / "db")
            await check_process_state(cluster)
            await check_clearing_variables(cluster)
            await check_settings_loaded_in_a_thread(cluster)
            await check_pid_files(cluster, tmp_path)

    podwire.run(main, time="virtual")
