"""The working tree compared with a commit, as ratios: ``make bench-quick BASE=COMMIT``.

The speed of a virtual machine drifts by 20 % within seconds, which hides a difference of 10 %
between consecutive runs.  Both versions therefore do each job *at the same time on the same CPU*.
The scheduler alternates between them every few milliseconds, so the drift affects both equally, and
the ratio of their CPU times is stable.  CPU time includes C code and system calls.

CPU time misses a start that waits longer, or that uses fewer cores.  Each version therefore also
starts alone on all CPUs, which gives its elapsed time *per CPU second*; drift cancels there too.
The ratio of these, multiplied by the ratio of the CPU times, is the ratio of the elapsed times.
Only this row needs an idle host.

Each round has new clusters, so that rounds are independent, and their spread gives the interval.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import json
import os
import re
import shutil
import signal
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.client import packet_path
from tests.bench import ratios
from tests.bench.cluster.bench_cluster import MANIFEST, curl, pss_kib, status_of
from tests.bench.launcher import process_cpu_s
from tests.bench.net import bench_packets
from tests.bench.rows import amount, left_out, machine
from tests.bench.trees import tree
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from tests.bench.trees import Started, Tree
    from tests.support.harness import Podwire


SECONDS: Final = 120.0
NODES: Final = 3
PODS: Final = 30
# Fixed numbers of requests: a fixed duration would leave a varying part of them unfinished.
AB_OPTIONS: Final = {
    "CPU time of a new connection": ("-c4", "-n200"),
    "CPU time of a request": ("-k", "-c16", "-n1000"),
}
SERVER_AND_CLIENT: Final = {
    "server": ("node-0", "nicolaka/netshoot", ["iperf3", "-s"]),
    "client": ("node-1", "nicolaka/netshoot", ["sleep", "1000"]),
}
BYTES: Final = {"K": 2**10, "M": 2**20, "G": 2**30}


class Pair(NamedTuple):
    """One quantity of both versions in one round."""

    what: str
    unit: str
    ours: float
    theirs: float


class Cluster:
    """The jobs of one version's cluster; each measurement returns a cost."""

    def __init__(self, podwire: Podwire, stream_for_s: int = 1) -> None:
        self._podwire = podwire
        self._stream_for_s = stream_for_s
        status = status_of(podwire)
        self._nodes = [node["pid"] for node in status["nodes"]]
        self._servers = [status[role]["pid"] for role in ("etcd", "controlplane")]
        # nginx is on node-0, so each request is translated and crosses the overlay.
        self._url = f"http://{status['nodes'][1]['underlay']}:30080/"
        self._server_ip = ""

    def deploy(self) -> None:
        """Start the pods that exchange traffic."""
        for name, (node, image, command) in SERVER_AND_CLIENT.items():
            container = {"name": name, "image": image, "command": command}
            spec = {"nodeName": node, "containers": [container]}
            pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
            self._create(json.dumps(pod))
        self._create(bench_packets.NGINX_ON_FIRST_NODE)
        self._wait_for_pods(len(SERVER_AND_CLIENT) + 1)
        self._server_ip = self._podwire.get("pod", "server")["status"]["podIP"]
        wait_for("nginx responds", lambda: "Welcome" in curl(self._url))

    def request_us(self, options: Sequence[str]) -> float:
        """Return the nodes' CPU time for each request of ab."""
        command = ("ab", "-q", *options, *bench_packets.HEADER, self._url)
        return bench_packets.load(command, self._nodes).cpu_us

    def stream_s(self) -> float:
        """Return the nodes' CPU time for each GB of a TCP stream between pods."""
        before_s = _cpu_s(self._nodes)
        iperf = ("iperf3", "-c", self._server_ip, "-t", str(self._stream_for_s))
        report = self._podwire.kubectl("exec", "client", "--", *iperf).out
        used_s = _cpu_s(self._nodes) - before_s
        received = re.search(r"([\d.]+) ([KMG])Bytes .* receiver", report)
        assert received is not None, report
        return used_s * 1e9 / (float(received[1]) * BYTES[received[2]])

    def pods_s(self) -> float:
        """Return the cluster's CPU time for more pods behind a Service."""
        before_s = _cpu_s(self._nodes + self._servers)
        many = MANIFEST.replace("web", "many").replace(", nodePort: 30080", "")
        self._create(many.replace("replicas: 3", f"replicas: {PODS}"))
        self._podwire.kubectl("rollout", "status", "deployment/many")
        return _cpu_s(self._nodes + self._servers) - before_s

    def node_mb(self) -> float:
        """Return the mean memory of the nodes."""
        return statistics.fmean(map(pss_kib, self._nodes)) * 1.024 / 1000

    def _create(self, manifest: str) -> None:
        self._podwire.kubectl("create", "--validate=false", "-f-", stdin=manifest)

    def _wait_for_pods(self, count: int) -> None:
        def are_running() -> bool:
            phases = [pod["status"]["phase"] for pod in self._podwire.get("pods")["items"]]
            return phases == ["Running"] * count

        wait_for("the pods are running", are_running)


def _cpu_s(pids: Sequence[int]) -> float:
    return sum(map(process_cpu_s, pids))


def concurrently[T, R](
    job: Callable[[T], R], subjects: Sequence[T], cpu: int | None = None
) -> list[R]:
    """Run a job for all subjects at the same time; the processes that it starts stay on ``cpu``."""

    def run(subject: T) -> R:
        if cpu is not None:
            os.sched_setaffinity(0, {cpu})  # affects only this thread and its children
        return job(subject)

    with ThreadPoolExecutor(len(subjects)) as pool:
        return list(pool.map(run, subjects))


def jobs() -> Iterator[tuple[str, str, Callable[[Cluster], float]]]:
    """Yield the title, the unit and the measurement of each job of a running cluster."""
    for what, options in AB_OPTIONS.items():
        if shutil.which("ab"):
            yield what, "µs", functools.partial(Cluster.request_us, options=options)
        else:
            left_out(what, "it needs ab")
    yield "CPU time of 1 GB over TCP", "s", Cluster.stream_s
    yield f"CPU time of {PODS} new pods", "s", Cluster.pods_s
    yield "Memory (PSS) of a node", "MB", Cluster.node_mb


def start_alone(version: Tree, nodes: int) -> Started:
    """Start a cluster on all CPUs, and take it down."""
    with version.measured_cluster(nodes, dns=True) as started:
        return started


def one_round(
    working: Tree,
    base: Tree,
    nodes: int,
    cluster_jobs: Sequence[tuple[str, str, Callable[[Cluster], float]]],
    *,
    is_reversed: bool,
) -> list[Pair]:
    """Measure everything once; ``is_reversed`` lets the base go first in each step."""
    step = -1 if is_reversed else 1
    versions = [working, base][::step]
    cpu = max(os.sched_getaffinity(0))
    ours_alone, theirs_alone = [start_alone(version, nodes) for version in versions][::step]
    with contextlib.ExitStack() as stack:

        def start(version: Tree) -> Started:
            return stack.enter_context(version.measured_cluster(nodes, dns=True))

        started = concurrently(start, versions, cpu)
        ours, theirs = started[::step]
        # The elapsed time of our start, had the host been as fast as during the base's.
        host_factor = (ours_alone.cpu_s / theirs_alone.cpu_s) / (ours.cpu_s / theirs.cpu_s)
        elapsed_s = ours_alone.elapsed_s / host_factor
        pairs = [
            Pair(f"Start of {nodes} nodes", "s", elapsed_s, theirs_alone.elapsed_s),
            Pair("CPU time of that start", "s", ours.cpu_s, theirs.cpu_s),
        ]
        # If other work takes a share of the CPU, the stream lasts longer, to get one CPU second.
        stream_for_s = max(1, round(ours.elapsed_s / (ours.cpu_s + theirs.cpu_s)))
        clusters = [Cluster(each.podwire, stream_for_s) for each in started]
        concurrently(Cluster.deploy, clusters)
        for what, unit, job in cluster_jobs:
            pairs.append(Pair(what, unit, *concurrently(job, clusters, cpu)[::step]))
    return pairs


def report(rounds: Sequence[Sequence[Pair]], commit: str) -> Iterator[str]:
    """Yield the lines of the table."""
    yield f"Measured on {machine()}, in {len(rounds)} rounds.\n"
    yield f"| Cost | {commit} | Working tree / {commit} | 99 % interval | Verdict |"
    yield "|---|---|---|---|---|"
    for pairs in zip(*rounds, strict=True):
        ratio = ratios.estimate([pair.ours / pair.theirs for pair in pairs])
        theirs = amount(statistics.median(pair.theirs for pair in pairs), pairs[0].unit)
        interval = f"{ratio.low:.3f} to {ratio.high:.3f}"
        yield f"| {pairs[0].what} | {theirs} | {ratio.value:.3f} | {interval} | {ratio.verdict()} |"


def main() -> None:
    """Measure until the time is up, and print the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.quick")
    parser.add_argument("commit", nargs="?", default="HEAD")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="more narrow the intervals")
    parser.add_argument("--nodes", type=int, default=NODES, help="the size of the clusters")
    options = parser.parse_args()
    if options.nodes < 2:
        parser.error("--nodes must be at least 2, so that packets cross the overlay")
    if packet_path.inspect().is_compiled:
        parser.error("the commit would run as pure Python, the working tree compiled: make pure")
    ends_at = time.monotonic() + options.seconds
    cluster_jobs = list(jobs())
    with contextlib.ExitStack() as stack:

        def prepare(commit: str) -> Tree:
            """Run each job once, which compiles its modules and fills the caches."""
            version = stack.enter_context(tree(commit, warm=False))
            with version.cluster(options.nodes, dns=True) as podwire:
                cluster = Cluster(podwire)
                cluster.deploy()
                for _, _, job in cluster_jobs:
                    job(cluster)
            return version

        working, base = concurrently(prepare, ["", options.commit])
        rounds: list[list[Pair]] = []
        round_s = 0.0
        while len(rounds) < ratios.MIN_ROUNDS or time.monotonic() + round_s < ends_at:
            began_at = time.monotonic()
            is_reversed = len(rounds) % 2 == 1
            rounds.append(
                one_round(working, base, options.nodes, cluster_jobs, is_reversed=is_reversed)
            )
            round_s = time.monotonic() - began_at
    print(*report(rounds, options.commit), sep="\n")


if __name__ == "__main__":
    # A benchmark that is terminated still takes its clusters down.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main()
