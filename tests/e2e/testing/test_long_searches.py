"""Time budgets, seeds, shards, workers of xdist and summaries, in separate runs of pytest."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import textwrap
import weakref
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.search.workers import Workers
from tests.support.inner_pytest import PODWIRE, environment, run_pytest
from tests.support.waiting import until

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

XDIST = ("-p", "xdist.plugin")
SUMMARY = "--podwire-summary=out/summary.json"
HEADER = """
    import asyncio, json, os, sys
    import podwire, pytest

    sys.modules["hypothesis"] = None
    pytestmark = pytest.mark.podwire(time="virtual", nodes=1, dns=False, explore=7)
"""
BUG = f"""{HEADER}
    @pytest.mark.parametrize("name", ["a b"])
    async def test_it(podwire_cluster, name):
        async with podwire_cluster.chaos(targets=["node-0"], faults=["cut"]) as chaos:
            await asyncio.sleep(1)
            podwire.sometimes(chaos.schedule, "a fault")
            podwire.sometimes(False, "false")
        assert not chaos.schedule

    def test_plain(): pass
"""
SCHEDULES = f"""{HEADER}
    LOG = os.open("schedules", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    async def test_it(podwire_cluster):
        async with podwire_cluster.chaos(targets=["node-0"], faults=["cut"]) as chaos:
            for _ in range(10):
                await asyncio.sleep(1)
                await asyncio.sleep(1)
        os.write(LOG, json.dumps(chaos.schedule).encode() + b"\\n")
"""


def summary_in(folder: Path) -> dict[str, Any]:
    return json.loads((folder / "out/summary.json").read_text())


def test_shards_do_all_runs_and_repeat_no_schedule(tmp_path: Path) -> None:
    schedules = []
    for number, runs in ((1, 4), (2, 3)):
        (folder := tmp_path / str(number)).mkdir()
        options = (f"--podwire-shard={number}/2", "--podwire-seed=5", SUMMARY)
        code, out = run_pytest(folder, {"test_it.py": SCHEDULES}, *options)
        assert code == 0, out
        calm, *own = map(json.loads, (folder / "schedules").read_text().splitlines())
        assert (calm, len(own)) == ([], runs)
        schedules += map(json.dumps, own)
        document = summary_in(folder)
        (search,) = document["searches"]
        assert (document["version"], document["exit_code"]) == (1, 0)
        assert (document["shard"], search["seed"]) == (f"{number}/2", 5)
        assert search["runs"] == {"passed": runs, "failed": 0, "skipped": 0}
        assert search["faults"] == {"cut": sum(map(len, own))}
        # The test sends nothing.
        cuts = search["faults"]["cut"]
        assert search["traffic"] == {"cut": {"matched": 0, "missed": cuts, "unknown": 0}}
        assert f"  matched none of your packets: cut (0 of {cuts})\n" in out
        assert f"  runs: {runs} passed\n  faults: {sum(map(len, own))} cut\n" in out
    assert len(set(schedules)) == 7


def test_the_failures_of_remote_workers_replay_on_the_controller(tmp_path: Path) -> None:
    controller = tmp_path / "controller"
    workers = [tmp_path / "a", tmp_path / "b"]
    for folder in (controller, *workers):
        folder.mkdir()
        (folder / "test_it.py").write_text(textwrap.dedent(BUG))
    code, out = run_pytest(
        controller,
        {},
        *XDIST,
        "-d",
        *(f"--tx=popen//chdir={folder}" for folder in workers),
        "--podwire-spread",
        "--podwire-shard=2/2",
        "--podwire-seed=random",
        "--podwire-time-budget=1h",
        SUMMARY,
    )
    assert code == 1, out
    assert "2 failed, 1 passed" in out
    assert out.count("is being shrunk; saved as .podwire-replays/") == 2
    (search,) = summary_in(controller)["searches"]
    assert f"searching with --podwire-seed={search['seed']}\n" in out
    assert (search["test"], search["result"]) == ("test_it.py::test_it[a b]", "failed")
    assert (search["workers"], search["runs"]["failed"]) == (2, 2)
    assert search["labels"] == {"a fault": 2, "false": 0}
    # Each worker has run one part, and both with the printed seed.
    for folder in workers:
        (file,) = folder.glob(".podwire-replays/*.yaml")
        assert f"cluster_seed: {search['seed']}\n" in file.read_text()
        assert str(file.relative_to(folder)) in search["replay_files"]
        assert (controller / file.relative_to(folder)).read_text() == file.read_text()

    words = shlex.split(re.findall(r"^pytest (.*)$", out, re.MULTILINE)[0])
    assert words[:-1] == ["test_it.py::test_it[a b]"]
    assert words[-1].startswith("--podwire-replay=.podwire-replays/")
    code, out = run_pytest(controller, {}, *words)
    assert code == 1, out
    assert "still fails" in out


def test_the_budget_replaces_the_markers_number_and_spares_shrinking(tmp_path: Path) -> None:
    files = {"test_bug.py": BUG, "test_ok.py": SCHEDULES}
    code, out = run_pytest(tmp_path, files, "--podwire-time-budget=1ms", SUMMARY)
    assert code == 1, out
    assert re.search(r"Run 1 \(seed 0\) failed .* Shrunk to 1 fault", out), out
    assert [each["runs"]["passed"] for each in summary_in(tmp_path)["searches"]] == [0, 1]
    files = {"test_ok.py": SCHEDULES.replace("explore=7", "explore=1")}
    options = ("test_ok.py", "--podwire-time-budget=1h", "--podwire-explore=3")
    assert "runs: 3 passed" in run_pytest(tmp_path, files, *options)[1]


def test_searches_that_pass_unexpectedly_or_skip_show_what_they_did(tmp_path: Path) -> None:
    source = f"""{HEADER}
    @pytest.fixture(scope="module")
    def wide(): podwire.sometimes(True, "wide")

    @pytest.fixture
    def narrow():
        podwire.sometimes(True, "narrow")
        podwire.sometimes(False, "false")

    def test_first(wide): pass

    class TestIt:
        @pytest.mark.xfail(strict=True)
        async def test_it(self, podwire_cluster, wide, narrow):
            if not self: podwire.sometimes(True, "unreached")

    async def test_skipped(podwire_cluster):
        async with podwire_cluster.chaos(targets=["node-0"], faults=["cut"]) as chaos:
            await asyncio.sleep(1)
        if chaos.schedule: pytest.skip()
    """
    code, out = run_pytest(tmp_path, {"test_it.py": source}, "--podwire-explore=1", SUMMARY)
    assert code == 1, out
    assert "test_it.py::TestIt::test_it: 1 run with 0 faults passed" in out
    search, skipped = summary_in(tmp_path)["searches"]
    assert (skipped["result"], "1 failed, 1 passed, 1 skipped" in out) == ("skipped", True)
    assert search["labels"] == {"wide": 2, "narrow": 2, "false": 0, "unreached": 0}
    assert (search["result"], search["replay_files"]) == ("passed", [])
    assert "--podwire-replay" not in out


@pytest.mark.parametrize("is_separate", [True, False])
def test_a_downloaded_replay_file_needs_an_equals_sign(tmp_path: Path, is_separate: bool) -> None:
    for name in ("project", "downloads"):
        (tmp_path / name).mkdir()
    (file := tmp_path / "downloads/job.yaml").write_text("- {at: 0s, for: 1s, cut: [node-0]}")
    options = ["--podwire-replay", str(file)] if is_separate else [f"--podwire-replay={file}"]
    files = {"pytest.ini": "[pytest]", "test_it.py": "def test_it(): pass"}
    _, out = run_pytest(tmp_path / "project", files, "--collect-only", *options)
    assert ("configfile: pytest.ini" in out) is not is_separate, out
    assert (f"write --podwire-replay={file}" in out) is is_separate, out


def until_summary_has_runs(folder: Path) -> None:
    """Wait until the file has what a kill would leave of the running search."""

    def has_runs() -> bool:
        document = summary_in(folder)
        assert document["exit_code"] is None
        return any(each["runs"]["passed"] for each in document["searches"])

    asyncio.run(until(has_runs))


ENDLESS = f"""{HEADER}
    SIGNAL = os.open(os.environ["FIFO"], os.O_WRONLY)

    async def test_it(podwire_cluster):
        async with podwire_cluster.chaos(targets=["node-0"], faults=["cut"]):
            await asyncio.sleep(1)
        os.write(SIGNAL, b".")
"""


@pytest.mark.thorough("xdist")
@pytest.mark.parametrize("options", [(), (*XDIST, "-n2", "--podwire-spread")], ids=["one", "xdist"])
def test_the_summary_is_written_during_a_search_and_after_ctrl_c(
    tmp_path: Path, options: tuple[str, ...]
) -> None:
    (tmp_path / "test_it.py").write_text(textwrap.dedent(ENDLESS))
    (tmp_path / "conftest.py").write_text(
        "from podwire.testing.plugin import fault_search\nfault_search.PUBLISH_EVERY_S = 0\n"
    )
    os.mkfifo(fifo := tmp_path / "fifo")
    argv = [sys.executable, "-m", "pytest", *PODWIRE, *options]
    with subprocess.Popen(
        [*argv, "--podwire-time-budget=1h", SUMMARY],
        cwd=tmp_path,
        env=environment(tmp_path) | {"FIFO": str(fifo)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
        # A background job inherits SIG_IGN.
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    ) as process:
        try:
            # A process begins its fifth run only when the first ones have been counted.
            with fifo.open("rb") as runs:
                assert len(runs.read(10)) == 10
                until_summary_has_runs(tmp_path)
                os.killpg(process.pid, signal.SIGINT)
                out, _ = process.communicate()
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    document = summary_in(tmp_path)
    (search,) = document["searches"]
    assert process.returncode == document["exit_code"] == 2, out
    assert search["result"] == "interrupted"
    assert search["runs"]["passed"] > 0
    assert "test_it.py::test_it: interrupted after" in out


KILLED = f"""{HEADER}
    import pathlib

    PYTEST = os.getpid()
    REPLAYS = pathlib.Path(".podwire-replays").absolute()

    async def test_it(podwire_cluster):
        async with podwire_cluster.chaos(targets=["node-0"], faults=["cut"]) as chaos:
            await asyncio.sleep(1)
        is_shrunk = any("at: 0s" in file.read_text() for file in REPLAYS.glob("*.yaml"))
        if is_shrunk and not any("--podwire-replay" in word for word in sys.argv):
            os.kill(PYTEST, 9)
        assert not chaos.schedule
"""


def test_a_search_that_is_killed_leaves_its_simplest_failure_so_far(tmp_path: Path) -> None:
    code, out = run_pytest(tmp_path, {"test_it.py": KILLED}, "-q", SUMMARY)
    assert code == -signal.SIGKILL, out
    (path,) = re.findall(r"is being shrunk; saved as (\S+)", out)
    assert [*tmp_path.glob(".podwire-replays/*.yaml")] == [tmp_path / path]
    assert summary_in(tmp_path)["searches"][0]["replay_files"] == [path]
    code, out = run_pytest(tmp_path, {}, f"--podwire-replay={path}")
    assert code == 1, out
    assert "still fails: AssertionError" in out


RETRIES = f"""{HEADER}
    from redis.asyncio.retry import Retry
    from redis.backoff import ConstantBackoff

    async def test_it(podwire_cluster):
        async def attempt():
            if len(chaos.schedule) > len(seen):
                seen[:] = chaos.schedule
                raise TimeoutError

        seen, retry = [], Retry(ConstantBackoff(0.1), 99, (TimeoutError,))
        async with podwire_cluster.chaos(targets=["node-0"], faults=["cut"]) as chaos:
            for _ in range(10):
                await retry.call_with_retry(attempt, lambda *_: asyncio.sleep(0))
                await asyncio.sleep(1)
"""


def test_an_installed_package_guides_the_search(tmp_path: Path) -> None:
    def new_lines(*options: str) -> int:
        code, out = run_pytest(tmp_path, {"test_it.py": RETRIES}, "--podwire-explore=2", *options)
        assert code == 0, out
        return int(re.findall(r"they reached (\d+) lines", out)[0])

    with_package = new_lines("--podwire-guide=redis")
    assert with_package >= new_lines() + 5
    assert with_package == new_lines("-o", "podwire_guide=redis")


class Job:
    """Something that can be pickled and referred to weakly."""


def test_the_pool_forgets_the_jobs_that_it_has_yielded(tmp_path: Path) -> None:
    workers = Workers[Job, bool](1, tmp_path, lambda fork: isinstance(fork(), Job))
    alive: weakref.WeakSet[Job] = weakref.WeakSet()
    try:
        for job, result in workers.results(Job() for _ in range(6)):
            alive.add(job)
            assert result is True
            assert len(alive) <= 2
    finally:
        workers.close()


REAL_TIME = """
    import asyncio, pytest

    @pytest.mark.podwire(nodes=1, dns=False, explore=3)
    class TestGroup:
        async def test_it(self, podwire_cluster):
            async with podwire_cluster.chaos(targets=["node-0"], faults=["cut"]):
                await asyncio.sleep(0.5)
"""


@pytest.mark.thorough(repeats="test_the_failures_of_remote_workers_replay_on_the_controller")
@pytest.mark.timeout(600)
def test_a_search_in_real_time_takes_the_same_options(tmp_path: Path) -> None:
    options = (*XDIST, "-n2", "--podwire-spread", "--podwire-seed=3", "--podwire-explore=4")
    options += ("--podwire-shard=1/2", "--podwire-time-budget=1h", SUMMARY)
    code, out = run_pytest(tmp_path, {"test_it.py": REAL_TIME}, *options)
    assert code == 0, out
    (search,) = summary_in(tmp_path)["searches"]
    assert (search["time"], search["seed"], search["workers"]) == ("real", 3, 2)
    assert search["runs"]["passed"] == 2
    assert search["faults"]["cut"] > 0
    assert sum(search["traffic"]["cut"].values()) == search["faults"]["cut"]


STATE = f"""{HEADER}
    async def test_it(podwire_cluster):
        with open("app.db", "a+") as file:
            file.write("x")
"""


def test_workers_in_one_directory_cannot_share_a_file_with_state(tmp_path: Path) -> None:
    code, out = run_pytest(tmp_path, {"test_it.py": STATE}, *XDIST, "-n2", "--podwire-spread")
    assert code == 1, out
    assert re.search(r"the test keeps state in \S+/app.db, which the workers would share", out)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        pytest.param(["--podwire-guide=nosuch"], "no package 'nosuch'", id="package"),
        pytest.param(["--podwire-spread"], "needs workers of pytest-xdist", id="workers"),
        pytest.param(
            [*XDIST, "-n2", "--dist=loadfile", "--podwire-spread"],
            "got --dist=loadfile",
            id="scheduler",
        ),
        pytest.param(["--podwire-summary=test_it.py/out"], "out: Not a directory", id="summary"),
    ],
)
def test_invalid_options_run_nothing(tmp_path: Path, options: list[str], message: str) -> None:
    code, out = run_pytest(tmp_path, {"test_it.py": "def test_it(): pass"}, *options)
    assert code == pytest.ExitCode.USAGE_ERROR, out
    assert out.count(message) == 1, out
    assert "No search ran" not in out
