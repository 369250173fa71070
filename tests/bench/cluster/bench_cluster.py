"""Cluster startup time, the cost of a node, and the startup time of 100 nodes.

``python -m tests.bench.cluster.bench_cluster``

Bytecode and the code layout profile are in a dedicated directory, written by a first cluster that
is not counted.  The benchmark thus measures the second start of an installation, regardless of the
environment's ``.pyc`` settings.
"""

from __future__ import annotations

import asyncio
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from podwire.emulator.host.sockets.control import ControlClient
from tests.support.cluster.delivery import check_delivery
from tests.support.harness import Podwire

if TYPE_CHECKING:
    from collections.abc import Iterator

RUNS = 5
LARGE = 100
# For the largest cluster on a host that has other work as well.
UP_WITHIN_S = 300.0
MANIFEST = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: nginx, image: nginx}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: NodePort
  selector: {app: web}
  ports: [{port: 80, nodePort: 30080}]
"""


@contextmanager
def running(nodes: int, bytecode: Path, network: str = "flannel") -> Iterator[Podwire]:
    """A cluster, up; ``network`` is the name of its network, or a whole cluster file."""
    home = Path(tempfile.mkdtemp(prefix="pw-bench-"))
    podwire = Podwire(home, "bench")
    podwire.env.pop("PYTHONDONTWRITEBYTECODE", None)
    podwire.env["PYTHONPYCACHEPREFIX"] = str(bytecode)
    podwire.env["XDG_CACHE_HOME"] = str(bytecode / "cache")
    try:
        what = ["--network", network, "--nodes", str(nodes)]
        if network.startswith("{"):
            (home / "cluster.yaml").write_text(network)
            what = [str(home / "cluster.yaml")]
        podwire.run(
            [
                sys.executable,
                "-m",
                "podwire",
                "up",
                "--name",
                podwire.name,
                "--no-dns",
                *what,
                "-d",
            ],
            timeout_s=UP_WITHIN_S,
        )
        podwire.env["KUBECONFIG"] = str(home / "bench" / "kubeconfig")
        yield podwire
    finally:
        podwire.podwire("down", check=False)
        shutil.rmtree(home, ignore_errors=True)


def status_of(podwire: Podwire) -> dict[str, Any]:
    """Return the supervisor's status; ``podwire status`` would put load on every component."""

    async def ask() -> dict[str, Any]:
        async with ControlClient(
            str(podwire.home / podwire.name / "run" / "supervisor.sock"), any_version=True
        ) as client:
            status: dict[str, Any] = await client.call("status")
            return status

    return asyncio.run(ask())


def first_curl_s(bytecode: Path, network: str = "flannel") -> tuple[float, float]:
    """Seconds from typing ``podwire up`` to up, and to the first page through a NodePort."""
    started_at = time.monotonic()
    with running(3, bytecode, network) as podwire:
        up_s = time.monotonic() - started_at
        url = f"http://{status_of(podwire)['nodes'][0]['underlay']}:30080"
        podwire.kubectl("create", "-f", "-", stdin=MANIFEST)
        while "Welcome to nginx" not in curl(url):
            if time.monotonic() - started_at > 60:
                sys.exit("no page within 60 s")
        return up_s, time.monotonic() - started_at


def curl(url: str) -> str:
    done = subprocess.run(["curl", "-s", "-m", "2", url], capture_output=True, check=False)
    return done.stdout.decode()


def pss_kib(pid: int) -> int:
    """Proportional set size of a process."""
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Pss:"):
            return int(line.split()[1])
    raise AssertionError("smaps_rollup has no Pss line")


def node_mb(status: dict[str, Any]) -> float:
    """Return the median PSS of a cluster's nodes, in MB."""
    return statistics.median(pss_kib(node["pid"]) for node in status["nodes"]) * 1.024 / 1000


def total_pss_kib(status: dict[str, Any]) -> int:
    """What all processes of a cluster take together."""
    roles = [status[role] for role in ("supervisor", "etcd", "controlplane")]
    pids = [role["pid"] for role in (*roles, *status["nodes"])]
    return sum(map(pss_kib, [*pids, parent_of(status["etcd"]["pid"])]))


def parent_of(pid: int) -> int:
    """The process that forked it."""
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


def with_pods(nodes: int, bytecode: Path) -> tuple[list[int], int]:
    """KiB of PSS of each node and of all processes, idle, with one pod on each node."""
    with running(nodes, bytecode) as podwire:
        many = MANIFEST.replace("replicas: 3", f"replicas: {nodes}")
        podwire.kubectl("create", "-f", "-", stdin=many)
        podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
        status = status_of(podwire)
        each = [pss_kib(node["pid"]) for node in status["nodes"]]
        return each, total_pss_kib(status)


def mb(kib: float) -> str:
    """KiB as MB of a million bytes."""
    return f"{kib * 1.024 / 1000:.1f} MB"


def node_memory(bytecode: Path) -> None:
    """Return a node's cost: the cluster's growth with one more node, and the node's PSS.

    The PSS includes a share of the memory common to all processes, which is larger the fewer they
    are; it is not a per-node cost.
    """
    sizes = (3, 20, 40)
    measured = [with_pods(nodes, bytecode) for nodes in sizes]
    for few, many in ((0, 1), (1, 2)):
        growth = (measured[many][1] - measured[few][1]) / (sizes[many] - sizes[few])
        print(f"PSS of all processes, each node more, {sizes[few]} to {sizes[many]}: {mb(growth)}")
    for nodes, (each, total) in zip(sizes, measured, strict=True):
        one = mb(statistics.median(each))
        print(f"PSS of one of {nodes} nodes, 1 pod each: median {one}; all processes {mb(total)}")


async def all_routes(
    sockets: list[str], deadline: float, mark: bytes = b"dev flannel.1 onlink", routes: int = 0
) -> None:
    """Return when each of some nodes has so many routes with ``mark``; 0: one to each other."""
    wanted = routes or len(sockets) - 1

    async def ask(path: str) -> None:
        async with ControlClient(path) as node:
            while True:
                chunks = [chunk async for chunk in node.stream("exec", argv=["ip", "route"])]
                out = b"".join(chunk["data"] for chunk in chunks if chunk.get("fd") == 1)
                if out.count(mark) == wanted:
                    return
                if time.monotonic() > deadline:
                    sys.exit(f"{path}: not all routes in time")
                await asyncio.sleep(0.1)

    await asyncio.gather(*map(ask, sockets))


def large_cluster(bytecode: Path) -> None:
    """Seconds from typing ``podwire up`` until every node has a route to every other's subnet."""
    started_at = time.monotonic()
    with running(LARGE, bytecode) as podwire:
        up_s = time.monotonic() - started_at
        status = status_of(podwire)
        sockets = [node["control"] for node in status["nodes"]]
        asyncio.run(all_routes(sockets, started_at + 300))
        routes_s = time.monotonic() - started_at
        one = mb(statistics.median(pss_kib(node["pid"]) for node in status["nodes"]))
        total = mb(total_pss_kib(status))
        check_delivery(podwire)
    print(f"{LARGE} nodes: up {up_s:.1f} s, all routes seen in all nodes {routes_s:.1f} s")
    print(f"PSS of one of {LARGE} nodes: median {one}; all processes {total}")


def main() -> None:
    """Print the results."""
    bytecode = Path(tempfile.mkdtemp(prefix="pw-bench-pyc-"))
    try:
        with_pods(3, bytecode)
        runs = [first_curl_s(bytecode) for _ in range(RUNS)]
        ups, curls = [run[0] for run in runs], [run[1] for run in runs]
        print(f"3 nodes, {RUNS} runs: up median {statistics.median(ups):.2f} s")
        print(f"3 nodes to first curl through a NodePort: median {statistics.median(curls):.2f} s")
        node_memory(bytecode)
        large_cluster(bytecode)
    finally:
        shutil.rmtree(bytecode, ignore_errors=True)


if __name__ == "__main__":
    main()
