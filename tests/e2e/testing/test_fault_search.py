"""The marker's ``explore``, and ``--podwire-replay``, in separate runs of pytest."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import run_pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

TESTS = """
    import asyncio, os, random
    import pytest

    pytestmark = pytest.mark.podwire(time="virtual", nodes=2, dns=False, explore=5)
    PID = os.getpid()
    runs = []

    async def is_cut(cluster):
        async with cluster.chaos(targets=["node-0", "node-1"], faults=["cut"]):
            await asyncio.sleep(1)
            return bool((await cluster.topology()).faults)

    async def test_passes(podwire_cluster):
        runs.append(await is_cut(podwire_cluster))
        assert len(runs) == 1

    @pytest.mark.parametrize("name", ["it's"])
    async def test_fails(podwire_cluster, name):
        number = random.random()
        assert not await is_cut(podwire_cluster), f"drew {number}"

    @pytest.mark.podwire(time_limit=20)
    async def test_never_ends(podwire_cluster):
        if await is_cut(podwire_cluster):
            await asyncio.Event().wait()

    async def test_needs_no_fault():
        assert runs

    async def test_does_not_replay():
        assert os.getpid() == PID

    async def test_skips():
        pytest.skip()

    @pytest.mark.podwire(explore=0)
    async def test_bad_count():
        pass

    @pytest.mark.podwire(time="real")
    async def test_real_time():
        pass
"""


def test_a_search_reports_each_kind_of_result_and_its_failure_replays(tmp_path: Path) -> None:
    code, out = run_pytest(tmp_path, {"test_it.py": TESTS}, "-Werror", "-vv")
    assert code == 1, out
    assert "4 failed, 1 passed, 1 skipped, 2 errors" in out
    assert re.search(r"test_passes: 5 runs with \d+ faults passed", out)
    assert re.search(r"\n  cut from peers: node-0, node-1 \(for at least \d+ms\)\n", out)
    assert re.search(r"\n  matched (none of )?your packets: cut \(\d+ of [1-9]\d*\)\n", out)
    assert "\n  never tried: one_way, loss, " in out
    assert "Shrinking; the error is:\nTraceback" in out
    assert out.count("Shrunk to 1 fault") == 2
    assert out.count("- {at: 0s, for: 2s, cut: [node-") + out.count("for: 1s, cut: [node-") == 2
    assert re.search(r"the test waits at \S+test_it.py:\d+ in test_never_ends", out)
    for text in ("without any fault", "does not replay", "positive integer", 'needs time="virt'):
        assert text in out
    assert not (tmp_path / ".hypothesis").exists()

    command = re.findall(r"^pytest (.*test_fails.*)$", out, re.MULTILINE)[0]
    code, again = run_pytest(tmp_path, {}, *shlex.split(command))
    assert code == 1, again
    assert re.findall(r"drew 0\.\d+", again)[0] in out

    code, foreign = run_pytest(tmp_path, {}, "-k", "passes", *shlex.split(command)[1:])
    assert code == 4
    assert "which is not among the selected tests" in foreign


SERVED = """
    import asyncio, contextlib, socket
    import pytest

    pytestmark = pytest.mark.podwire(time="virtual", nodes=1, dns=False, explore=3)

    async def handler(reader, writer):
        writer.close()

    async def restart(cluster, recover):
        starts = []

        async def start():
            async def work():
                if len(starts) > 1:
                    recover()
            starts.append(asyncio.create_task(work()))
            return handler

        async with cluster.serve(start, name="app", port=80):
            async with cluster.chaos(targets=["pod/app"], faults=["crash"]):
                await asyncio.sleep(1)

    async def test_assertion(podwire_cluster):
        def recover():
            assert 1 == 2, "two " + "leaders"
        await restart(podwire_cluster, recover)

    async def test_rejection(podwire_cluster):
        def recover():
            with contextlib.suppress(Exception):
                socket.getaddrinfo("a.invalid", 80)
        await restart(podwire_cluster, recover)

    async def test_exception(podwire_cluster):
        await restart(podwire_cluster, lambda: {}["no" + "thing"])
"""


def test_a_search_reports_the_errors_of_served_code(tmp_path: Path) -> None:
    code, out = run_pytest(tmp_path, {"test_it.py": SERVED}, "-Werror")
    assert code == 1, out
    assert "2 failed, 1 passed" in out
    assert out.count("Shrunk to 1 fault") == 2
    assert "AssertionError: two leaders" in out
    assert "cannot use a blocking lookup" in out

    command = re.findall(r"^pytest (.*test_assertion.*)$", out, re.MULTILINE)[0]
    code, again = run_pytest(tmp_path, {}, *shlex.split(command))
    assert code == 1, again
    assert "AssertionError: two leaders" in again


LEASE = """
    import asyncio, time
    import pytest

    @pytest.mark.podwire(time="virtual", nodes=1, dns=False, explore=10)
    async def test_lease(podwire_cluster):
        late = []

        async def leader():
            while True:
                valid_until = time.monotonic() + 90
                await asyncio.sleep(5)
                late.append(time.monotonic() > valid_until)

        async with podwire_cluster.serve(leader, name="leader"):
            async with podwire_cluster.chaos(max_duration=100, control_plane=True):
                await asyncio.sleep(150)
        assert not any(late), "acted after its lease"
"""


def test_long_faults_find_a_leader_that_outlives_its_lease(tmp_path: Path) -> None:
    code, out = run_pytest(tmp_path, {"test_it.py": LEASE})
    assert code == 1, out
    assert "AssertionError: acted after its lease" in out
    assert "hang: leader" in out
