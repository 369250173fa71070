"""Small files that are read repeatedly."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.files.read_file import read_file

if TYPE_CHECKING:
    from pathlib import Path


def test_a_file_is_read_again_only_after_a_change(tmp_path: Path) -> None:
    path = tmp_path / "subnet.env"
    with pytest.raises(FileNotFoundError):
        read_file(str(path))
    path.write_text("FLANNEL_MTU=1450\n")
    first = read_file(str(path))
    assert first == "FLANNEL_MTU=1450\n"
    assert read_file(str(path)) is first
    path.write_text("FLANNEL_MTU=9000, \N{EN DASH}\n")
    assert read_file(str(path)) == "FLANNEL_MTU=9000, \N{EN DASH}\n"
    path.write_bytes(b"\xff")
    assert read_file(str(path)) == "\N{REPLACEMENT CHARACTER}"
    path.unlink()
    with pytest.raises(FileNotFoundError):
        read_file(str(path))
