"""Where a cluster's control sockets are, also below a directory with a long path."""

from __future__ import annotations

import errno
import os
import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.names import ROLES
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.sockets import LONGEST_NAME, create_socket_directory
from podwire.emulator.base.control_frames import MAX_UNIX_PATH
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.fixture
def deep(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A home in which no unix socket's path is short enough."""
    home = tmp_path / ("d" * 100)
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    yield home
    for folder in _short_folders(home):
        shutil.rmtree(folder, ignore_errors=True)


def _short_folders(home: Path) -> list[Path]:
    return [Path(os.readlink(run)) for run in home.glob("*/run") if run.is_symlink()]


def test_short_paths_stay_in_the_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    with tempfile.TemporaryDirectory(prefix="pw-") as home:
        monkeypatch.setenv("PODWIRE_HOME", home)
        directory = ClusterDirectory("c")
        directory.acquire(["node-0"])
        assert directory.sockets == Path(home, "c", "run")
        assert not directory.sockets.is_symlink()
        directory.remove()


@pytest.mark.slow
def test_long_paths_are_redirected_to_a_private_directory(deep: Path) -> None:
    directory = ClusterDirectory("c")
    directory.acquire(["node-0"])
    folder = directory.sockets
    assert folder.stat().st_mode & 0o777 == 0o700
    assert ClusterDirectory("c").sockets == folder
    name = LONGEST_NAME * "n"
    spec = load_spec(f"nodes: [{name}]\nnetwork: calico")
    plan = make_plan(spec, directory.path, 77, folder)
    bird_ctl = Path(plan.network_status(plan.nodes[0])["bird_ctl"])
    for path in (bird_ctl, plan.socket(name), plan.socket("supervisor")):
        assert path.parent == folder
        assert len(os.fsencode(path)) <= MAX_UNIX_PATH
    (folder / "supervisor.sock").touch()
    directory.remove()
    assert not folder.exists()
    assert list(deep.iterdir()) == []


def test_what_a_dead_cluster_left_goes_with_its_folder(deep: Path) -> None:
    first = ClusterDirectory("c")
    first.acquire(ROLES)
    folder = first.sockets
    (folder / "supervisor.sock").touch()
    for descriptor in first.descriptors():
        os.close(descriptor)  # as when its process is killed
    second = ClusterDirectory("c")
    second.acquire(ROLES)
    assert second.sockets != folder
    assert not folder.exists()
    second.remove()


@pytest.mark.parametrize("removed", [".", "c"])
def test_the_folder_goes_with_a_directory_that_was_removed_before(deep: Path, removed: str) -> None:
    directory = ClusterDirectory("c")
    directory.acquire(ROLES)
    folder = directory.sockets
    shutil.rmtree(deep / removed)
    assert folder.exists()
    directory.remove()
    assert not folder.exists()


def test_components_of_one_cluster_share_the_directory_and_recreate_it(deep: Path) -> None:
    first, second = ClusterDirectory("c"), ClusterDirectory("c")
    first.join(ROLES)
    folder = first.sockets
    folder.rmdir()  # as what cleans /tmp does
    second.join(ROLES)
    assert second.sockets == folder
    assert folder.stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("removed", [False, True])
def test_the_last_component_removes_the_directory(deep: Path, removed: bool) -> None:
    first, second = ClusterDirectory("c"), ClusterDirectory("c")
    first.join()
    second.join()
    folder = first.sockets
    if removed:
        shutil.rmtree(deep)
    first.leave()
    assert folder.exists()
    second.leave()
    assert not folder.exists()
    third = ClusterDirectory("c")
    third.join()
    assert third.sockets.exists()
    third.leave()


@pytest.mark.parametrize("mode", [0o755, 0o770])
def test_a_directory_accessible_to_other_users_is_rejected_and_kept(deep: Path, mode: int) -> None:
    directory = ClusterDirectory("c")
    directory.join(ROLES)
    folder = directory.sockets
    folder.chmod(mode)
    for use in (lambda: ClusterDirectory("c").join(ROLES), lambda: ClusterDirectory("c").sockets):
        with pytest.raises(UsageError, match="no longer belongs to the cluster; remove "):
            use()
    directory.remove()
    assert folder.exists()
    assert not directory.path.exists()
    folder.rmdir()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a folder somebody else's")
def test_a_directory_owned_by_another_user_is_rejected_and_kept(deep: Path) -> None:
    directory = ClusterDirectory("c")
    directory.join(ROLES)
    folder = directory.sockets
    os.chown(folder, 65534, 65534)
    with pytest.raises(UsageError, match="no longer belongs to the cluster"):
        ClusterDirectory("c").join(ROLES)
    directory.remove()
    assert folder.exists()
    folder.rmdir()


def test_standalone_components_use_an_outside_directory_only_for_long_names(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with tempfile.TemporaryDirectory(prefix="pw-") as short:
        monkeypatch.setenv("PODWIRE_HOME", str(Path(short, "d" * 30)))
        role = ClusterDirectory("c")
        role.join(["node-0", *ROLES])
        # Components in other containers find it in the shared directory.
        assert role.sockets == role.path / "run"
        assert not role.sockets.is_symlink()
        # Where no directory can be created, as in a read-only container, a long name is rejected.
        monkeypatch.setattr(tempfile, "mkdtemp", read_only)
        with pytest.raises(UsageError, match="set PODWIRE_HOME or TMPDIR to a shorter path"):
            create_socket_directory(role.sockets, ["n" * 50])
        role.leave()


def test_a_link_into_a_removed_folder_is_named(tmp_path: Path) -> None:
    run = tmp_path / "run"
    run.symlink_to(tmp_path / "shell" / "podwire-12345678")
    with pytest.raises(UsageError, match=rf"cannot create .* \(No such .*; remove {run} and"):
        create_socket_directory(run, ROLES)


def read_only(prefix: str, dir: str) -> str:
    raise OSError(errno.EROFS, os.strerror(errno.EROFS), f"{dir}/{prefix}")
