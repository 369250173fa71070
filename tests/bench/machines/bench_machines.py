"""The start of a cluster on many hosts in network namespaces, against the same nodes on one host.

``python -m tests.bench.machines.bench_machines [NODES [HOSTS]]`` (default 1,000 nodes on 10 hosts)

The time runs until every node has all routes, and a pod on each host has pinged those on all
others.  The single host runs a cluster without ``--listen``, with as many pods.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.bench.cluster.bench_cluster import all_routes
from tests.bench.rows import Row, show
from tests.support.cluster.host_usage import Usage, usage_of
from tests.support.harness import wait_for
from tests.support.machines import Hosts

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.support.machines import Host

DEFAULTS: Final = (1000, 10)
WITHIN_S: Final = 1800.0
PODWIRE: Final = (sys.executable, "-m", "podwire")
CLIENT: Final = {"name": "client", "image": "busybox", "command": ["sleep", "86400"]}


class Start(NamedTuple):
    """``connections`` are those to the API server and etcd, of the machine that has the most."""

    took_s: float
    usage: Usage
    connections: int


def start(nodes: int, machines: int, pods: int) -> Start:
    """Start a cluster; the other machines join together as soon as the first listens."""
    shares = [len(range(index, nodes, machines)) for index in range(machines)]
    with Hosts() as network, ThreadPoolExecutor(machines) as threads:
        hosts = [network.add(f"m{index}") for index in range(machines)]
        first = hosts[0]
        up = ["up", "--no-dns", *([f"--listen={first.ip}"] if machines > 1 else [])]

        def begin(host: Host, share: int) -> None:
            host.env["PODWIRE_TOKEN"] = "benchmark" * 4
            words = up if host is first else ["machines", "join", first.ip]
            host.run([*PODWIRE, *words, "--detach", f"--nodes={share}"], timeout_s=WITHIN_S)

        began_at = time.monotonic()
        list(threads.map(begin, hosts, shares))
        status = first.status()
        # Nodes are numbered in the order of joining, so each host has one of these.
        _ping_between_pods(
            first, [f"node-{nodes * (2 * n + 1) // (2 * pods)}" for n in range(pods)]
        )
        sockets = [
            network.by_name[node.get("machine", first.hostname)].local_path(node["control"])
            for node in status["nodes"]
        ]
        assert len(sockets) == nodes
        asyncio.run(all_routes(sockets, began_at + WITHIN_S))
        took_s = time.monotonic() - began_at
        servers = [status[role]["underlay"] for role in ("etcd", "controlplane")]
        connections = max((_connections(host, servers) for host in hosts[1:]), default=0)
        return Start(took_s, usage_of(hosts), connections)


def _ping_between_pods(host: Host, nodes: Sequence[str]) -> None:
    items = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": node},
            "spec": {"nodeName": node, "containers": [CLIENT]},
        }
        for node in nodes
    ]
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    host.kubectl("create", "--validate=false", "-f", "-", stdin=manifest)

    def addresses() -> list[str]:
        states = [pod["status"] for pod in host.get("pods")["items"]]
        are_running = all(each["phase"] == "Running" for each in states)
        return [each["podIP"] for each in states] if are_running else []

    ips = " ".join(wait_for("the pods run", addresses, WITHIN_S))
    script = f"for ip in {ips}; do until ping -c1 -W1 $ip; do sleep 0.1; done; done"
    for pod in nodes:
        host.kubectl("exec", pod, "--", "sh", "-c", script)


def _connections(host: Host, servers: Sequence[str]) -> int:
    """Count the connections to the stand-ins of the servers, over TCP and Unix sockets."""
    over_tcp = sum(len(host.run(["ss", "-Htn", "dst", ip]).out.splitlines()) for ip in servers)
    return over_tcp + host.run(["ss", "-Hx"]).out.count("/run/api ")


def rows(nodes: int, machines: int) -> Iterator[Row]:
    start(2, 2, 2)  # compiles the modules
    one, many = start(nodes, 1, machines), start(nodes, machines, machines)
    what = f"Start of {nodes:,} nodes on {machines} hosts, until packets pass"
    yield Row(what, many.took_s, "s", {"one host": one.took_s})
    for what, unit, ours, theirs in (
        ("CPU time", "s", many.usage.cpu_s, one.usage.cpu_s),
        ("memory (PSS)", "MB", many.usage.memory_mb, one.usage.memory_mb),
    ):
        yield Row(f"… {what}", sum(ours.values()), unit, {"one host": sum(theirs.values())})
        for role, amount in sorted(ours.items()):
            peers = {"one host": theirs[role]} if role in theirs else {}
            yield Row(f"… … {role}", amount, unit, peers)
    yield Row("… to the API server and etcd, per machine", many.connections, "connections")


def main() -> None:
    """Print the results."""
    given = [int(word) for word in sys.argv[1:] if word.isdigit()]
    show(rows(*given, *DEFAULTS[len(given) :]))


if __name__ == "__main__":
    main()
