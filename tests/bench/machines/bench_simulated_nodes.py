"""Real nodes among many simulated ones: what each remote node costs, and whether packets pass.

``python -m tests.bench.machines.bench_simulated_nodes [SIMULATED]`` (default 10,000)
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from podwire.agents.scheduler.core.cluster import DEFAULT_MAX_PODS
from tests.bench.rows import Row, show
from tests.support.cluster.delivery import check_delivery
from tests.support.cluster.host_usage import usage_of
from tests.support.cluster.simulated_nodes import CLUSTER_FILE, add_simulated_nodes, wait_for_routes
from tests.support.machines import Hosts

if TYPE_CHECKING:
    from collections.abc import Iterator


def rows(count: int) -> Iterator[Row]:
    """One node runs while the simulated ones join; another starts after them, on a second host."""
    with Hosts() as hosts:
        a, b = hosts.add("a"), hosts.add("b")
        (file := hosts.directory / "cluster.yaml").write_text(CLUSTER_FILE)
        a.podwire("up", "--detach", "--nodes=1", f"--listen={a.ip}", str(file))
        b.env["PODWIRE_TOKEN"] = a.podwire("machines", "token").out.strip()
        before = usage_of([a])
        add_simulated_nodes(a, count)
        wait_for_routes(a, "node-0", count)
        running = usage_of([a])
        b.podwire("machines", "join", a.ip, "--nodes=1", "--detach")
        wait_for_routes(b, "node-1", count + 1)
        late = usage_of([b])
        for what, after, role in (
            ("a running node", running, "node"),
            ("a node that starts later", late, "node"),
            ("the hub of that node", late, "hub"),
            ("etcd", running, "etcd"),
        ):
            cpu_s = after.cpu_s[role] - before.cpu_s[role]
            memory_mb = after.memory_mb[role] - before.memory_mb[role]
            yield Row(f"CPU time of {what}, per remote node", 1000 * cpu_s / count, "ms")
            yield Row("… memory (PSS)", 1000 * memory_mb / count, "kB")
        answered = check_delivery(a, pods_on_first=DEFAULT_MAX_PODS)
        yield Row(f"Probes among {count:,} simulated nodes, none lost", answered, "probes")


def main() -> None:
    """Print the results."""
    show(rows(next((int(word) for word in sys.argv[1:] if word.isdigit()), 10_000)))


if __name__ == "__main__":
    main()
