"""The cost of clusters in tests, against ``podwire up`` and ``down`` of the first release.

``python -m tests.bench.cluster.bench_fixtures [TESTS]``

Both are measured alternately, in wall time and CPU time: other load on the host changes the former,
but hardly the ratio of the latter.  TESTS (20) is the number of tests that get a fresh cluster in
the pytest run with two workers.
"""

from __future__ import annotations

import asyncio
import os
import statistics
import subprocess
import sys
import tempfile
import textwrap
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import podwire
from podwire import Cluster
from podwire.testing.cluster_pool import ClusterPool
from podwire.testing.shared_cleanup import Snapshot
from tests.bench.trees import FIRST_RELEASE, tree
from tests.support.cpu_time import adopt_orphans, processor_s

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.bench.trees import Tree

ROUNDS = 5
SHARED_TESTS = 10
WORKERS = 2
DEFAULT_TESTS = 20
# Of the first release no more are run: they are all alike.
MAX_THEIRS = 30
FRESH = """
    import pytest

    @pytest.mark.podwire(nodes=2)
    @pytest.mark.parametrize("number", range({tests}))
    def test_fresh(podwire_cluster, number):
        assert len(podwire_cluster.nodes) == 2
"""
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: nginx}]}
"""


class Cost(NamedTuple):
    """Wall time and CPU time, in seconds."""

    wall_s: float
    processor_s: float

    def __str__(self) -> str:
        return f"{self.wall_s:.2f} s, {self.processor_s:.2f} s of processors"

    def ratio(self, other: Cost) -> str:
        """How this one compares with another."""
        wall, processor = self.wall_s / other.wall_s, self.processor_s / other.processor_s
        return f"{wall:.2f} × the time, {processor:.2f} × the processor time"


def cost_of(work: Callable[[], object]) -> Cost:
    """Do something and measure it."""
    began_at, used = time.monotonic(), processor_s()
    work()
    return Cost(time.monotonic() - began_at, processor_s() - used)


def median(costs: list[Cost]) -> Cost:
    """The median of each."""
    return Cost(*(statistics.median(each) for each in zip(*costs, strict=True)))


def fixture() -> None:
    """What ``podwire_cluster`` does around a test."""
    Cluster(nodes=3).start().stop()


def in_a_child(work: Callable[[], None]) -> None:
    """Do it in a fork of this process, which has not started a cluster yet."""
    pid = os.fork()
    if pid == 0:
        status = 1
        try:
            work()
            status = 0
        finally:
            os._exit(status)
    _, status = os.waitpid(pid, 0)
    assert status == 0


def fresh_clusters(first: Tree) -> None:
    """Print set-up and tear-down of a cluster with 3 nodes."""
    in_a_child(fixture)
    alone, ours, theirs = [], [], []
    for _ in range(ROUNDS):
        theirs.append(cost_of(first.up_and_down))
        alone.append(cost_of(lambda: in_a_child(fixture)))
    before = median(theirs)
    print(f"podwire up and down of {FIRST_RELEASE}, 3 nodes: {before}")
    print(f"the first fixture of a run: {median(alone)}; {median(alone).ratio(before)}")
    for _ in range(2):
        fixture()  # the second one starts the process that the others are forked from
    theirs = []
    for _ in range(ROUNDS):
        theirs.append(cost_of(first.up_and_down))
        ours.append(cost_of(fixture))
    before = median(theirs)
    print(f"each further one: {median(ours)}; {median(ours).ratio(before)}")
    waited_s = statistics.median(waited_for_clusters(2 * median(ours).wall_s))
    ratio = waited_s / before.wall_s
    print(f"the same between tests of twice that length: {waited_s:.2f} s; {ratio:.3f} × the time")


def waited_for_clusters(test_s: float) -> list[float]:
    """The seconds that tests of some length wait for set-up and tear-down."""
    pool, settings, waited = ClusterPool(), {"nodes": 3}, []
    for _ in range(ROUNDS):
        began_at = time.monotonic()
        cluster = pool.take(settings)
        pool.prepare(settings)
        up_at = time.monotonic()
        time.sleep(test_s)  # the test
        over_at = time.monotonic()
        pool.give_back(cluster)
        waited.append(up_at - began_at + time.monotonic() - over_at)
    pool.close()
    return waited[1:]


def shared_cluster() -> None:
    """Print what a test pays for a cluster that was there, without and with something to remove."""
    cluster = Cluster(nodes=3).start()
    try:
        snapshot = asyncio.run(Snapshot.take(cluster))

        def clean() -> None:
            asyncio.run(snapshot.restore(cluster.name))

        async def use() -> None:
            async with cluster.session():
                pass
            await cluster.apply(WEB)

        clean()
        idle = [cost_of(clean) for _ in range(SHARED_TESTS)]
        used = []
        for _ in range(SHARED_TESTS):
            asyncio.run(use())
            used.append(cost_of(clean))
        print(f"shared cluster, each further test: {median(idle).wall_s * 1000:.0f} ms")
        print(f"the same with a Deployment to remove: {median(used).wall_s * 1000:.0f} ms")
    finally:
        cluster.stop()


def many_tests(first: Tree, tests: int) -> None:
    """Print what pytest takes for tests with a fresh cluster each, and what is left of them."""
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as folder:
        Path(folder, "test_fresh.py").write_text(textwrap.dedent(FRESH.format(tests=tests)))
        home = Path(folder, "home")
        options = ("-p", "no:cacheprovider", "-p", "podwire.pytest_plugin")
        command = (sys.executable, "-m", "pytest", "-q", "-n", str(WORKERS), *options)
        env = {**os.environ, "PODWIRE_HOME": str(home)}

        def run() -> None:
            subprocess.run(command, cwd=folder, env=env, check=True, stdout=subprocess.DEVNULL)

        ours = cost_of(run)
        left = [path.name for path in home.iterdir()] if home.exists() else []

    def up_and_down(number: int) -> None:
        first.up_and_down(2, f"bench-{number}")

    sample = min(tests, MAX_THEIRS)

    def run_theirs() -> None:
        with ThreadPoolExecutor(WORKERS) as pool:
            list(pool.map(up_and_down, range(sample)))

    theirs = Cost(*(each * tests / sample for each in cost_of(run_theirs)))
    print(f"{tests} tests with 2 nodes each, {WORKERS} workers: {ours}; left behind: {left}")
    print(f"as many up and down of {FIRST_RELEASE}, from {sample}: {theirs}; {ours.ratio(theirs)}")


def death_of_a_node() -> None:
    """Print what 340 s of virtual time take, in which the pods of a dead node move."""
    taken = []

    async def scenario() -> None:
        async with Cluster(nodes=3, time="virtual") as cluster:
            await cluster.apply(WEB)
            await cluster.wait("deployment/web")
            began_at = time.process_time()
            async with cluster.poweroff("node-1"):
                await asyncio.sleep(340)
                await cluster.wait("deployment/web")
                taken.append(time.process_time() - began_at)

    for seed in range(ROUNDS):
        podwire.run(scenario, time="virtual", seed=seed)
    middle = statistics.median(taken)
    print(f"virtual time, a node's death until its pods run elsewhere: {middle:.2f} s")


def main() -> None:
    """Print the results."""
    adopt_orphans()
    tests = int(sys.argv[1]) if sys.argv[1:] and sys.argv[1].isdigit() else DEFAULT_TESTS
    with tree(FIRST_RELEASE) as first:
        fresh_clusters(first)
        shared_cluster()
        death_of_a_node()
        many_tests(first, tests)


if __name__ == "__main__":
    main()
