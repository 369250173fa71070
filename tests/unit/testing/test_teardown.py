"""A cluster is stopped regardless of earlier failures."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from podwire import Cluster
from podwire.emulator.base.errors import PodwireError
from podwire.testing.backends import processes


@pytest.fixture
def ended(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Collect the names of the clusters that were stopped."""
    names: list[str] = []

    async def stop(directory: Any) -> None:
        names.append(directory.name)

    async def fetch_status(_: str) -> Any:
        raise PodwireError("it does not answer")

    async def run_podwire(*_: str) -> str:
        return ""

    monkeypatch.setattr(processes, "stop", stop)
    monkeypatch.setattr(processes, "fetch_status", fetch_status)
    monkeypatch.setattr(processes, "begin_podwire", lambda *_: None)
    monkeypatch.setattr(processes, "run_podwire", run_podwire)
    monkeypatch.setattr(processes, "run_podwire_now", lambda *_: "")
    return names


def test_a_cluster_that_is_unresponsive_after_starting_is_stopped(ended: list[str]) -> None:
    with pytest.raises(PodwireError, match="it does not answer"):
        Cluster(name="silent").start(outlive=True)
    assert ended == ["silent"]


async def test_a_cluster_whose_connection_cannot_be_closed_is_stopped(ended: list[str]) -> None:
    class Connection:
        async def close(self) -> None:
            raise ConnectionResetError("gone")

    cluster: Any = Cluster(name="reset")
    cluster._connections[asyncio.get_running_loop()] = Connection()
    with pytest.raises(ConnectionResetError):
        await cluster.__aexit__(None, None, None)
    assert ended == ["reset"]
