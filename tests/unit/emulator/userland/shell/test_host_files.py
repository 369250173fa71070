"""hostPath volumes: the node and its pods see the same files."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.shell.disk_files import DiskFiles
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.host_files import HostFiles, HostPathError, make_host_path

if TYPE_CHECKING:
    from pathlib import Path


def pod(root: Path, path: str) -> MemoryFiles:
    """A container that has a path of the node at /host."""
    container = MemoryFiles(lambda: 5.0, directories=("/host",))
    make_host_path(root, path, "")
    container.mount("/host", HostFiles(lambda: 5.0, root, path))
    container.make_mounted()
    return container


def test_changes_are_visible_immediately_on_both_sides(tmp_path: Path) -> None:
    node, one, two = DiskFiles(tmp_path), pod(tmp_path, "/data"), pod(tmp_path, "/")
    one.write("/host/f", b"a")
    one.write("/host/f", b"b", append=True)
    assert node.read("/data/f") == two.read("/host/data/f") == b"ab"
    node.write("/data/f", b"new")
    node.make_dir("/data/d")
    assert one.read("/host/f") == b"new"
    assert one.listdir("/host") == ["d", "f"]
    assert one.is_dir("/host/d")
    assert (one.size("/host/f"), one.read_part("/host/f", 1, 9)) == (3, b"ew")
    two.remove("/host/data/f")
    one.remove_dir("/host/d")
    assert one.listdir("/host") == node.listdir("/data") == []
    with pytest.raises(FileNotFoundError):
        one.read("/host/f")
    with pytest.raises(FileNotFoundError):
        one.write("/host/none/f", b"")


def test_a_single_file_is_mounted(tmp_path: Path) -> None:
    make_host_path(tmp_path, "/etc/motd", "FileOrCreate")
    container = pod(tmp_path, "/etc/motd")
    assert not container.is_dir("/host")
    container.write("/host", b"hello")
    assert DiskFiles(tmp_path).read("/etc/motd") == container.read("/host") == b"hello"


@pytest.mark.parametrize(
    ("kind", "told"),
    [("Directory", "/opt/x is not a directory"), ("File", "/opt/x is not a file")],
)
def test_a_host_path_type_that_must_exist_is_checked(tmp_path: Path, kind: str, told: str) -> None:
    with pytest.raises(HostPathError, match=f"hostPath type check failed: {told}"):
        make_host_path(tmp_path, "/opt/x", kind)
    make_host_path(tmp_path, "/opt/x", f"{kind}OrCreate")
    make_host_path(tmp_path, "/opt/x", kind)


def test_what_every_node_has_is_found(tmp_path: Path) -> None:
    make_host_path(tmp_path, "/var/log", "Directory")
    assert DiskFiles(tmp_path).is_dir("/var/log")


def test_a_new_file_has_not_the_permissions_of_a_removed_one(tmp_path: Path) -> None:
    node = DiskFiles(tmp_path)
    node.write("/script", b"")
    node.set_mode("/script", 0o700)
    node.set_owner("/script", (1000, 1000))
    node.remove("/script")
    node.write("/script", b"")
    assert (node.mode_of("/script"), node.owner_of("/script")) == (0o644, (0, 0))
