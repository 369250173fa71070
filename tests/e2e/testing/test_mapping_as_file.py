"""A mapping reaches ``podwire up`` through a temporary file, which the user never notices."""

from __future__ import annotations

import tempfile
from typing import TYPE_CHECKING

import pytest

import podwire

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_a_mapping_starts_processes(
    home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(podwire.UsageError, match=r"^network\.leaseDuration: 'soon'"):
        podwire.Cluster({"network": {"leaseDuration": "soon"}}).start()
    with podwire.SyncCluster({"nodes": [{"name": "edge"}], "dns": False}) as cluster:
        assert cluster.nodes == ("edge",)
        assert not [*tmp_path.rglob("cluster.json")]
