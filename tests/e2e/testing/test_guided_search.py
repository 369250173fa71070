"""Races, guidance, labels and the shared setup of a search, in separate runs of pytest."""

from __future__ import annotations

import os
import re
import shlex
from collections import Counter
from typing import TYPE_CHECKING

import pytest

from podwire.testing.search.workers import Died, Workers
from tests.support.inner_pytest import run_pytest

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

pytestmark = pytest.mark.e2e

BUGS = """
    import asyncio, sys
    import pytest

    sys.modules["hypothesis"] = None
    pytestmark = pytest.mark.podwire(time="virtual", nodes=1, dns=False, explore=30)

    async def handler(reader, writer):
        writer.close()

    async def test_second_crash(podwire_cluster):
        starts, unfinished = [], []

        async def recover():
            unfinished.append(asyncio.get_running_loop().time())
            await asyncio.sleep(0.002)
            unfinished.pop()

        async def start():
            starts.append(asyncio.create_task(recover()) if starts else None)
            return handler

        async with podwire_cluster.serve(start, name="app", port=80):
            async with podwire_cluster.chaos(targets=["pod/app"], faults=["crash"]):
                await asyncio.sleep(20)
            await asyncio.sleep(1)
        assert not unfinished, f"since {unfinished}"

    async def test_timeout_races_with_result():
        future = asyncio.get_running_loop().create_future()
        asyncio.get_running_loop().call_later(1, future.set_result, None)
        async with asyncio.timeout(1.00005):
            await future
"""


def test_a_search_finds_narrow_windows_and_races_without_hypothesis(tmp_path: Path) -> None:
    code, out = run_pytest(tmp_path, {"test_it.py": BUGS})
    assert code == 1, out
    assert "2 failed" in out
    assert "does not replay" not in out
    assert "Shrunk to 2 faults" in out
    assert "fails without any fault. The failure also depends on the timing" in out
    commands = re.findall(r"^pytest (.*)$", out, re.MULTILINE)
    for command, pattern in zip(commands, (r"since \[[\d.]+", "TimeoutError"), strict=True):
        code, again = run_pytest(tmp_path, {}, *shlex.split(command))
        assert code == 1, again
        assert re.findall(pattern, again)[0] in out


SETUPS = """
    import asyncio, os, random
    import podwire, pytest, early

    LOG = os.open("log", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    pytestmark = pytest.mark.podwire(time="virtual", nodes=1, dns=False, explore=6)
    kept = []
    SETUPS = {
        "pure": lambda: asyncio.sleep(0),
        "random": lambda: asyncio.sleep(random.random()),
        "thread": lambda: asyncio.to_thread(int),
        "file": lambda: asyncio.sleep(0, open("data", "w").close()),
        "descriptor": lambda: asyncio.sleep(0, kept.append(os.pipe())),
    }

    @pytest.mark.parametrize("name", SETUPS)
    async def test_it(podwire_cluster, name):
        os.write(LOG, f"setup {name}\\n".encode())
        await SETUPS[name]()
        early.start()
        async with podwire_cluster.chaos(targets=["node-0"], faults=["cut"]) as chaos:
            os.write(LOG, f"drew {name} {random.random()}\\n".encode())
            await asyncio.sleep(1)
            podwire.sometimes(chaos.schedule, "a fault")
            podwire.sometimes(False, "false")
            if not name:
                podwire.sometimes(True, "unreached")

    async def test_other():
        podwire.sometimes(True, "other")
"""


EARLY = """
    import podwire

    def start(): pass
    def never(): podwire.sometimes(True, "early")
"""


def test_runs_share_only_a_setup_that_is_the_same_for_all(tmp_path: Path) -> None:
    options = ("-p", "pytest_cov.plugin", "--cov", ".")
    code, out = run_pytest(tmp_path, {"test_it.py": SETUPS, "early.py": EARLY}, *options)
    assert code == 0, out
    assert re.search(r"^test_it.py +\d+ +\d+ +[1-9]\d%", out, re.MULTILINE)
    lines = (tmp_path / "log").read_text().splitlines()
    setups = Counter(line.split()[1] for line in lines if line.startswith("setup"))
    assert setups.pop("pure") < 7
    assert setups == dict.fromkeys(("random", "thread", "file", "descriptor"), 7)
    assert len({line for line in lines if line.startswith("drew pure")}) >= 4
    assert out.count("; never true: 'early', 'false', 'unreached'\n") == 5
    assert {*re.findall(r"they reached (\d+) line", out)} <= {"1"}, "only the test's lines count"
    assert "each label of sometimes() was true" in out


TEARDOWNS = """
    import asyncio, os
    import pytest
    from aiohttp import web

    LOG = os.open("log", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    @pytest.mark.podwire(time="virtual", nodes=1, dns=False, explore=3)
    @pytest.mark.parametrize("name", ["ends", "waits", "fails"])
    async def test_it(podwire_cluster, name):
        stopped = []

        async def on_cleanup(_):
            stopped.append(True)

        app = web.Application()
        app.on_cleanup.append(on_cleanup)
        async with podwire_cluster.serve(app, name="app", port=80), podwire_cluster.session():
            async with podwire_cluster.chaos(targets=["pod/client"], faults=["cut"]):
                await asyncio.sleep(1)
        assert stopped
        is_skipped = podwire_cluster._chaos.teardown.has_skipped
        os.write(LOG, f"{name} {is_skipped}\\n".encode())
        if name == "waits":
            await asyncio.sleep(0)
        assert not (name == "fails" and is_skipped)
"""


def test_only_a_passing_run_that_cannot_notice_it_skips_the_teardown(tmp_path: Path) -> None:
    code, out = run_pytest(tmp_path, {"test_it.py": TEARDOWNS})
    assert code == 0, out
    runs = Counter((tmp_path / "log").read_text().splitlines())
    assert runs == {
        "ends True": 4,
        "waits True": 1,
        "waits False": 4,
        "fails True": 1,
        "fails False": 4,
    }


@pytest.mark.parametrize("count", [1, 3])
def test_a_fork_can_replace_its_worker(tmp_path: Path, count: int) -> None:
    def work(fork: Callable[[], int]) -> tuple[int, int]:
        fork()
        prepared_in = os.getpid()
        if (job := fork()) == 5:
            os._exit(3)
        return job, prepared_in

    workers, seen = Workers(count, tmp_path, work), []

    def jobs():
        for number in range(12):
            assert len(seen) >= number - 2
            yield number

    try:
        for _, result in workers.results(jobs(), lambda number: max(0, number - 2)):
            seen.append(result)
    finally:
        workers.close()
    assert seen.pop(5) == Died("its process ended with status 3")
    assert [job for job, _ in seen] == [*range(5), *range(6, 12)]
    assert len({pid for _, pid in seen}) == count
