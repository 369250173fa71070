"""Links that a real container leaves in a volume do not lead the node out of it."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.shell.volume_disk import VolumeDisk

if TYPE_CHECKING:
    from pathlib import Path


def test_only_links_within_the_volume_are_followed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = tmp_path / "volume"
    volume.mkdir()
    (tmp_path / "outside").write_text("kept")
    for name, target in {"up": "..", "out": "../outside", "in": "file"}.items():
        (volume / name).symlink_to(target)
    disk = VolumeDisk(volume)
    disk.write("/in", b"data", append=False)
    assert disk.read_part("/file", 0, 10) == b"data"
    for path in ("/out", "/up/outside"):
        with pytest.raises(PermissionError):
            disk.write(path, b"changed", append=False)
    # As if the links had appeared after the path was resolved.
    monkeypatch.setattr(os.path, "realpath", str)
    for path in ("/out", "/up/outside"):
        with pytest.raises(OSError, match=r"symbolic links|Not a directory"):
            disk.write(path, b"changed", append=False)
    assert (tmp_path / "outside").read_text() == "kept"
