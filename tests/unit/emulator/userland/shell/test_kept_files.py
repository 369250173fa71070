"""Persistent volumes: what pods write is there for the next ones."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.kept_files import KeptFiles

if TYPE_CHECKING:
    from pathlib import Path


def mounted(root: Path, directory: str = "/opt/volume") -> MemoryFiles:
    """A container that has the volume at /data."""
    container = MemoryFiles(lambda: 5.0, directories=("/data",))
    container.mount("/data", KeptFiles(lambda: 5.0, root, directory))
    return container


def test_all_changes_are_kept(tmp_path: Path) -> None:
    first = mounted(tmp_path)
    first.make_dir("/data/a")
    first.write("/data/a/f", b"one")
    first.write("/data/a/f", b" two", append=True)
    first.write("/data/gone", b"x")
    first.remove("/data/gone")
    first.make_dir("/data/b")
    first.remove_dir("/data/b")
    first.write("/data/large", b"\1" * 400_000)
    first.write("/data/large", b"\2", append=True)
    first.write("/outside", b"not kept")
    again = mounted(tmp_path)
    assert again.listdir("/data") == ["a", "large"]
    assert again.read("/data/a/f") == b"one two"
    assert again.read("/data/large") == b"\1" * 400_000 + b"\2"
    assert not again.exists("/outside")
    assert (tmp_path / "opt/volume/a/f").read_bytes() == b"one two"


@pytest.mark.parametrize("directory", ["/../../etc", "relative/../../x"])
def test_a_volume_is_below_the_nodes_root(tmp_path: Path, directory: str) -> None:
    root = tmp_path / "node"
    root.mkdir()
    mounted(root, directory).write("/data/f", b"1")
    assert [path.name for path in tmp_path.iterdir()] == ["node"]


def test_what_is_on_the_disk_is_read_at_the_first_use(tmp_path: Path) -> None:
    container = mounted(tmp_path)
    ((_, volume, _, _),) = container.mounts()
    assert isinstance(volume, KeptFiles)
    (volume.folder / "late").write_bytes(b"from outside")
    assert volume.folder == tmp_path / "opt/volume"
    assert container.read("/data/late") == b"from outside"
    (volume.folder / "later").write_bytes(b"")
    assert container.listdir("/data") == ["late"]
