"""Subcommands on a cluster that is still starting."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from typing import TYPE_CHECKING

import pytest

from podwire.cli.main import main
from podwire.cluster.client.shutdown import begin_to_stop, stop
from podwire.cluster.state.directory import ClusterDirectory
from podwire.emulator.host.sockets.control import Call, ControlServer

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def starting(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    """The directory of a cluster whose supervisor has not begun to listen."""
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    directory = ClusterDirectory("c")
    directory.acquire()
    return directory


@pytest.mark.slow
async def test_down_waits_for_a_cluster_that_is_just_starting(starting: ClusterDirectory) -> None:
    async def down(call: Call) -> None:
        starting.remove()

    stopping = asyncio.create_task(stop(ClusterDirectory("c")))
    await asyncio.sleep(0)
    assert starting.is_running()
    server = ControlServer({"down": down}, logging.getLogger("test"))
    await server.listen(str(starting.supervisor_socket))
    async with asyncio.timeout(60):
        await stopping
    assert not starting.path.exists()
    await server.close()


async def test_stop_kills_a_supervisor_that_can_only_delete_its_state(
    starting: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first release serves ``down``, but not ``stop``."""

    async def status(call: Call) -> object:
        return {"supervisor": {"pid": 4242}}

    signalled: list[tuple[int, int]] = []
    monkeypatch.setattr(os, "kill", lambda *arguments: signalled.append(arguments))
    server = ControlServer({"status": status}, logging.getLogger("test"))
    await server.listen(str(starting.supervisor_socket))
    assert await begin_to_stop(starting, keep=True)
    assert signalled == [(4242, signal.SIGKILL)]
    await server.close()


def test_status_reports_that_a_cluster_is_starting(
    starting: ClusterDirectory, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["status", "--name", "c"]) == 2
    said = "podwire: cluster 'c' is still starting or is shutting down\n"
    assert capsys.readouterr().err == said
    starting.remove()


def test_an_unknown_name_gets_a_list_of_running_clusters(
    starting: ClusterDirectory, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["status"]) == 2
    assert (
        "no cluster 'podwire' is running (running: c; select one with --name)"
        in capsys.readouterr().err
    )
    starting.remove()
