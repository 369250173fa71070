"""The error of a connection that has ended names the lost machine, even if that is known late."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cli import running_cluster
from podwire.cluster.client import status
from podwire.emulator.host.sockets.control import DisconnectedError

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

LOST = "machine b has not responded for 5 s"


def test_the_status_is_read_until_it_shows_the_loss(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    reports = iter(["", "", LOST])

    async def fetch_status(cluster: str) -> dict[str, object]:
        return {"machines": [{"lost": next(reports)}]}

    (tmp_path / running_cluster.ROSTER).touch()
    monkeypatch.setattr(running_cluster, "cluster_directory", lambda cluster: tmp_path)
    monkeypatch.setattr(status, "fetch_status", fetch_status)
    monkeypatch.setattr(status, "LOSS_REPORT_S", 0)
    error = DisconnectedError("the process disconnected")
    assert running_cluster.with_lost_machines(error, "shop") == f"the process disconnected; {LOST}"
