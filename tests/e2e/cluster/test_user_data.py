"""Nothing deletes a cluster or a file that the user did not name."""

from __future__ import annotations

import os
import subprocess
from typing import TYPE_CHECKING

import pytest

from podwire import Cluster, SyncCluster
from podwire.emulator.base.errors import UsageError
from podwire.testing.backends.leftovers import remove_leftovers
from tests.support.harness import Podwire

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e


@pytest.fixture
def mine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Podwire]:
    """A running cluster that started as disposable."""
    podwire = Podwire(tmp_path, f"mine{os.getpid()}")
    monkeypatch.setenv("PODWIRE_HOME", str(podwire.home))
    podwire.podwire("up", "--nodes=1", "--no-dns", "--detach", "--fresh", "--with-parent")
    podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
    yield podwire
    podwire.podwire("down")


def try_to_take_the_name(podwire: Podwire) -> None:
    with pytest.raises(UsageError, match="already"), SyncCluster(name=podwire.name):
        pass
    cluster = Cluster(name=podwire.name)
    with pytest.raises(UsageError, match="already"):
        cluster.start()
    cluster.stop()
    demo = podwire.podwire("demo", check=False)
    assert (demo.code, "already" in demo.err) == (2, True)


def test_a_stopped_cluster_is_kept_until_it_is_removed_by_name(mine: Podwire) -> None:
    mine.kubectl("create", "configmap", "precious")
    notes = mine.home / mine.name / "notes.txt"
    notes.touch()
    damaged = "/etc/cni/net.d/00-empty.conf"
    mine.node("node-0", "touch", damaged)
    mine.podwire("stop")
    remove_leftovers.__wrapped__()
    try_to_take_the_name(mine)
    mine.podwire("start", "--with-parent")
    assert mine.node("node-0", "ls", damaged).out.strip() == damaged
    try_to_take_the_name(mine)
    mine.kubectl("get", "configmap", "precious")
    assert "did not create it: notes.txt" in mine.podwire("down").out
    assert list(notes.parent.iterdir()) == [notes]


def test_a_directory_mounted_in_a_node_is_not_emptied(mine: Podwire, tmp_path: Path) -> None:
    source, point = tmp_path / "my data", mine.home / mine.name / "nodes" / "node-0" / "my data"
    source.mkdir()
    point.mkdir()
    (source / "file").touch()
    if subprocess.run(["mount", "--bind", source, point], capture_output=True).returncode:
        pytest.skip("this user cannot mount")
    try:
        assert f"{point} is a mount point" in mine.podwire("down", check=False).err
        assert (source / "file").exists()
    finally:
        subprocess.run(["umount", point], check=True)
