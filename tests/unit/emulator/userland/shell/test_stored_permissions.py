"""The modes and owners of a node's files and volumes survive a restart."""

from __future__ import annotations

import gc
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.permissions import EXECUTE, Identity
from podwire.emulator.userland.shell import stored_permissions
from podwire.emulator.userland.shell.disk_files import DiskFiles
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.host_files import HostFiles
from podwire.emulator.userland.shell.kept_files import KeptFiles
from tests.unit.emulator.userland.shell.test_large_files import sh

if TYPE_CHECKING:
    from pathlib import Path


def container(root: Path, uid: int, kind: type[KeptFiles | HostFiles] = KeptFiles) -> MemoryFiles:
    files = MemoryFiles(lambda: 1.0, user=Identity(uid, (uid,), frozenset()))
    files.mount("/v", kind(lambda: 1.0, root, "/data"))
    return files


def test_a_volume_keeps_its_permissions_and_the_node_sees_them(tmp_path: Path) -> None:
    container(tmp_path, 1000).write("/v/key", b"hidden", umask=0o077)
    gc.collect()
    with (tmp_path / stored_permissions.FILE_NAME).open("ab") as file:
        file.write(b'\n["/data/key", 5')  # interrupted by a crash
    assert container(tmp_path, 1000).read("/v/key") == b"hidden"
    with pytest.raises(PermissionError):
        container(tmp_path, 1001).read("/v/key")
    node = DiskFiles(tmp_path)
    assert (node.mode_of("/data/key"), node.owner_of("/data/key")) == (0o600, (1000, 1000))
    assert node.listdir("/") == ["data"]


@pytest.mark.parametrize("kind", [KeptFiles, HostFiles])
def test_files_without_a_record_stay_usable(
    tmp_path: Path, kind: type[KeptFiles | HostFiles]
) -> None:
    (tmp_path / "data/sub").mkdir(parents=True)
    (tmp_path / "data/sub/run").write_bytes(b"#!/bin/sh\n")
    files = container(tmp_path, 1000, kind)
    files.check_access("/v/sub/run", EXECUTE)
    files.write("/v/sub/run", b"true\n", append=True)
    files.write("/v/sub/new", b"")
    assert files.listdir("/v/sub") == ["new", "run"]
    DiskFiles(tmp_path).check_access("/data/sub/run", EXECUTE)


def test_the_records_of_deleted_files_are_dropped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stored_permissions, "MIN_LINES_BETWEEN_REWRITES", 4)
    node = DiskFiles(tmp_path)
    node.write("/kept", b"", umask=0o077)
    for number in range(50):
        node.write(f"/{number}", b"")
        (tmp_path / str(number)).unlink()
    del node
    gc.collect()
    assert (tmp_path / stored_permissions.FILE_NAME).read_bytes().count(b"\n") < 10
    assert DiskFiles(tmp_path).mode_of("/kept") == 0o600


@pytest.mark.parametrize("kind", [KeptFiles, HostFiles])
@pytest.mark.parametrize("by_root", ["true", "chmod -R 700 /v", "mv /v/d /v/e; mv /v/e /v/d"])
async def test_the_writer_of_files_without_a_record_keeps_an_owners_rights(
    tmp_path: Path, kind: type[KeptFiles | HostFiles], by_root: str
) -> None:
    (tmp_path / "data/d").mkdir(parents=True)
    (tmp_path / "data/d/run").write_text("echo ran")
    (tmp_path / "data/d/key").write_text("hidden")
    assert await sh(container(tmp_path, 1000, kind).as_user(Identity()), by_root) == (0, "", "")
    assert DiskFiles(tmp_path).owner_of("/data/d/run") == (0, 0)
    script = "cd /v/d; ./run; chmod +t .; mv key k; chmod 600 k; chown 1000:1000 run; touch run"
    assert await sh(container(tmp_path, 1000, kind), script) == (0, "ran\n", "")
    assert DiskFiles(tmp_path).owner_of("/data/d/run") == (1000, 1000)
    with pytest.raises(PermissionError):
        container(tmp_path, 1001, kind).read("/v/d/k")
