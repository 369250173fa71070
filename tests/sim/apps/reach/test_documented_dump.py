"""Follows docs/dumps.md in virtual time."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import pytest
import yaml

from podwire.cli.main import main
from tests.sim.apps.reach.test_blueprint import check
from tests.support.dumps import blueprint_of
from tests.support.guide_sections import assert_shown, listing
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Cluster

pytestmark = pytest.mark.slow


def test_reach_finds_the_unready_pod(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(ROOT)
    assert main(shlex.split(listing("sh", "dumps", "Finding the faults"))[1:]) == 0
    assert_shown(capsys.readouterr().out, "dumps", "Finding the faults")


def test_the_copy_is_examined_and_repaired(tmp_path: Path) -> None:
    async def follow(cluster: Cluster) -> None:
        for heading in ("Running the copy", "Trying a repair"):
            done = await cluster.exec("worker", "sh", "-ec", listing("sh", "dumps", heading))
            assert done.exit_code == 0, done
            assert_shown(done.stdout, "dumps", heading)

    dump = yaml.safe_load((ROOT / "examples/reach/dump.yaml").read_text())
    check(blueprint_of(*dump["items"], is_interactive=True), tmp_path, follow)
