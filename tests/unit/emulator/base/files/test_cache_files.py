"""The user's cache directory, which may belong to another user."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from podwire.emulator.base.files.cache_files import belongs_to_user

if TYPE_CHECKING:
    import pytest


def test_an_inaccessible_directory_does_not_belong_to_the_user(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert belongs_to_user(tmp_path / "new")

    def forbidden(path: Path) -> None:
        raise PermissionError(13, "Permission denied", str(path))

    monkeypatch.setattr(Path, "stat", forbidden)
    assert not belongs_to_user(tmp_path / "new")
