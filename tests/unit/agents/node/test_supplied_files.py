"""A supplied file follows the node's settings until its user edits it."""

from typing import TYPE_CHECKING
from unittest.mock import Mock

from podwire.agents.node_base.supplied_files import update_supplied

if TYPE_CHECKING:
    from pathlib import Path


def test_only_an_unedited_file_is_updated(tmp_path: Path) -> None:
    for name in ("plain", "edited"):
        (tmp_path / name).write_text("first")
        update_supplied(tmp_path, {name: "first"}, Mock())
    (tmp_path / "edited").write_text("mine")
    for text in ("second", "third"):
        update_supplied(tmp_path, {"plain": text, "edited": text}, Mock())
        assert (tmp_path / "plain").read_text() == text
        assert (tmp_path / "edited").read_text() == "mine"
