"""pytest and its plugins judge each run of a search or a replay as they judge an ordinary test."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import environment, run_pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

PLUGINS = ("-p", "pytest_check.plugin", "-p", "pytest_timeout", "--asyncio-mode=auto")
CONFTEST = """
    import json, pathlib
    import pytest
    from podwire.testing.search.core import neighbors
    from podwire.testing.search.realtime import conclusion, rates

    neighbors.MAX_NEIGHBORS = conclusion.CONTROL_RUNS = rates.REPLAYS = 1

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(item, call):
        report = (yield).get_result()
        if call.when == "call" and (verdict := vars(item).pop("verdict", None)):
            report.outcome, report.longrepr = verdict, "planted" if verdict == "failed" else None

    def pytest_runtest_logreport(report):
        outcome = "xfailed" if report.skipped and hasattr(report, "wasxfail") else report.outcome
        text = "".join([report.longreprtext, *(text for _, text in report.sections)])
        with open(pathlib.Path(__file__).with_name("reports"), "a") as file:
            print(json.dumps([report.nodeid.partition("::")[2], outcome, text]), file=file)
"""
# The rows need no cluster, which would only make them slow.
TABLE = """
    import asyncio, logging, os, threading, time, warnings
    from unittest import mock
    import pytest
    import pytest_check as check

    WAYS = {"search": {"explore": 1}, "replay": {"replay": "file.yaml"}, "ordinary": {}}
    pytestmark = [pytest.mark.podwire(time=TIME), pytest.mark.filterwarnings("error")]

    @pytest.fixture(
        autouse=True,
        params=[pytest.param(way, marks=pytest.mark.podwire(**WAYS[way])) for way in WAYS],
    )
    def podwire_cluster():
        pass

    def verify(mistakes):
        assert not mistakes, "planted"

    @pytest.fixture
    def checked():
        yield (mistakes := [])
        verify(mistakes)

    @pytest.fixture
    async def checked_async():
        yield (mistakes := [])
        verify(mistakes)

    @pytest.fixture
    def finalized(request):
        mistakes = []
        request.addfinalizer(lambda: verify(mistakes))
        return mistakes

    @pytest.fixture
    def broken():
        verify([1])

    async def test_failed_assertion():
        verify([1])

    async def test_failed_fail():
        pytest.fail("planted")

    async def test_failed_setup(broken):
        pass

    async def test_failed_teardown(checked):
        checked.append(1)

    async def test_failed_async_teardown(checked_async):
        checked_async.append(1)

    async def test_failed_finalizer(finalized):
        finalized.append(1)

    async def test_failed_own_finalizer(request):
        request.addfinalizer(lambda: verify([1]))

    class TestAutomatic:
        @pytest.fixture(autouse=True)
        def no_errors_logged(self, caplog):
            yield
            verify(caplog.get_records("call"))

        async def test_failed_autouse(self):
            logging.error("lost an order")

    class TestClassic:
        def teardown_method(self):
            verify(self.mistakes)

        async def test_failed_teardown_method(self):
            self.mistakes = [1]

    async def test_failed_subtest(subtests):
        with subtests.test():
            verify([1])

    async def test_failed_check():
        check.equal(1, 2, "planted")

    async def test_failed_warning():
        warnings.warn("planted")

    async def test_failed_unraisable():
        class Fragile:
            def __del__(self):
                verify([1])
        Fragile()

    @pytest.fixture
    def in_thread():
        yield (mistakes := [])
        (thread := threading.Thread(target=verify, args=[mistakes])).start()
        thread.join()

    async def test_failed_thread(in_thread):
        in_thread.append(1)

    async def test_failed_never_awaited():
        async def planted():
            pass
        planted()

    async def test_failed_by_plugin(request):
        request.node.verdict = "failed"

    @pytest.mark.xfail(raises=KeyError)
    async def test_failed_other_than_expected():
        verify([1])

    async def test_failed_after_skip(checked):
        checked.append(1)
        pytest.skip()

    @pytest.mark.xfail(strict=True, reason="planted")
    async def test_unexpected_pass():
        pass

    @pytest.fixture
    def known_bug(request):
        request.applymarker(pytest.mark.xfail(strict=True, reason="planted"))

    async def test_unexpected_pass_of_fixture(known_bug):
        pass

    @pytest.mark.timeout(0.3, func_only=True)
    async def test_unexpected_delay():
        while True:
            os.sched_yield()

    @pytest.mark.xfail(raises=AssertionError, strict=True)
    async def test_xfailed_marker():
        verify([1])

    async def test_xfailed_fixture(known_bug):
        verify([1])

    async def test_xfailed_call():
        pytest.xfail("known")

    async def test_skipped_call():
        pytest.skip()

    @pytest.fixture
    def unavailable():
        pytest.skip()

    async def test_skipped_fixture(unavailable):
        verify([1])

    async def test_passed_by_plugin(request):
        request.node.verdict = "passed"
        verify([1])

    async def test_passed_subtests(subtests):
        with subtests.test():
            check.equal(1, 1)

    @pytest.fixture(scope="module")
    def wide(tmp_path_factory):
        (folder := tmp_path_factory.getbasetemp() / "once").mkdir()
        yield folder
        folder.rmdir()

    @pytest.fixture
    def notify(wide):
        yield (notify := mock.Mock())
        notify.assert_called_once()

    async def test_passed_fixtures(notify, wide, tmp_path, capfd):
        notify()
        (tmp_path / "fresh").mkdir()
        os.write(1, b"own")
        assert wide.exists() and capfd.readouterr().out == "own"

    @pytest.fixture(scope="module")
    def owner():
        return os.getpid()

    PYTEST = os.getpid()

    @pytest.fixture
    def requested_late(request):
        return request.getfixturevalue("owner")

    async def test_passed_wider_fixture(requested_late):
        assert requested_late == PYTEST

    @pytest.fixture
    def podwire_session():
        return "the user's"

    async def test_passed_own_session(podwire_session):
        assert podwire_session == "the user's"
"""
REPLAY_FILE = "version: 2\nseed: 5\nfaults: []\n"
# From the worst to the best.
OUTCOMES = ("failed", "xfailed", "skipped", "passed")


def reports_in(folder: Path) -> dict[str, tuple[str, str]]:
    """Return the worst outcome of each test, and the text of all its reports."""
    found: dict[str, tuple[str, str]] = {}
    for name, outcome, text in map(json.loads, (folder / "reports").read_text().splitlines()):
        worst, earlier = found.get(name, ("passed", ""))
        found[name] = min(worst, outcome, key=OUTCOMES.index), earlier + text
    return found


@pytest.mark.thorough("real")
@pytest.mark.parametrize("time", ["virtual", "real"])
def test_each_way_to_fail_a_test_fails_a_search_and_a_replay(time: str, tmp_path: Path) -> None:
    files = {
        "conftest.py": CONFTEST,
        "test_it.py": TABLE.replace("TIME", repr(time)),
        "file.yaml": REPLAY_FILE,
    }
    _, out = run_pytest(tmp_path, files, *PLUGINS, "--tb=short")
    reports = reports_in(tmp_path)
    assert len(reports) == 3 * TABLE.count("def test_"), out
    kinds = {name: re.findall(r"test_([a-z]+)", name)[0] for name in reports}
    expected = {name: kind.replace("unexpected", "failed") for name, kind in kinds.items()}
    assert {name: outcome for name, (outcome, _) in reports.items()} == expected, out
    for name, (_, text) in reports.items():
        if kinds[name] == "failed":
            assert "planted" in text, name
            assert "does not replay" not in text, name
            # These sentences show that a fork has found the failure.
            assert ("fails without any fault" in text) == name.endswith("[search]"), name
            assert ("file.yaml still fails" in text) == name.endswith("[replay]"), name


UNDER_FAULTS = """
    import asyncio, pathlib, queue, socket, threading
    import pytest
    import pytest_check as check
    from podwire.testing.plugin import forks

    forks.cpu_share = lambda _: 3
    pytestmark = pytest.mark.podwire(time="virtual", nodes=2, dns=False, explore=3)

    async def faults_in(cluster):
        async with cluster.chaos(targets=["node-0", "node-1"], faults=["cut"]):
            await asyncio.sleep(1)
            return (await cluster.topology()).faults

    @pytest.fixture
    def charges():
        yield (charges := [])
        assert not charges, "charged " + "twice"

    async def test_teardown(podwire_cluster, charges):
        charges += await faults_in(podwire_cluster)

    async def test_subtest(podwire_cluster, subtests):
        with subtests.test():
            assert not await faults_in(podwire_cluster)

    async def test_check(podwire_cluster):
        check.is_false(await faults_in(podwire_cluster))

    with socket.create_server(("127.0.0.1", 0)) as probe:
        ADDRESS = probe.getsockname()

    @pytest.fixture
    def server():
        with socket.create_server(ADDRESS):
            yield

    async def test_fixture_with_a_port(podwire_cluster, server):
        await faults_in(podwire_cluster)

    @pytest.fixture
    def helper():
        (thread := threading.Thread(target=(stop := threading.Event()).wait)).start()
        yield thread
        stop.set()
        thread.join()

    async def test_fixture_with_a_thread(podwire_cluster, helper):
        await faults_in(podwire_cluster)
        assert helper.is_alive()

    @pytest.fixture
    def lock():
        (lock := pathlib.Path("lock")).mkdir()
        yield
        lock.rmdir()

    async def test_fixture_with_a_file(podwire_cluster, lock):
        await faults_in(podwire_cluster)

    @pytest.fixture
    def settings(tmp_path):
        (path := tmp_path / "settings").write_text("first")
        yield path
        path.unlink()

    async def test_fixture_with_a_private_file(podwire_cluster, settings):
        await faults_in(podwire_cluster)
        assert settings.read_text() == "first"
        settings.write_text("second")
"""


def test_a_search_shrinks_what_only_a_report_shows(tmp_path: Path) -> None:
    files = {"conftest.py": CONFTEST, "test_it.py": UNDER_FAULTS}
    _, out = run_pytest(tmp_path, files, *PLUGINS, "-p", "xdist", "-n1")
    reports = reports_in(tmp_path)
    failed = {name for name, (outcome, _) in reports.items() if outcome != "passed"}
    assert (len(reports), failed) == (7, {"test_teardown", "test_subtest", "test_check"}), out
    assert out.count("Shrunk to 1 fault") == 3, out
    assert out.count("fault timeline") == 3, out
    assert "AssertionError: charged twice" in out
    assert "does not replay" not in out


ORDINARY = """
    import pytest
    import pytest_check as check

    pytestmark = pytest.mark.podwire(time="virtual", nodes=1, dns=False)

    @pytest.fixture
    async def fault(podwire_cluster):
        async with podwire_cluster.mtu("node-0", 1400, may_miss=True):
            yield

    async def test_subtest(fault, subtests):
        with subtests.test():
            assert False

    async def test_check(fault):
        check.equal(1, 2)
"""


def test_a_failure_that_is_not_raised_has_a_report(tmp_path: Path) -> None:
    _, out = run_pytest(tmp_path, {"test_it.py": ORDINARY}, *PLUGINS)
    assert out.count("fault timeline") == 2, out


WARNINGS = """
    import warnings
    import podwire, pytest

    @pytest.fixture
    def podwire_cluster():
        pass

    @pytest.mark.parametrize("way", [
        pytest.param("virtual", marks=pytest.mark.podwire(time="virtual", explore=1)),
        pytest.param("real", marks=pytest.mark.podwire(explore=1)),
        pytest.param("replay", marks=pytest.mark.podwire(replay="file.yaml")),
    ])
    async def test_it(podwire_cluster, way):
        warnings.warn(f"from a {way} run", podwire.PodwireWarning)
"""


def test_pytest_shows_podwires_warnings_of_forked_runs(tmp_path: Path) -> None:
    files = {"conftest.py": CONFTEST, "test_it.py": WARNINGS, "file.yaml": REPLAY_FILE}
    code, out = run_pytest(tmp_path, files, *PLUGINS)
    assert code == 0, out
    ways = re.findall(r"PodwireWarning: from a (\w+) run", out)
    assert ways == ["virtual", "real", "replay"], out


RERUNS = """
    import pytest

    attempts = []

    @pytest.mark.podwire(nodes=1, dns=False)
    def test_passes_later(podwire_cluster):
        attempts.append(podwire_cluster.name)
        assert len(attempts) == 2

    @pytest.mark.podwire(nodes=1, dns=False)
    def test_always_fails(podwire_cluster):
        assert False

    @pytest.mark.podwire(time="virtual", explore=1)
    async def test_search(request):
        assert request.node.execution_count == 2
"""


def test_each_attempt_of_a_rerun_has_its_own_report_and_kept_cluster(tmp_path: Path) -> None:
    options = ("-p", "pytest_rerunfailures", "--reruns=1", "--podwire-keep")
    try:
        _, out = run_pytest(tmp_path, {"test_it.py": RERUNS}, *options)
    finally:
        kept = sorted(path.name for path in tmp_path.glob("home/test-*"))
        for name in kept:
            down = (sys.executable, "-m", "podwire", "down", "--name", name)
            subprocess.run(down, env=environment(tmp_path), capture_output=True, check=True)
    assert "1 failed, 2 passed, 3 rerun" in out, out
    report, _, summary = out.partition("= podwire: clusters that are still running =")
    assert len(kept) == 3
    assert sorted(re.findall(r"podwire down --name (\S+)", summary)) == kept
    assert "- podwire: the cluster is still running -" in report
    assert "without any fault" not in out


MARKERS = """
    import unittest
    import podwire, pytest

    pytestmark = pytest.mark.podwire(time="virtual", explore=50)

    class TestOfModule(unittest.IsolatedAsyncioTestCase):
        async def test_it(self):
            pass

    @pytest.mark.podwire(explore=5)
    def test_own_marker():
        pass

    def test_own_cluster():
        async def main():
            async with podwire.Cluster(time="virtual", nodes=1, dns=False):
                pass

        podwire.run(main, time="virtual")

    def test_unrelated():
        pass
"""


def test_a_marker_that_cannot_take_effect_is_rejected(tmp_path: Path) -> None:
    _, out = run_pytest(tmp_path, {"test_it.py": MARKERS})
    assert "1 failed, 1 passed, 2 errors" in out, out
    assert "needs an 'async def' test outside unittest.TestCase" in out
    assert "has no effect on the cluster of this synchronous test" in out
