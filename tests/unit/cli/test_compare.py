"""``podwire compare``: what it rejects, and how it appends to its files."""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING

import pytest

from podwire.apps.compare.results import Run, Setting, by_setting
from podwire.apps.compare.text import to_csv
from podwire.cli.main import main

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.parametrize(
    ("argv", "error"),
    [
        (
            ["--nodes", "2"],
            "--nodes must be a comma-separated list of integers from 3 to 1000, got '2'",
        ),
        (["--nodes", "5,x"], "to 1000, got '5,x'"),
        (
            ["--loss", "90"],
            "--loss must be a comma-separated list of integers from 0 to 50, got '90'",
        ),
        (["--runs", "-1"], "--runs must not be negative, got -1"),
        (["--runs", "0"], "--runs 0 only draws"),
        (["--racks", "6", "--nodes", "3"], "3 nodes would leave some of 6 racks empty"),
        (["--networks", "token-ring"], "'token-ring' is not a known network"),
        (["--with", "magic"], "--with must be virtual, processes or both, got 'magic'"),
        (["--with", "processes", "--nodes", "500"], "only in virtual time"),
        (["--csv", "/"], "--csv: /"),
        (
            ["--networks", "weave", "--nodes", "500"],
            "weave is limited to 200 nodes in virtual time: a Weave peer",
        ),
        (["--topology", "rnig"], "--topology: unknown topology 'rnig' (available: mesh, line"),
        (["--topology", "ring", "--nodes", "101"], "integers from 3 to 100, got '101'"),
        (["--topology", "ring", "--racks", "2"], "--racks cannot be combined with a topology"),
        (["--topology", "ring", "--latency", "0,50"], "--latency must be a time from 0 to 2s"),
        (["--topology", "ring", "--latency", "distnace"], "coordinates, use --latency distance"),
        (["--topology", "ring", "--settle", "2h"], "--settle must be a time from 1s to 1h"),
        (["--topology", "ring", "--duration", "5"], "--duration must be a time from 1s to 1h"),
        (["--topology", "ring", "--runs", "5000"], "25000 runs, and the limit is 20000"),
        (["--topology-file", "/no/such/file"], "/no/such/file: No such file"),
        (["--latency", "5ms"], "--latency needs --topology"),
        (["--settle", "5s"], "--settle needs --topology"),
        (["--duration", "5s"], "--duration needs --topology"),
        (["-o", "json"], "--output json needs --topology"),
        (["--networks=gossip", "--sweep=probeIntervall=1s"], "did you mean probeInterval?"),
        (
            ["--networks=gossip", "--sweep=lifeguard.localHealth=true,7"],
            "gossip lifeguard.localHealth=7: network.lifeguard.localHealth: expected true or false",
        ),
        (
            ["--networks=gossip,weave", "--topology=ring", "--set=profile=fast"],
            "weave profile=fast: network.profile: unknown field",
        ),
        (["--set=profile=fast"], "for one network only, write gossip:profile=VALUE"),
        (["--networks=weave", "--set=gossip:profile=fast"], "is not one of --networks (weave)"),
        (["--networks=gossip", "--set=subnetLen=24"], "depends on its own value of subnetLen"),
        (
            ["--networks=gossip", "--topology=ring", "--set=podCIDR=10.0.0.0/28"],
            "gossip podCIDR=10.0.0.0/28: ",
        ),
    ],
)
def test_bad_input_is_named(
    argv: list[str], error: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["compare", *argv]) == 2
    assert error in capsys.readouterr().err


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_charts_are_drawn_from_earlier_results(tmp_path: Path, encoding: str) -> None:
    runs = [Run("gossip", Setting("virtual time", 5, 0), {"block": [0.2]}, {"block": 60.0})]
    file = tmp_path / "figures.csv"
    before = to_csv(by_setting(runs))
    file.write_text(before, encoding)
    argv = ["compare", "--runs", "0", "--csv", str(file), "--charts", str(tmp_path / "charts")]
    assert main(argv) == 0
    assert file.read_text() == before
    assert "gossip" in (tmp_path / "charts/times.svg").read_text()


def test_earlier_results_survive_a_full_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def full(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    runs = [Run("gossip", Setting("virtual time", 5, 0), {"block": [0.2]}, {"block": 60.0})]
    file = tmp_path / "figures.csv"
    file.write_text(to_csv(by_setting(runs)))
    before = file.read_text()
    monkeypatch.setattr("os.fsync", full)
    assert main(["compare", "--runs=0", f"--csv={file}", f"--charts={tmp_path}"]) == 1
    assert f"{file}: No space left on device" in capsys.readouterr().err
    assert file.read_text() == before


def test_an_error_in_a_topology_file_has_its_line(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "lab.txt"
    file.write_text("nodes 3\ncut 0 3\n")
    assert main(["compare", f"--topology-file={file}"]) == 2
    assert f"{file}:2: unknown node '3'" in capsys.readouterr().err


def test_a_topology_file_has_its_own_size(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "lab.txt"
    file.write_text("nodes 3\n")
    assert main(["compare", f"--topology-file={file}", "--nodes=5"]) == 2
    assert "--nodes needs --topology" in capsys.readouterr().err


def test_results_on_topologies_do_not_overwrite_those_of_the_scenario(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "figures.csv"
    file.write_text(to_csv({}))
    assert main(["compare", "--topology=ring", f"--csv={file}"]) == 2
    assert "use another file" in capsys.readouterr().err
    assert file.read_text() == to_csv({})
