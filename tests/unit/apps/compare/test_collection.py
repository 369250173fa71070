"""A sweep keeps its finished runs, whatever happens to the command, its workers or its file."""

from __future__ import annotations

import fcntl
import math
import os
import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire.apps.compare import results_file, runs
from podwire.apps.compare.results import Run
from podwire.apps.compare.spreadsheet import Sheet
from podwire.apps.compare.topology import runs as topology_runs
from podwire.apps.compare.topology.core.results import Result, merge
from podwire.apps.compare.topology.csv_file import from_csv
from podwire.cli.main import main
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

SCENARIO = ["compare", "--networks=gossip", "--set=lifeguard.localHealth=true"]
RING = [*SCENARIO, "--topology=ring"]


class Runner:
    """Invents the results, last job first, and calls ``after_first`` once."""

    def __init__(self) -> None:
        self.seeds: list[int] = []
        self.after_first: list[Callable[[], object]] = []

    def run_all(self, jobs: list[Any]) -> Iterator[tuple[int, Run | Result]]:
        for position, job in reversed([*enumerate(jobs)]):
            self.seeds.append(job.seed)
            value = job.seed / 7 if job.seed != 3 else math.inf
            if isinstance(job, runs.Job):
                yield position, Run(job.network, job.setting, {"block": [value]}, {"block": 60})
            else:
                yield position, Result(job.condition, job.seed, 9, {"recovery_s": value})
            if self.after_first:
                self.after_first.pop()()


def interrupt() -> None:
    raise KeyboardInterrupt


@pytest.fixture
def runner(monkeypatch: pytest.MonkeyPatch) -> Runner:
    runner = Runner()
    monkeypatch.setattr(runs, "run_all", runner.run_all)
    monkeypatch.setattr(topology_runs, "run_all", runner.run_all)
    return runner


@pytest.mark.parametrize("command", [SCENARIO, RING])
def test_a_resumed_command_equals_an_uninterrupted_one(
    command: list[str], runner: Runner, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "my results.csv"
    assert main([*command, f"--csv={file}"]) == 0
    expected = capsys.readouterr().out, file.read_text()
    runner.after_first = [interrupt]
    assert main([*command, f"--csv={file}"]) == 130
    offered = capsys.readouterr().err.partition("run the rest: podwire ")[2]
    runner.seeds.clear()
    assert main(shlex.split(offered)) == 0
    assert runner.seeds == [2, 1]  # although the file has older results for them
    assert (capsys.readouterr().out, file.read_text()) == expected
    assert [*tmp_path.iterdir()] == [file]


def test_runs_of_two_versions_of_a_protocol_are_not_mixed(runner: Runner, tmp_path: Path) -> None:
    protocol, file = tmp_path / "mine.py", tmp_path / "r.csv"
    source = (Path(__file__).parents[4] / "examples/routing/distance_vector.py").read_text()
    protocol.write_text(source)
    command = ["compare", f"--network={protocol}", "--topology=ring", f"--csv={file}"]
    runner.after_first = [lambda: protocol.write_text(f"{source}# edited")]
    assert main(command) == 1
    assert [each.seed for each in from_csv(file.read_text())] == [3]
    runner.seeds.clear()
    assert main([*command, "--resume"]) == 0
    assert runner.seeds == [3, 2, 1]


def test_finished_runs_are_printed_without_a_file(
    runner: Runner, capsys: pytest.CaptureFixture[str]
) -> None:
    runner.after_first = [interrupt]
    assert main(RING) == 130
    out, err = capsys.readouterr()
    assert ">90" in out
    assert "interrupted after 1 of 3 runs" in err
    assert main([*RING, "--resume"]) == 2


def test_two_commands_share_a_file_under_a_lock(
    runner: Runner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "r.csv"

    def write(path: Path, data: bytes) -> None:
        folder = os.open(tmp_path, os.O_RDONLY)
        with pytest.raises(BlockingIOError):
            fcntl.flock(folder, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.close(folder)
        path.write_bytes(data)

    def other_command() -> None:
        assert [each.seed for each in from_csv(file.read_text())] == [3]
        assert main([*RING, f"--csv={file}", "--seed=4"]) == 0
        assert (tmp_path / "r.csv.resume").exists()

    monkeypatch.setattr(results_file, "write_output_file", write)
    runner.after_first = [other_command]
    assert main([*RING, f"--csv={file}"]) == 0
    assert [each.seed for each in from_csv(file.read_text())] == [1, 2, 3, 4, 5, 6]


def test_a_file_that_becomes_unreadable_is_kept_and_costs_no_run(
    runner: Runner, tmp_path: Path
) -> None:
    file = tmp_path / "r.csv"
    runner.after_first = [lambda: file.write_text("my notes")]
    assert main([*RING, f"--csv={file}"]) == 1
    assert file.read_text() == "my notes"
    file.unlink()
    assert main([*RING, f"--csv={file}", "--resume"]) == 0
    assert len(runner.seeds) == len(from_csv(file.read_text())) == 3


@pytest.mark.usefixtures("runner")
@pytest.mark.parametrize("command", [SCENARIO, RING])
@pytest.mark.parametrize(("mark", "encoding"), [(";", "utf-8-sig"), ("\t", "utf-16")])
def test_a_file_is_read_after_a_spreadsheet_has_saved_it(
    command: list[str], mark: str, encoding: str, tmp_path: Path
) -> None:
    file = tmp_path / "r.csv"
    assert main([*command, f"--csv={file}"]) == 0
    original = file.read_text()
    saved = original.replace(",", mark).replace("0.", "0,").replace(f"{mark}true", f"{mark}TRUE")
    file.write_text(f"{saved}{mark}\n".replace("\n", f"{mark}\r\n"), encoding)
    assert main(["compare", "--runs=0", f"--csv={file}", f"--charts={tmp_path}"]) == 0
    assert file.read_text() == original


@pytest.mark.parametrize("text", ['a,b\n"1,234",2', "a;b\n1.234;0,5", "a,b\n1,2,note"])
def test_cells_that_would_be_misread_or_lost_are_rejected(text: str) -> None:
    with pytest.raises(UsageError, match="line 2"):
        list(Sheet(text).rows(numeric=["a", "b"]))


def test_a_swept_value_can_have_the_only_decimal_comma() -> None:
    assert [*Sheet("a;b\n1.9;0,5").rows(numeric=["a"])] == [(2, {"a": "1.9", "b": "0.5"})]


@pytest.mark.usefixtures("runner")
@pytest.mark.parametrize(("given", "saved"), [("0.50", '"0,5"'), ("1.0", "1")])
def test_a_reformatted_value_duplicates_no_run(given: str, saved: str, tmp_path: Path) -> None:
    file = tmp_path / "r.csv"
    assert main([*RING, f"--csv={file}"]) == 0
    header, *rows = file.read_text().splitlines()
    old, new = (
        from_csv("\n".join([f"{header},network.hello", *(f"{row},{value}" for row in rows)]))
        for value in (saved, given)
    )
    assert merge(old, new[:1]) == new


@pytest.mark.usefixtures("runner")
@pytest.mark.parametrize("command", [SCENARIO, RING])
@pytest.mark.parametrize(
    ("column", "cell", "origin"),
    [("", "", "without a recorded method"), (",method", ",1", "of method 1")],
)
def test_a_warning_precedes_the_mixing_of_two_methods(
    command: list[str],
    column: str,
    cell: str,
    origin: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    file = tmp_path / "r.csv"
    charts = "--runs=0", f"--charts={tmp_path}"

    def first_message(*options: str) -> str:
        assert main([*command, f"--csv={file}", "--runs=1", *options]) == 0
        return capsys.readouterr().err.partition("\n")[0]

    assert "warning" not in first_message()
    header, row = (line.rpartition(",")[0] for line in file.read_text().splitlines())
    older = f"{header}{column}\n{row}{cell}\n"
    file.write_text(older)
    assert "warning" not in first_message(*charts)
    assert file.read_text() == older

    assert f"warning: --csv: {file}: it has 1 row {origin}" in first_message("--loss=10")
    assert f"1 row {origin}" in first_message(*charts)
    first_message()  # repeats the older run
    assert "warning" not in first_message("--loss=20")
