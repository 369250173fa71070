"""Replay files as regression tests, in the marker and in ``schedule()``."""

from __future__ import annotations

import re
import shlex
import shutil
from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import run_pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

# The program has a bug that shows if its leader's node is cut off.  It is node-0 in the file.
HEADER = """
    import asyncio, os, pathlib
    import pytest

    pytestmark = pytest.mark.podwire(time="virtual", nodes=2, dns=False)

    def chaos(cluster, targets=("node-0", "node-1")):
        return cluster.chaos(targets=targets, faults=["cut"])

    async def check(cluster, block, leader):
        async with block:
            await asyncio.sleep(1)
            faults = str((await cluster.topology()).faults)
        assert leader not in faults
"""
FILE = """\
version: 4
podwire: "0.1"
test: "test_it.py::test_found"
seed: 0
failure:
  {type: AssertionError, file: test_it.py, line: 1, function: check,
   code: assert leader not in faults}
chaos: {targets: [node-0, node-1], faults: [cut]}
faults:
- {at: 0s, for: 2s, cut: [node-0]}
"""
FILES = {
    "found.yaml": FILE,
    "narrow.yaml": FILE.replace("node-0, node-1", "node-0"),
    "plain.yaml": "- {at: 0s, for: 2s, cut: [node-0]}\n",
}
# A passing replay tries all nearby runs.
FEW_NEIGHBORS = """
    from podwire.testing.search.core import neighbors
    neighbors.MAX_NEIGHBORS = 3
"""
REGRESSIONS = """
    @pytest.mark.podwire(replay="found.yaml")
    async def test_marker(podwire_cluster):
        await check(podwire_cluster, chaos(podwire_cluster), "node-1")

    async def test_schedule(podwire_cluster, tmp_path):
        (tmp_path / "fresh").mkdir()
        await check(podwire_cluster, podwire_cluster.schedule("found.yaml"), "node-1")

    @pytest.mark.podwire(replay="found.yaml")
    async def test_other_kind(podwire_cluster):
        block = podwire_cluster.chaos(targets=["node-0", "node-1"], faults=["loss"])
        await check(podwire_cluster, block, "node-1")

    async def test_plain(podwire_cluster):
        pathlib.Path("only-once").mkdir()
        await check(podwire_cluster, podwire_cluster.schedule("plain.yaml"), "node-1")
"""
SPECIAL_CASES = """
    runs = []

    async def test_global_state(podwire_cluster):
        runs.append(1)
        await check(podwire_cluster, podwire_cluster.schedule("found.yaml"), "nothing")
        assert len(runs) == 1

    @pytest.fixture
    def journal(tmp_path):
        yield tmp_path / "journal"
        assert (tmp_path / "journal").exists()

    @pytest.mark.podwire(replay="found.yaml")
    async def test_stale_target(podwire_cluster):
        await check(podwire_cluster, chaos(podwire_cluster, "node-1"), "node-0")

    async def test_spared(podwire_cluster, journal):
        journal.mkdir()
        await check(podwire_cluster, podwire_cluster.schedule("narrow.yaml"), "node-1")

    @pytest.mark.podwire(replay="found.yaml")
    async def test_leftovers(podwire_cluster):
        assert os.system("mkdir leftover") == 0
        await check(podwire_cluster, chaos(podwire_cluster), "nothing")

    async def test_two_schedules(podwire_cluster):
        for _ in range(2):
            await check(podwire_cluster, podwire_cluster.schedule("found.yaml"), "node-1")

    async def test_exact_schedule(podwire_cluster):
        await check(podwire_cluster, podwire_cluster.schedule("found.yaml"), "node-0")

    @pytest.mark.podwire(replay="found.yaml")
    async def test_different(podwire_cluster):
        await check(podwire_cluster, chaos(podwire_cluster), None)

    @pytest.mark.podwire(replay=["found.yaml", pathlib.Path("narrow.yaml")], explore=2)
    async def test_then_search(podwire_cluster):
        await check(podwire_cluster, chaos(podwire_cluster, "node-0"), "nothing")

    @pytest.mark.podwire(replay="found.yaml")
    async def test_no_block(podwire_cluster):
        pass

    @pytest.mark.parametrize("_", [
        pytest.param(0, marks=pytest.mark.podwire(replay=value))
        for value in ("plain.yaml", "missing.yaml", 7)
    ])
    async def test_bad_marker(_):
        pass
"""
# The two writes are 100 microseconds apart, and far from the recorded time.
EDITED = """
    import asyncio
    import pytest

    async def scenario(cluster, block):
        writes = []

        async def main():
            while True:
                await asyncio.sleep(0.35)
                writes.append("index"); await asyncio.sleep(0.0001)
                writes.append("blob")

        async with cluster.serve(main, name="w"):
            async with block:
                await asyncio.sleep(1)
        assert writes.count("index") == writes.count("blob")

    @pytest.mark.podwire(time="virtual", nodes=1, dns=False, replay="aimed.yaml")
    async def test_edited(podwire_cluster):
        await scenario(podwire_cluster, podwire_cluster.chaos())

    @pytest.mark.podwire(time="virtual", nodes=1, dns=False, replay="later.yaml")
    async def test_missing_block(podwire_cluster):
        await scenario(podwire_cluster, podwire_cluster.chaos())
"""
AIMED = """\
version: 8
seed: 0
exact_faults: false
faults:
- {at: 10ms, for: 10ms, crash: w}
anchors:
- {fault: 1, pod: w, file: test_edited.py, function: main, hit: 2, offset_us: 1,
   code: 'writes.append("index"); await asyncio.sleep(0.0001)'}
"""


def report_of(test: str, out: str) -> str:
    """Return the part of pytest's output that reports a failed test."""
    return re.split(r"\n_+ test_|\n=+ ", out.partition(f"_ {test} _")[2])[0]


def test_a_regression_test_tries_nearby_runs_within_its_targets(tmp_path: Path) -> None:
    _, out = run_pytest(tmp_path, {"test_it.py": HEADER + REGRESSIONS, **FILES}, "-q", "-Werror")
    assert "2 failed, 2 passed" in out, out
    for test in ("test_marker", "test_schedule"):
        report = report_of(test, out)
        assert re.search(r"> +assert leader not in faults", report), out
        assert "found.yaml still fails: AssertionError at test_it.py:" in report
        assert "This nearby run has node-1 instead of node-0." in report
    assert re.search(r"test_other_kind: found.yaml: .* in 1 run .*does not permit", out)
    assert "test_plain" not in out
    assert (tmp_path / "found.yaml").read_text() == FILE


def test_a_fault_follows_its_line_after_an_edit(tmp_path: Path) -> None:
    later = AIMED.replace("{at:", "{block: 2, at:")
    files = {"test_edited.py": EDITED, "aimed.yaml": AIMED, "later.yaml": later}
    _, out = run_pytest(tmp_path, files, "-q")
    assert "This nearby run has the fault 0.001ms after hit 2 of `writes" in out, out
    assert "does not replay" not in out
    (saved,) = (tmp_path / ".podwire-replays").glob("*.yaml")
    assert re.search(r'pod: "w", .*function: "main", .*index.*, hit: 2,', saved.read_text())
    assert "exact_faults" not in saved.read_text()
    assert "did not enter" in report_of("test_missing_block", out)
    assert "still fails" not in report_of("test_missing_block", out)


def test_the_results_of_special_cases_are_visible_under_xdist(tmp_path: Path) -> None:
    files = {"test_it.py": HEADER + SPECIAL_CASES, "conftest.py": FEW_NEIGHBORS, **FILES}
    _, out = run_pytest(tmp_path, files, "-p", "xdist", "-n1")
    assert "7 failed, 4 passed, 1 error" in out, out
    assert "fails when it is repeated" in report_of("test_leftovers", out)
    assert "may be a false alarm" in report_of("test_stale_target", out)
    assert re.search(r"test_spared: narrow.yaml: .* not reproduced in 5 runs \(Podwire 0.1", out)
    assert re.search(r"test_global_state: .* in 1 run.*a second run in one process raises", out)
    assert re.search(r"test_two_schedules: .* in 1 run.*other blocks of faults", out)
    assert "found.yaml still fails" in report_of("test_exact_schedule", out)
    assert "--podwire-replay" not in report_of("test_exact_schedule", out)
    assert re.search(r"different failure.*\n.*AssertionError.*\nNow: +TypeError", out)
    assert len(re.findall(r"test_then_search: \w+.yaml: .* in 4 runs", out)) == 2
    assert re.search(r"test_then_search: 2 runs with \d+ faults? passed", out)
    for text in ("did not enter", "is a plain schedule", "replay: missing.yaml", "got 7"):
        assert text in out


def test_a_search_records_a_failure_that_is_recognized_after_edits(tmp_path: Path) -> None:
    test = """
    @pytest.mark.podwire(explore=10)
    async def test_found(podwire_cluster):
        await check(podwire_cluster, chaos(podwire_cluster), "node-0")
    """
    (first := tmp_path / "first").mkdir()
    _, out = run_pytest(first, {"test_it.py": HEADER + test})
    options = shlex.split(re.findall(r"^pytest (.*)$", out, re.MULTILINE)[0])
    second = shutil.copytree(first, tmp_path / "second")

    code, out = run_pytest(second, {"test_it.py": "\n\n" + HEADER + test}, *options)
    assert code == 1, out
    assert re.search(r"still fails: AssertionError at test_it.py:\d+ in check.\n\n", out), out

    fixed = HEADER + test.replace('"node-0"', '"nothing"')
    code, out = run_pytest(second, {"test_it.py": fixed}, "-q", *options)
    assert code == 0, out
    assert "in check was not reproduced in 25 runs\n" in out


# Each test runs a file of its own, and none has that file's failure.
WAYS = """
    import asyncio
    import podwire, pytest

    pytestmark = pytest.mark.podwire(time=TIME, nodes=1, dns=False)

    async def wait_in(block):
        async with block:
            await asyncio.sleep(0.01)

    async def test_option(podwire_cluster):
        await wait_in(podwire_cluster.chaos(targets=["node-0"]))

    @pytest.mark.podwire(replay="marker.yaml")
    async def test_marker(podwire_cluster):
        await wait_in(podwire_cluster.chaos(targets=["node-0"]))

    async def test_schedule(podwire_cluster):
        await wait_in(podwire_cluster.schedule("schedule.yaml"))

    async def test_second_schedule(podwire_cluster):
        await wait_in(podwire_cluster.schedule("schedule.yaml"))
        await wait_in(podwire_cluster.schedule("second_schedule.yaml"))

    @pytest.mark.podwire(explore=1)
    async def test_searched_schedule(podwire_cluster):
        await wait_in(podwire_cluster.schedule("searched_schedule.yaml"))

    @pytest.mark.podwire(replay="marker.yaml")
    async def test_replayed_schedule(podwire_cluster):
        await wait_in(podwire_cluster.chaos(targets=["node-0"]))
        await wait_in(podwire_cluster.schedule("replayed_schedule.yaml"))

    @pytest.mark.podwire(replay=["before_an_error.yaml", "second_block.yaml"])
    async def test_before_an_error(podwire_cluster):
        await wait_in(podwire_cluster.chaos(targets=["node-0"]))

    def test_own_cluster():
        async def main():
            async with podwire.Cluster(time=TIME, nodes=1, dns=False) as cluster:
                await wait_in(cluster.schedule("own_cluster.yaml"))

        podwire.run(main, time=TIME)
"""
# In real time, each run in a fork starts a cluster, so those tests are slow.
IN_ONE_PROCESS = ("schedule", "second_schedule", "own_cluster")
IN_FORKS = ("marker", "searched_schedule", "replayed_schedule", "before_an_error")
OF_ANOTHER_RELEASE = """\
version: 7
podwire: "0.6.0"
test: test_ways.py::test_option
seed: 0
faults: []
"""


def run_ways(folder: Path, time: str, *options: str) -> str:
    """Run the tests of ``WAYS``, and return the section of pytest's summary on replays."""
    files = {f"{way}.yaml": OF_ANOTHER_RELEASE for way in ("option", *IN_ONE_PROCESS, *IN_FORKS)}
    files["second_block.yaml"] = "{version: 7, seed: 0, faults: [{block: 2, cut: node-0}]}"
    files |= {"test_ways.py": WAYS.replace("TIME", repr(time)), "conftest.py": FEW_NEIGHBORS}
    _, out = run_pytest(folder, files, *options)
    assert "= podwire: replay =" in out, out
    return out.partition("= podwire: replay =")[2]


def times_named(way: str, summary: str) -> int:
    return len(re.findall(rf"test_{way}: {way}.yaml: .* \(Podwire 0\.6\.0 wrote the file", summary))


@pytest.mark.parametrize(
    ("time", "ways"),
    [("virtual", IN_ONE_PROCESS + IN_FORKS), ("real", IN_ONE_PROCESS), ("real", IN_FORKS)],
    ids=["virtual", "real", "real-in-forks"],
)
@pytest.mark.thorough("real-in-forks", "real")
def test_the_summary_names_the_release_of_a_file_that_is_not_reproduced(
    tmp_path: Path, time: str, ways: tuple[str, ...]
) -> None:
    tests = [f"test_ways.py::test_{way}" for way in ways]
    summary = run_ways(tmp_path, time, "-p", "xdist", "-n1", *tests)
    assert {way: times_named(way, summary) for way in ways} == dict.fromkeys(ways, 1), summary


@pytest.mark.parametrize("time", ["virtual", "real"])
def test_the_summary_names_the_release_of_the_file_of_the_option(tmp_path: Path, time: str) -> None:
    summary = run_ways(tmp_path, time, "--podwire-replay=option.yaml")
    assert times_named("option", summary) == 1, summary
