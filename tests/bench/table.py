"""The table of docs/benchmarks.md: user-visible latencies, compared with peers.

Standard output is Markdown for that page; the reasons for missing results go to standard error.
"""

from __future__ import annotations

import contextlib
import shutil
import statistics
import sys
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.bench.cluster import bench_start, mininet_hosts
from tests.bench.net import bench_packets, linux_pods
from tests.bench.networks import bench_starts
from tests.bench.rows import amount, left_out, machine, rounded
from tests.bench.trees import tree

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.trees import Tree

HEADER: Final = "| Benchmark | Peer | Pure Python | Compiled |\n|---|---|---|---|"
RELAY: Final = "Python relay"
VXLAN: Final = "kernel VXLAN"
MININET: Final = "Mininet, hosts without Kubernetes"
CPU_TIME: Final = "… CPU time per request"
# Title, field of ``bench_packets.Figures``, unit and peer.
TRAFFIC: Final = (
    ("New connections through a NodePort (`ab -c16`)", "connections", "/s", RELAY),
    (CPU_TIME, "connection_cpu_us", "µs", RELAY),
    ("Requests with an arbitrary header (`wrk -c16 -H 'X-Other: 1'`)", "with_header", "/s", RELAY),
    (CPU_TIME, "with_header_cpu_us", "µs", RELAY),
    ("TCP throughput between pods", "tcp_mbit", "Mbit/s", VXLAN),
)


class Line(NamedTuple):
    """Podwire's results and one peer's; None is a result that was not measured."""

    what: str
    unit: str
    peer: str
    theirs: float | None
    pure: float
    compiled: float | None = None

    def __str__(self) -> str:
        peer = "" if self.theirs is None else f"{self.peer}: {amount(self.theirs, self.unit)}"
        cells = (self.what, peer, self._cell(self.pure), self._cell(self.compiled))
        return f"| {' | '.join(cells)} |"

    def _cell(self, value: float | None) -> str:
        if value is None:
            return ""
        ratio = "" if self.theirs is None else f" (**{rounded(value / self.theirs)} ×**)"
        return amount(value, self.unit) + ratio


def small_start(ours: Tree, starts: int = bench_start.STARTS) -> Line:
    """Measure the default cluster."""
    row = bench_start.row(ours, starts)
    theirs = row.peers.get(bench_start.PEER)
    return Line(row.what, row.unit, bench_start.PEER, theirs, row.value)


def large_starts(ours: Tree, medium: int = 50, large: int = 100) -> Iterator[Line]:
    """Start each network once, after flannel with the same number of nodes."""
    bench_starts.warm_up(ours, ["weave", "calico"])
    for nodes, networks in ((medium, ["weave"]), (large, ["weave", "calico"])):
        flannel_s = bench_starts.start(ours, "flannel", nodes).converged_s
        for network in networks:
            took_s = bench_starts.start(ours, network, nodes).converged_s
            what = f"Start of {nodes} nodes, {bench_starts.TITLES[network]}"
            yield Line(what, "s", "flannel", flannel_s, took_s)
    yield Line(f"Start of {large} nodes, flannel", "s", MININET, _mininet_s(large), flannel_s)


def _mininet_s(hosts: int) -> float | None:
    try:
        mininet_hosts.start_s(2)  # writes its bytecode
        return mininet_hosts.start_s(hosts)
    except mininet_hosts.UnavailableError as error:
        left_out("Mininet", str(error))
        return None


def traffic(
    pure: Tree, compiled: Tree | None, rounds: int = bench_packets.ROUNDS
) -> Iterator[Line]:
    """Yield the medians of some rounds, each of which measures both builds and both peers."""
    builds = {"pure": pure} | ({} if compiled is None else {"compiled": compiled})
    peers = {RELAY: linux_pods.relayed, VXLAN: linux_pods.over_vxlan}
    if why := linux_pods.why_not():
        left_out("the peers for traffic", why)
        peers = {}
    runs: dict[str, list[bench_packets.Figures]] = {name: [] for name in (*builds, *peers)}
    for _ in range(rounds):
        for name, build in builds.items():
            runs[name].append(bench_packets.of_podwire(build))
        for name, joined in peers.items():
            with joined() as pods:
                runs[name].append(bench_packets.of_linux(pods))

    def median(name: str, field: str) -> float | None:
        values = [getattr(run, field) for run in runs.get(name, ())]
        return statistics.median(values) if values and None not in values else None

    for what, field, unit, peer in TRAFFIC:
        own, theirs = median("pure", field), median(peer, field)
        if own is None:
            left_out(what, "that program is not installed")
            continue
        if peers and theirs is None:
            left_out(f"the peer for {what}", "it needs nginx")
        yield Line(what, unit, peer, theirs, own, median("compiled", field))


def _compiled(stack: contextlib.ExitStack) -> Tree | None:
    if not shutil.which("cc"):
        left_out("the compiled build", "it needs a C compiler")
        return None
    try:
        with contextlib.redirect_stdout(sys.stderr):
            return stack.enter_context(tree(compiled=True))
    except SystemExit as failure:
        left_out("the compiled build", str(failure))
        return None


def main() -> None:
    """Print the table, row by row."""
    with contextlib.ExitStack() as stack:
        pure = stack.enter_context(tree())
        print(f"Measured on {machine()}.\n\n{HEADER}\n{small_start(pure)}", flush=True)
        for line in large_starts(pure):
            print(line, flush=True)
        for line in traffic(pure, _compiled(stack)):
            print(line, flush=True)
