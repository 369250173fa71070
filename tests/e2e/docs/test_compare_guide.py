"""The tables of docs/compare.md are what its commands print; together they take CPU minutes."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import pytest

from podwire.cli.main import main
from tests.support.guide_sections import assert_shown, listing

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


@pytest.mark.thorough(
    repeats="tests/e2e/cli/test_compare.py::"
    "test_a_topology_runs_in_both_modes_and_its_results_are_kept"
)
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "heading", ["Topologies", "Fault schedules", "Sweeps", "The failure scenario"]
)
def test_a_command_prints_its_table(
    heading: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    command = listing("sh", "compare", heading).replace("\\\n", "")
    assert main(shlex.split(command)[1:]) == 0
    output = "".join(capsys.readouterr())
    assert_shown(output, "compare", heading)
    if heading == "Topologies":
        assert_shown(output, "compare", "Investigating a bad result")
