"""Who may use a cluster's directory."""

from __future__ import annotations

import fcntl
import os
import shutil
import time
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.state.directory import LOCK_TRIES, ClusterDirectory
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


def test_a_concurrent_status_check_does_not_prevent_a_cluster_from_starting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    looking = os.open(tmp_path / ".c.lock", os.O_RDWR | os.O_CREAT)
    fcntl.flock(looking, fcntl.LOCK_EX)
    pauses: list[float] = []

    def pause(seconds: float) -> None:
        pauses.append(seconds)
        if len(pauses) == 2:
            fcntl.flock(looking, fcntl.LOCK_UN)

    monkeypatch.setattr(time, "sleep", pause)
    directory = ClusterDirectory("c")
    directory.acquire()
    assert len(pauses) == 2
    assert directory.is_running()
    with pytest.raises(UsageError, match="already running"):
        ClusterDirectory("c").acquire()
    assert len(pauses) == 2 + LOCK_TRIES - 1
    directory.remove()
    assert not directory.is_running()
    os.close(looking)


def test_standalone_components_are_distinguished_from_a_whole_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    whole, role, asking = (ClusterDirectory("c") for _ in range(3))
    assert not asking.is_held_by_up()
    whole.acquire()
    assert asking.is_held_by_up()
    whole.supervisor_socket.touch()
    for descriptor in whole.descriptors():
        os.close(descriptor)  # as when it is killed
    role.join()
    assert asking.is_running()
    assert not asking.is_held_by_up()
    assert not asking.supervisor_socket.exists()


@pytest.mark.parametrize("removed", [".", "c", "c/pki", ".c.lock"])
def test_a_removed_directory_is_noticed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, removed: str
) -> None:
    home = tmp_path / "home"
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    directory = ClusterDirectory("c")
    directory.acquire(["node-0"])
    assert directory.exists()
    gone = home / removed
    if gone.is_dir():
        shutil.rmtree(gone)
    else:
        gone.unlink()
    assert not directory.exists()
    directory.remove()
    assert not home.exists() or removed == ".c.lock" or list(home.iterdir()) == []


def test_a_cluster_that_lost_its_directory_does_not_touch_its_successor(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = tmp_path / "home"
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    first = ClusterDirectory("c")
    first.acquire(["node-0"])
    shutil.rmtree(home)
    second = ClusterDirectory("c")
    second.acquire(["node-0"])
    (second.path / "logs" / "supervisor.log").touch()
    assert not first.exists()
    assert first.keep_logs("gone") is None
    first.remove()
    assert second.exists()
    assert (second.path / "logs" / "supervisor.log").exists()
    # Nor does 'podwire down' take away what runs again by now.
    ClusterDirectory("c").remove_leftovers()
    assert second.exists()
    second.remove()
    assert list(home.iterdir()) == []


def test_a_home_path_that_is_not_utf8_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PODWIRE_HOME", os.fsdecode(b"/tmp/caf\xe9"))
    with pytest.raises(
        UsageError, match=r"^b'/tmp/caf\\xe9': the path is not valid UTF-8; set PODWIRE_HOME"
    ):
        ClusterDirectory("c")


def test_a_relative_home_is_the_same_from_everywhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PODWIRE_HOME", "here")
    assert ClusterDirectory("c").path == tmp_path / "here" / "c"


@pytest.mark.parametrize(
    "use", [ClusterDirectory.acquire, ClusterDirectory.join, ClusterDirectory.remove_leftovers]
)
def test_a_project_directory_is_not_treated_as_a_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, use: Callable[[ClusterDirectory], None]
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    source = tmp_path / "podwire" / "main.py"
    (source.parent / "logs").mkdir(parents=True)
    source.touch()
    with pytest.raises(
        UsageError, match=r"not belong to a cluster, such as 'main.py'; choose another"
    ):
        use(ClusterDirectory("podwire"))
    assert sorted(each.name for each in source.parent.iterdir()) == ["logs", "main.py"]


@pytest.mark.parametrize(
    "use", [ClusterDirectory.acquire, ClusterDirectory.join, ClusterDirectory.remove_leftovers]
)
@pytest.mark.parametrize(
    "file", ["pki/ca.key", "logs/app.log", "etcd/etcd.conf", "kubeconfig", "cluster.json"]
)
def test_familiar_file_names_do_not_make_a_directory_a_cluster(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    use: Callable[[ClusterDirectory], None],
    file: str,
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    mine = tmp_path / "project" / file
    mine.parent.mkdir(parents=True)
    mine.write_text("mine")
    with pytest.raises(UsageError, match="contains files that do not belong to a cluster"):
        use(ClusterDirectory("project"))
    assert mine.read_text() == "mine"


@pytest.mark.parametrize("use", [ClusterDirectory.acquire, ClusterDirectory.remove_leftovers])
def test_a_file_with_the_clusters_name_is_kept(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, use: Callable[[ClusterDirectory], None]
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    (tmp_path / "podwire").write_text("mine")
    with pytest.raises(UsageError, match="is not a directory"):
        use(ClusterDirectory("podwire"))
    assert [each.read_text() for each in tmp_path.iterdir()] == ["mine"]


def test_the_users_files_outlast_the_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path / "home"))
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "data").touch()
    notes = tmp_path / "home" / "c" / "notes.txt"
    for _ in range(2):
        directory = ClusterDirectory("c")
        directory.acquire()
        notes.touch()
        (directory.path / "etcd").symlink_to(outside)
        (directory.path / "nodes" / "node-0").symlink_to(outside)
        (directory.path / ".kubeconfig.0123456789abcdef").touch()
        directory.remove()
        assert list(directory.path.iterdir()) == [notes]
    assert (outside / "data").exists()
    notes.unlink()
    ClusterDirectory("c").remove_leftovers()
    assert list((tmp_path / "home").iterdir()) == []
