"""Whether a large cluster delivers packets, with a pod on every node and 110 on the first one.

``python -m tests.bench.cluster.bench_delivery [NODES] [--networks NAME,…]`` (default: 1000,
flannel)

The exit code is 1 if a probe is lost or a node reports a fault, such as a full table.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.agents.scheduler.core.cluster import DEFAULT_MAX_PODS
from tests.bench.cluster.bench_cluster import total_pss_kib
from tests.bench.rows import Row, show
from tests.bench.trees import tree
from tests.support.cluster.delivery import check_delivery

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.bench.trees import Tree

NETWORKS: Final = {
    "flannel": {"type": "flannel"},
    "host-gw": {"type": "flannel", "backend": "host-gw"},
    "calico": {"type": "calico"},
    "calico-vxlan": {"type": "calico", "ipipMode": "Never", "vxlanMode": "Always"},
    "gossip": {"type": "gossip"},
    "weave": {"type": "weave"},
}


def rows(ours: Tree, nodes: int, network: str) -> Iterator[Row]:
    """Start a cluster and check it."""
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as folder:
        file = Path(folder, "cluster.yaml")
        head = {"apiVersion": "podwire.dev/v1alpha1", "kind": "Cluster"}
        file.write_text(json.dumps({**head, "network": NETWORKS[network]}))
        began_at = time.monotonic()
        with ours.cluster(nodes, str(file)) as podwire:
            yield Row(f"{nodes:,} nodes of {network} up", time.monotonic() - began_at, "s")
            answered = check_delivery(podwire, pods_on_first=DEFAULT_MAX_PODS)
            yield Row(f"… all {answered:,} probes answered", time.monotonic() - began_at, "s")
            status = podwire.status()
            yield Row("… memory (PSS), all processes", total_pss_kib(status) * 1.024 / 1000, "MB")
            faults = [
                f"{node['name']}: {fault}"
                for node in status["nodes"]
                for fault in node.get("faults", ())
            ]
            if faults:
                sys.exit("\n".join(faults))


def main(arguments: Sequence[str] = ()) -> None:
    """Check the networks that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nodes", nargs="?", type=int, default=1000)
    parser.add_argument("--networks", default="flannel", help=", ".join(NETWORKS))
    options = parser.parse_args(arguments)
    networks = options.networks.split(",")
    if unknown := [name for name in networks if name not in NETWORKS]:
        parser.error(f"unknown network {unknown[0]!r} (there are: {', '.join(NETWORKS)})")
    with tree() as ours:
        show(row for network in networks for row in rows(ours, options.nodes, network))


if __name__ == "__main__":
    main(sys.argv[1:])
