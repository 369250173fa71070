"""Pings, requests and a stream of TCP, beside a trivial relay in Python and the kernel's VXLAN.

``python -m tests.bench packets``; it uses ``ping``, ``wrk``, ``ab`` and, for the peers, root and
``nginx``.  What is missing leaves its figures out.
"""

from __future__ import annotations

import re
import shutil
import statistics
import subprocess
import sys
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.bench.cluster.bench_cluster import MANIFEST, curl, status_of
from tests.bench.net import linux_pods
from tests.bench.rows import Row, show
from tests.bench.trees import tree
from tests.support.harness import wait_for
from tests.support.programs.nginx_answers import NGINX

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.bench.trees import Tree

SECONDS: Final = 2
ROUNDS: Final = 3
PING: Final = ("ping", "-c", "100", "-i", "0.01")


class Figures(NamedTuple):
    """None where a program is missing."""

    tcp_mbit: float
    requests: float | None
    with_header: float | None
    connections: float | None
    ping_ms: float | None


TITLES: Final = (
    ("TCP throughput from pod to pod", "Mbit/s"),
    ("HTTP requests through a NodePort, `wrk -c16`", "/s"),
    ("… with another header, `-H 'X-Other: 1'`", "/s"),
    ("… with a new connection for each, `ab -c16`", "/s"),
    ("Ping latency between pods of two nodes, median", "ms"),
)


def _number(pattern: str, text: str) -> float:
    found = re.search(pattern, text)
    assert found is not None, text
    return float(found[1].replace(",", ""))


def _output(*argv: str) -> str:
    return subprocess.run(argv, capture_output=True, text=True, check=True).stdout


def _requests(
    url: str, seconds: int, inside: Sequence[str] = ()
) -> tuple[float | None, float | None, float | None]:
    def wrk(*options: str) -> float | None:
        if not shutil.which("wrk"):
            return None
        said = _output(*inside, "wrk", "-t1", "-c16", f"-d{seconds}s", *options, url)
        assert "Non-2xx" not in said, said
        return _number(r"Requests/sec: +([\d.]+)", said)

    kept, with_header, new = wrk(), wrk("-H", "X-Other: 1"), None
    if shutil.which("ab"):
        said = _output(*inside, "ab", "-q", "-c16", f"-t{seconds}", url)
        assert "Non-2xx" not in said, said
        new = _number(r"Requests per second: +([\d.]+)", said)
    return kept, with_header, new


def _median_ms(pings: str) -> float:
    return statistics.median(map(float, re.findall(r"time=([\d.]+) ms", pings)))


def of_podwire(version: Tree, seconds: int = SECONDS) -> Figures:
    """nginx is on the node whose port is asked, and a client on another."""
    here = MANIFEST.replace("replicas: 3", "replicas: 1").replace(
        "      containers:", "      nodeName: node-0\n      containers:"
    )
    with version.cluster(2) as podwire:
        podwire.kubectl("create", "-f", "-", stdin=here)
        there = '--overrides={"spec": {"nodeName": "node-1"}}'
        podwire.kubectl("run", "client", "--image=busybox", there, "--", "sleep", "1000")
        podwire.kubectl("wait", "--for=condition=Ready", "pod/client")
        url = f"http://{status_of(podwire)['nodes'][0]['underlay']}:30080/"
        wait_for("nginx answers", lambda: "Welcome" in curl(url))
        address = podwire.kubectl("get", "pods", "-lapp=web", "-o=jsonpath={..podIP}").out
        ping_ms = _median_ms(podwire.kubectl("exec", "client", "--", *PING, address).out)
        requests = _requests(url, seconds)
    stream = podwire.run([sys.executable, "-m", version.benchmark("tcp"), str(seconds)]).out
    return Figures(_number(r"([\d,]+) Mbit/s", stream), *requests, ping_ms)


def of_linux(pods: linux_pods.Pods) -> Figures:
    """The same between two real namespaces."""
    ping_ms, requests = None, (None, None, None)
    if shutil.which("ping"):
        ping_ms = _median_ms(_output(*pods.client, *PING, linux_pods.ADDRESSES[1]))
    if NGINX:
        with pods.nginx() as url:
            requests = _requests(url, SECONDS, pods.client)
    return Figures(pods.tcp_mbit(SECONDS), *requests, ping_ms)


def tcp_over_ipv6(version: Tree, seconds: int = SECONDS, rounds: int = ROUNDS) -> Row:
    """Compare the medians of alternating runs; the target is 0.8 times the rate over IPv4."""
    options = (str(seconds), "--networks", "flannel6,flannel", "--rounds", str(rounds))
    text = version.tools().run([sys.executable, "-m", version.benchmark("tcp"), *options]).out

    def median(network: str) -> float:
        found = re.findall(rf"{network}: ([\d,]+) Mbit/s", text)
        return statistics.median(float(each.replace(",", "")) for each in found)

    what = "TCP throughput from pod to pod over IPv6"
    return Row(what, median("flannel6"), "Mbit/s", {"IPv4": median("flannel")})


def rows(ours: Tree) -> Iterator[Row]:
    """Medians of some rounds, in each of which all three have their turn."""
    peers = {"the relay": linux_pods.relayed, "VXLAN": linux_pods.over_vxlan}
    if why := linux_pods.why_not():
        print(f"left out: {why}", file=sys.stderr)
        peers = {}
    runs: dict[str, list[Figures]] = {name: [] for name in (ours.name, *peers)}
    for _ in range(ROUNDS):
        runs[ours.name].append(of_podwire(ours))
        for name, joined in peers.items():
            with joined() as pods:
                runs[name].append(of_linux(pods))
    for column, (what, unit) in enumerate(TITLES):
        medians = {
            name: statistics.median(run[column] for run in found)
            for name, found in runs.items()
            if found[0][column] is not None
        }
        if (own := medians.pop(ours.name, None)) is not None:
            yield Row(what, own, unit, medians)
    yield tcp_over_ipv6(ours)


def main() -> None:
    """Print the figures."""
    with tree() as ours:
        show(rows(ours))


if __name__ == "__main__":
    main()
