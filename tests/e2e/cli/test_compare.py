"""``podwire compare --with processes``: the scenario on a real cluster."""

from __future__ import annotations

import json
import os
from typing import TYPE_CHECKING

import pytest

from podwire.apps.compare.processes import run_with_processes
from podwire.apps.compare.scenario import Pace
from podwire.apps.compare.variants import find
from podwire.cli.main import main
from tests.support.harness import processes_of

if TYPE_CHECKING:
    from pathlib import Path

# No network detects a power loss this quickly; the virtual-time tests cover detection.
PACE = Pace(change_s=30, death_s=0.5, break_s=1, idle_s=1, look_s=0.05, settle_s=0, watch_s=1)


@pytest.mark.e2e
def test_the_scenario_runs_on_real_processes_and_leaves_none_running(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    steps: list[str] = []
    found = run_with_processes(
        find("calico"),
        PACE,
        nodes=3,
        loss_percent=0,
        seed=1,
        report=steps.append,
    )
    assert steps[0] == "starting nodes"
    assert steps[-1] == "a node loses power"
    assert len(found["join"]) == len(found["block"]) == 2
    assert max(*found["join"], *found["block"]) < 30
    assert max(found["withdrawn"]) < 30
    assert found["lost"] == [100]
    assert found["heal"][0] < 5
    assert found["change_octets"][0] > 0
    assert processes_of(f"compare-{os.getpid()}") == []


@pytest.mark.e2e
def test_a_topology_runs_in_both_modes_and_its_results_are_kept(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    monkeypatch.setattr("podwire.apps.compare.topology.experiment.WARM_UP_S", 0.0)
    topology, results = tmp_path / "lab.txt", tmp_path / "results.csv"
    topology.write_text("nodes 3\nlink 0 1\nlink 1 2 loss=99\n")
    argv = [f"--topology-file={topology}", "--networks=gossip", "--set=profile=fast", "--runs=1"]
    argv += ["--with=virtual,processes", "--settle=5s", "--duration=1s", f"--csv={results}"]
    assert main(["compare", *argv, "-o", "json"]) == 0
    runs = json.loads(capsys.readouterr().out)["runs"]
    assert [run["measured_with"] for run in runs] == ["virtual time", "processes"]
    for run in runs:
        assert 0 < run["delivered_percent"] < 50
        assert run["false_failures"] > 0
        assert run["control_bytes_per_s"] > 0
    assert processes_of(f"compare-{os.getpid()}") == []
    assert main(["compare", "--runs=0", f"--csv={results}", f"--charts={tmp_path}"]) == 0
    assert "processes" in (tmp_path / "false_failures.svg").read_text()
