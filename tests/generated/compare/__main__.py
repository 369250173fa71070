"""Checks ``podwire compare`` against the pods' own ``ping``, on topology files.

``python -m tests.generated.compare [--network NAME] [--from-mesh] FILE…``

For each file, ``compare`` measures the failure of the busiest link that has a detour.  Then a
plain ``podwire.Cluster`` gets the same fault, while ``ping`` runs between all pairs of pods.  The
two runs share only the seed and the time of the fault, on which the protocol's timers depend.
With ``--from-mesh``, the fault is the cut from a full mesh down to the graph.

The rounds of ``compare`` are 0.2 s apart, so its times can be that much too long.  The results in
docs/evaluation.md are for Abilene, Arpanet196912, Epoch, Getnet, HiberniaIreland, Layer42, Napnet,
Netrail, Sanren and Telecomserbia, from the Internet Topology Zoo.
"""

from __future__ import annotations

import asyncio
import itertools
import math
import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import networkx as nx
import yaml

import podwire
from podwire.apps.compare.topology.core.results import Condition
from podwire.apps.compare.topology.runs import Job, run
from podwire.apps.compare.topology.schedule import read_schedule
from podwire.cluster.spec.topology_field import read_graph_file
from tests.generated.harness import Harness, Verdict, main

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.net.graphs.graph import Graph

PING_EVERY_S: Final = 0.1
FAULT_AT_S: Final = 1.0
CONVERGE_S: Final = 20.0
# After the cut from a mesh, ``compare`` counts the echoes of a separate phase.
DELIVERY_PHASE_S: Final = 1.0
TOLERANCE_S: Final = 0.3
TOLERANCE_POINTS: Final = 1.0
_REPLY: Final = re.compile(r"bytes from \S+ icmp_seq=(\d+)")


class Outcome(NamedTuple):
    recovery_s: float
    delivered_percent: float

    def agrees_with(self, other: Outcome) -> bool:
        return (
            math.isclose(self.recovery_s, other.recovery_s, abs_tol=TOLERANCE_S + 1e-6)
            and abs(self.delivered_percent - other.delivered_percent) <= TOLERANCE_POINTS
        )

    def __str__(self) -> str:
        return f"{self.recovery_s:5.2f} s {self.delivered_percent:6.2f} %"


def faults_of(graph: Graph, options: argparse.Namespace) -> list[dict[str, Any]]:
    network = nx.Graph(sorted(graph.links))
    if options.from_mesh:
        return [{"cut": [f"node-{node}" for node in pair]} for pair in nx.non_edges(network)]
    load, bridges = nx.edge_betweenness_centrality(network), {*nx.bridges(network)}
    if not (links := [link for link in load if link not in bridges]):
        raise ValueError("a graph without a cycle has no detour: use --from-mesh")
    busiest = max(links, key=load.__getitem__)
    return [{"at": f"{FAULT_AT_S}s", "cut": [*map(graph.name_of, busiest)]}]


def compared(graph: Graph, options: argparse.Namespace, seed: int) -> tuple[Outcome, float]:
    """Return the result of ``compare``, and the virtual time at which its measurement began."""
    phases, schedule = (options.seconds, DELIVERY_PHASE_S), None
    if not options.from_mesh:
        phases = CONVERGE_S, options.seconds
        schedule = read_schedule(yaml.safe_dump(faults_of(graph, options)), options.seconds)
    condition = Condition("file", graph.nodes, 0, 0, "virtual time", *phases, options.network)
    times = []

    def note_time(step: str) -> None:
        if step != "starting nodes":
            times.append(asyncio.get_running_loop().time())

    values = run(Job(condition, seed, graph, schedule), note_time).values
    return Outcome(values["recovery_s"], values["delivered_percent"]), times[0]


async def start_pod(cluster: podwire.Cluster, node: str) -> str:
    container = {"name": "main", "image": "nicolaka/netshoot", "command": ["sleep", "3600"]}
    meta, spec = {"name": f"on-{node}"}, {"nodeName": node, "containers": [container]}
    await cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec})
    return (await cluster.wait(f"pod/on-{node}"))["status"]["podIP"]


async def pinged(path: str, graph: Graph, options: argparse.Namespace, begin_at: float) -> Outcome:
    shape = {"nodes": graph.nodes} if options.from_mesh else {"topology_file": path}
    count = round((options.seconds + options.from_mesh * DELIVERY_PHASE_S) / PING_EVERY_S)
    ping = ("ping", "-i", str(PING_EVERY_S), "-c", str(count), "-W", "1")
    cluster = podwire.Cluster(network=options.network, dns=False, time="virtual", **shape)
    async with cluster:
        addresses = {node: await start_pod(cluster, node) for node in cluster.nodes}
        await asyncio.sleep(begin_at - asyncio.get_running_loop().time())
        async with cluster.schedule(faults_of(graph, options), may_miss=True):
            # Each ping is in the middle of the interval that it represents.
            await asyncio.sleep(PING_EVERY_S / 2)
            pairs = itertools.combinations(cluster.nodes, 2)
            outputs = await asyncio.gather(
                *(cluster.exec(f"on-{one}", *ping, addresses[other]) for one, other in pairs)
            )
    sent = {*range(1, count + 1)}
    lost = [seq for each in outputs for seq in sent - {*map(int, _REPLY.findall(each.stdout))}]
    fault_at_s = 0 if options.from_mesh else FAULT_AT_S
    recovery_s = max(lost) * PING_EVERY_S - fault_at_s if lost else 0
    skipped = round(options.seconds / PING_EVERY_S) if options.from_mesh else 0
    loss = sum(seq > skipped for seq in lost) / ((count - skipped) * len(outputs))
    return Outcome(math.inf if count in lost else recovery_s, 100 * (1 - loss))


class Compare(Harness):
    """A case is a topology file and a seed."""

    default_seeds = "1"

    @staticmethod
    def add_arguments(parser: argparse.ArgumentParser) -> None:
        add = parser.add_argument
        add("files", nargs="+", metavar="FILE")
        add("--network", default="gossip")
        add("--from-mesh", action="store_true")
        add("--seconds", type=float, default=8.0, help="how long to ping (default: 8)")

    def cases(self) -> list[tuple[str, int]]:
        return [*itertools.product(self.args.files, self.args.seeds)]

    def replay_arguments(self, case: tuple[str, int]) -> list[object]:
        path, seed = case
        return ["--seeds", seed, *self.options("network", "from_mesh", "seconds"), path]

    def run(self, case: tuple[str, int]) -> Verdict:
        path, seed = case
        graph = read_graph_file(path)
        if len(graph.distances[0]) < graph.nodes:
            raise ValueError(f"{path}: the graph is not connected")
        ours, began_at = compared(graph, self.args, seed)
        pings = podwire.run(
            lambda: pinged(path, graph, self.args, began_at), time="virtual", seed=seed
        )
        name = f"{Path(path).name:24} seed {seed} {graph.nodes:3} nodes"
        return Verdict(f"{name}   compare {ours}   ping {pings}", not ours.agrees_with(pings))


if __name__ == "__main__":
    sys.exit(main(Compare))
