"""A block without its ``with``, or a call without its ``await``, fails the test."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
from typing import TYPE_CHECKING, Any
from unittest import mock

import pytest

import podwire
from podwire import Cluster, SyncCluster, UsageError
from podwire.testing import unawaited
from podwire.testing.unawaited import reject_unused

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path


def place_of(function: Any) -> str:
    return re.escape(f"{__file__}:{function.__code__.co_firstlineno}: ")


def in_cluster(test: Callable[[Cluster], Awaitable[None]]) -> None:
    async def main() -> None:
        async with Cluster(nodes=1, dns=False, time="virtual") as cluster:
            await test(cluster)

    podwire.run(main, time="virtual")


MISTAKES = {
    "use 'async with cluster.cut(…):'": lambda cluster: cluster.cut("node-0"),
    "use 'async with cluster.drain(…):'": lambda cluster: cluster.drain("node-0"),
    "use 'async with cluster.serve(…):'": lambda cluster: cluster.serve(print, name="web"),
    "use 'async with cluster.chaos(…):'": lambda cluster: cluster.chaos(),
    "('node-0').events(…):'": lambda cluster: cluster.node("node-0").events(),
    "use 'with history.write(…):'": lambda cluster: cluster.history().write(1),
    "use 'await cluster.reset(…)'": lambda cluster: cluster.reset("node-0"),
    "use 'await cluster.trace(…)'": lambda cluster: cluster.trace("node-0", "node-0"),
    "use 'await node.routes(…)'": lambda cluster: cluster.node("node-0").routes(),
}


def test_the_end_of_a_cluster_names_the_line_of_each_mistake() -> None:
    kept = []  # so the garbage collector has no part in it

    async def test(cluster: Cluster) -> None:
        for mistake in MISTAKES.values():
            kept.append(mistake(cluster))
            await cluster.get("node/node-0")

    with pytest.raises(UsageError) as raised:
        in_cluster(test)
    for line, (remedy, mistake) in zip(
        str(raised.value).splitlines(), MISTAKES.items(), strict=True
    ):
        assert re.match(place_of(mistake), line)
        assert line.endswith(remedy)


def test_a_failing_block_keeps_its_own_error() -> None:
    async def test(cluster: Cluster) -> None:
        cluster.delete("pod/web")
        raise LookupError

    with pytest.raises(LookupError) as raised:
        in_cluster(test)
    assert "cluster.delete(…) was never awaited" in raised.value.__notes__[-1]


def test_calls_that_begin_later_or_are_withdrawn_are_correct() -> None:
    async def test(cluster: Cluster) -> None:
        recording, call = cluster.node("node-0").events(), cluster.topology()
        reject_unused(Cluster()._journal)  # as when another cluster ends
        async with recording:
            await asyncio.gather(call, cluster.topology())
        cluster.topology().close()
        with pytest.raises(TypeError, match="async with"), cluster.cut("node-0"):
            pass
        task = asyncio.create_task(cluster.topology())
        reject_unused()
        await task

    in_cluster(test)


def test_calls_that_have_begun_take_no_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unawaited, "MAX_PENDING", 2)
    cluster = Cluster()
    for _ in range(5):
        cluster.topology().close()
    cluster.changes()
    with pytest.raises(UsageError, match=r"cluster\.changes\(…\) was never awaited"):
        reject_unused()


def test_a_mock_of_a_method_is_asynchronous() -> None:
    cluster = Cluster()
    with mock.patch.object(cluster, "get") as get:
        assert isinstance(get, mock.AsyncMock)


def test_the_end_of_a_sync_cluster_names_the_line() -> None:
    def mistake(cluster: SyncCluster) -> None:
        with cluster:
            cluster.cut("node-0")

    with pytest.raises(UsageError, match=r"\.py:\d+: .* use 'with cluster\.cut\(…\):'") as raised:
        mistake(SyncCluster(cluster=Cluster()))
    assert str(raised.value).startswith(f"{__file__}:{mistake.__code__.co_firstlineno + 2}: ")


USER_TESTS = """
import asyncio, pytest, podwire

@pytest.fixture(scope="session")
def podwire_settings():
    return {"nodes": 1, "dns": False}

@pytest.fixture(scope="session", autouse=True)
def loop():
    asyncio.set_event_loop(loop := asyncio.new_event_loop())
    yield loop
    loop.close()

@pytest.fixture
def late(podwire_shared):
    yield
    podwire_shared.delete("pod/web")

async def test_shared(podwire_shared):
    podwire_shared.cut("node-0")

def test_sync(podwire_shared):
    with podwire.SyncCluster(cluster=podwire_shared) as cluster:
        cluster.node("node-0").events()

def test_teardown(late):
    pass

async def test_next(podwire_shared):
    await podwire_shared.topology()

@pytest.mark.podwire(nodes=1, dns=False, time="virtual")
async def test_virtual(podwire_cluster):
    assert podwire_cluster.trace("node-0", "node-0")

@pytest.mark.podwire(nodes=1, dns=False, time="virtual", explore=2)
async def test_search(podwire_cluster):
    podwire_cluster.crash("node-0")

def test_the_threads_loop_is_left_alone(loop):
    cluster = podwire.Cluster(nodes=1, dns=False).start()
    cluster.begin_to_stop()
    cluster.stop()
    for time in ("real", "virtual"):
        podwire.run(lambda: asyncio.sleep(0), time=time)
    spec = {"containers": [{"name": "main", "image": "nginx"}]}
    podwire.reach({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
    assert asyncio.get_event_loop() is loop
"""


@pytest.mark.e2e
@pytest.mark.slow
def test_pytest_fails_the_test_that_has_the_mistake(tmp_path: Path) -> None:
    (tmp_path / "test_user.py").write_text(USER_TESTS)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "no:asyncio", "-rfEp"],
        cwd=tmp_path,
        env=os.environ | {"PODWIRE_HOME": str(tmp_path / "home")},
        capture_output=True,
        text=True,
    )
    outcomes = re.findall(r"^(PASSED|FAILED|ERROR) test_user.py::test_(\w+)", done.stdout, re.M)
    assert {name: outcome for outcome, name in sorted(outcomes, reverse=True)} == {
        "shared": "FAILED",
        "sync": "FAILED",
        "teardown": "ERROR",
        "next": "PASSED",
        "virtual": "FAILED",
        "search": "FAILED",
        "the_threads_loop_is_left_alone": "PASSED",
    }, done.stdout
    lines = USER_TESTS.splitlines()
    named = {
        int(number) for number in re.findall(r"test_user.py:(\d+): \S+ was never", done.stdout)
    }
    calls = [re.findall(r"(\w+)\(", lines[number - 1])[-1] for number in sorted(named)]
    assert calls == ["delete", "cut", "events", "trace", "crash"], done.stdout
