"""Cluster files as they are read for a command."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cli.lifecycle.up import read_file
from podwire.cluster.spec.cluster_file import load_spec

if TYPE_CHECKING:
    from pathlib import Path

    import pytest


def test_a_duplicate_field_is_reported_and_the_last_value_wins(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("nodes: 3\nname: two\nnodes: 2\n")
    text = read_file(str(file))
    assert len(load_spec(text).nodes) == 2
    said = f'podwire: {file}: line 3, column 1: key "nodes" already set in map'
    assert capsys.readouterr().err == f"{said}; the last value is used\n"
