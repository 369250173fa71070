"""Files of clusters whose processes were all killed simultaneously."""

from __future__ import annotations

import tempfile
from typing import TYPE_CHECKING

from podwire.cluster.state.directory import DISPOSABLE, ClusterDirectory
from podwire.testing.backends import leftovers

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

# More than Linux gives.
NO_PROCESS = 1 << 30


def test_only_abandoned_files_are_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    clusters = {name: ClusterDirectory(name) for name in ("running", "dead", "stored")}
    for name, directory in clusters.items():
        directory.acquire()
        if name != "stored":
            (directory.path / DISPOSABLE).touch()
        if name != "running":
            directory.leave()
    mine = leftovers.create_directory()
    (tmp_path / f"{leftovers.FOLDER}{NO_PROCESS}-abc").mkdir()
    leftovers.remove_leftovers.__wrapped__()
    assert {path.name for path in (tmp_path / "home").iterdir()} == {
        "running",
        ".running.lock",
        "stored",
        ".stored.lock",
    }
    assert [path for path in tmp_path.iterdir() if path.name != "home"] == [mine]
    clusters["running"].remove()
