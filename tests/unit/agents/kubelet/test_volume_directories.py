"""The copy of a volume on the host's disk follows its source."""

from __future__ import annotations

import shutil
from typing import TYPE_CHECKING

from podwire.agents.kubelet.volume_directories import directory_of
from podwire.emulator.userland.shell.files import MemoryFiles

if TYPE_CHECKING:
    from pathlib import Path


def test_only_a_change_replaces_the_files(tmp_path: Path) -> None:
    """Replacing a file also removes the mount that makes it unreadable for a host program."""
    volume = MemoryFiles(lambda: 0, files={"/key": (b"old", 0)})
    key = directory_of(volume, tmp_path / "copy", shutil.rmtree) / "key"
    (before := tmp_path / "before").hardlink_to(key)
    volume.replace_files({"/key": (b"old", 60)})
    assert key.samefile(before)
    volume.replace_files({"/key": (b"new", 120)})
    assert key.read_text() == "new"
