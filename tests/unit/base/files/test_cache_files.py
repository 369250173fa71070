"""The user's cache directory, which may belong to another user."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from podwire.emulator.base.files.cache_files import belongs_to_user

if TYPE_CHECKING:
    import pytest


def test_a_folder_that_may_not_be_looked_into_is_not_the_user_s(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert belongs_to_user(tmp_path / "new")

    def forbidden(path: Path) -> None:
        raise PermissionError(13, "Permission denied", str(path))

    monkeypatch.setattr(Path, "stat", forbidden)
    assert not belongs_to_user(tmp_path / "new")
