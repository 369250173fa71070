"""Stored clusters for the tests of subcommands."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.cluster.spec.request import Record, Request
from podwire.cluster.state.contents import PROCESSES
from podwire.cluster.state.stored import write_record

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Path]:
    """Use an empty PODWIRE_HOME; the function stores a stopped cluster in it."""
    home = tmp_path / "home"
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    for variable in ("PODWIRE_CLUSTER", "KIND_CLUSTER_NAME"):
        monkeypatch.delenv(variable, raising=False)

    def store(name: str, **options: Any) -> Path:
        directory = home / name
        (directory / "etcd" / "wal").mkdir(parents=True)
        (directory / PROCESSES).touch()
        write_record(directory, Record(Request(**options), 40))
        return directory

    return store
