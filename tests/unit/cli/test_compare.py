"""``podwire compare``: what it rejects, and how it appends to its files."""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.cli.main import main
from podwire.emulator.compare.results import Run, Setting, by_setting
from podwire.emulator.compare.text import to_csv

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
    ],
)
def test_bad_input_is_named(
    argv: list[str], error: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["compare", *argv]) == 2
    assert error in capsys.readouterr().err


def test_charts_are_drawn_from_earlier_results(tmp_path: Path) -> None:
    runs = [Run("gossip", Setting("virtual time", 5, 0), {"block": [0.2]}, {"block": 60.0})]
    file = tmp_path / "figures.csv"
    file.write_text(to_csv(by_setting(runs)))
    before = file.read_text()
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
