"""The propagation time of a new address block from its node to the routes of all others.

The times come from the nodes' logs, so nothing has to poll the nodes.  Timing starts at the first
route, usually the node's own blackhole route; earlier etcd requests by Calico's nodes do not count.
"""

from __future__ import annotations

import json
import os
import re
import statistics
import sys
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from tests.bench.cluster.bench_cluster import UP_WITHIN_S, running

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.harness import Podwire

CHANGES: Final = 20
# A block has four addresses, so that four more pods need one or two new ones.
BLOCK_LENGTH: Final = 30
PODS: Final = 4
# For the pods to start, and the routes to arrive, before the next ones.
PAUSE_S: Final = 4.0
DAY_S: Final = 24 * 3600.0
ADDED: Final = re.compile(
    r"^(\d\d):(\d\d):(\d\d\.\d+) I (node-\d+): route added: (blackhole )?([\d.]+/30)", re.MULTILINE
)


def new_blocks(network: str, nodes: int, bytecode: Path) -> None:
    """Start a cluster, add pods that need new blocks, and print what its nodes have logged."""
    fields = networks.find(network).variants(BLOCK_LENGTH)[network]
    spec = {"nodes": nodes, "network": {"type": network, **fields}}
    with running(nodes, bytecode, json.dumps(spec)) as podwire:
        ready = ["kubectl", "wait", "--for=condition=Ready", "node", "--all", "--timeout=300s"]
        podwire.run(ready, timeout_s=UP_WITHIN_S)
        logs = podwire.home / "bench" / "logs"
        # What follows the logs of the start.
        starts = {path: path.stat().st_size for path in logs.glob("node-*.log")}
        for change in range(CHANGES):
            add_pods(podwire, change, f"node-{change * 7 % nodes}")
            time.sleep(PAUSE_S)
        texts = [path.read_bytes()[start:].decode() for path, start in starts.items()]
        tell(network, texts)


def tell(network: str, texts: list[str]) -> None:
    """Print the delays found in the logs of all nodes."""
    delays = read_delays(texts)
    if not delays:
        sys.exit(f"{network}: no node has logged a new block")
    found = sorted(delay for delay in delays if delay is not None)
    p99 = found[int(len(found) * 0.99)]
    print(
        f"{network}, {len(texts)} processes: {len(delays) // (len(texts) - 1)} new blocks in the "
        f"routes of all others: median {statistics.median(found):.3f} s, p99 {p99:.3f} s, last "
        f"{found[-1]:.3f} s, missed {delays.count(None)} of {len(delays)}; "
        f"load {os.getloadavg()[0]:.0f}",
        flush=True,
    )


def add_pods(podwire: Podwire, change: int, node: str) -> None:
    """Create pods on one node."""
    pods: list[dict[str, Any]] = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": f"pod-{change}-{number}"},
            "spec": {"nodeName": node, "containers": [{"name": "a", "image": "nginx"}]},
        }
        for number in range(PODS)
    ]
    podwire.kubectl("create", "-f", "-", stdin="\n---\n".join(map(json.dumps, pods)))


def read_delays(texts: list[str]) -> list[float | None]:
    """Seconds for each new block and each other node; None for one that has no route."""
    since: dict[str, float] = {}
    seen: dict[str, list[float]] = {}
    for text in texts:
        for hours, minutes, seconds, _, own, block in ADDED.findall(text):
            at = int(hours) * 3600 + int(minutes) * 60 + float(seconds)
            if own:
                since[block] = at
            else:
                seen.setdefault(block, []).append(at)
    delays: list[float | None] = []
    for block, began in since.items():
        # Also across midnight.
        took = [(at - began + DAY_S / 2) % DAY_S - DAY_S / 2 for at in seen.get(block, ())]
        # The node itself may be busy with its new pods and log last.
        first = min([0.0, *took])
        took = [seconds - first for seconds in took]
        delays += [*took, *[None] * (len(texts) - 1 - len(took))]
    return delays
