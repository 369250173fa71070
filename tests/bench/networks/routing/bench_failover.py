"""How long a TCP connection stalls with gossip and the real babeld when a link or a relay fails.

``python -m tests.bench.networks.routing.bench_failover [--trials N] [SCENARIO …]``

A pod sends 100-byte requests to another, and pauses for 20 ms after each response.  In a mesh of
eight nodes the pods' nodes have a direct link; on a ring of eight, two relays are between them.
Each scenario starts a cluster for both systems side by side.  A trial waits until all routes are
the shortest, injects the fault, and repairs it; the fault moves from one trial to the next.
The result is the longest wait for a response after the fault.
TCP's retransmission timer rounds it up to about 0.2, 0.4, 0.8 or 1.6 s.  The table has the median
and the range of the trials, and the ratio of the medians.

babeld's stall grows with the time between its hellos, which is set so that it sends about as much
as gossip in the idle cluster.  Control traffic is the mean of what each node's eth0 sends, without
the pods' packets.  It is measured before the first trial, idle and with the request stream.
The host must be idle: a wait for the CPU counts as a stall.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import itertools
import os
import random
import statistics
import sys
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.bench.networks.routing.bench_routing import BABEL, has_babeld, print_header, print_row
from tests.bench.networks.routing.graphs import GRAPHS, Graph, full_mesh
from tests.bench.networks.routing.pod_network import PodNetwork, pod_network
from tests.bench.networks.routing.traffic import control_traffic, mean_control_traffic
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from tests.support.networks.request_stream import RequestStream

MESH: Final = Graph("mesh", 8, full_mesh(range(8)))
RING: Final = next(graph for graph in GRAPHS if graph.name == "ring")
# Longer than gossip's grace period after its start, and than babeld's history of hellos.
WARM_UP_S: Final = 10.0
# For each measurement of traffic: babeld's period of updates.
COUNT_S: Final = 16.0
# The stream runs for at least this many responses before the fault, and again after it.
RESPONSES: Final = 100
# babeld can take 65 s (see ``bench_routing``), and TCP's next retransmission is at about 105 s.
RECOVERY_LIMIT_S: Final = 150.0
# Half of TCP's minimum retransmission timeout.
MIN_STALL_S: Final = 0.1


class Scenario(NamedTuple):
    """``path`` has the nodes from the client to the server; ``hello_s`` is babeld's interval."""

    graph: Graph
    topology: str | None
    path: tuple[int, ...]
    hello_s: float
    crashes_relay: bool = False

    def path_in(self, trial: int) -> list[int]:
        """Return a trial's path.

        It moves, because gossip avoids a link that has failed repeatedly.  With crashes it stays,
        so that the pods at its ends never restart.
        """
        offset = 0 if self.crashes_relay else trial
        return [(node + offset) % self.graph.nodes for node in self.path]

    def distance(self, one: int, other: int) -> int:
        """Return the number of links on the shortest path between two nodes."""
        if self.topology is None:
            return int(one != other)
        return min((one - other) % self.graph.nodes, (other - one) % self.graph.nodes)


SCENARIOS: Final = {
    "mesh-cut": Scenario(MESH, None, (0, 1), hello_s=0.28),
    "ring-cut": Scenario(RING, "ring", (0, 1, 2, 3), hello_s=0.2),
    "ring-crash": Scenario(RING, "ring", (0, 1, 2, 3), hello_s=0.2, crashes_relay=True),
}


class Result(NamedTuple):
    """There is a stall for each trial; traffic is in bytes per second and node."""

    stalls_s: Sequence[float]
    idle_traffic: float
    loaded_traffic: float


async def until_routes_are_shortest(network: PodNetwork, scenario: Scenario) -> None:
    """Wait until no node takes a detour; after its start, babeld may need two periodic updates."""
    nodes = range(scenario.graph.nodes)

    async def are_shortest() -> bool:
        for node in nodes:
            next_hops = await network.next_hops(node)
            if len(next_hops) < len(nodes) - 1 or any(
                scenario.distance(hop, destination) >= scenario.distance(node, destination)
                for destination, hop in next_hops.items()
            ):
                return False
        return True

    await until(are_shortest, "all routes are the shortest", RECOVERY_LIMIT_S, every_s=1)


@contextlib.asynccontextmanager
async def injected(network: PodNetwork, scenario: Scenario, trial: int) -> AsyncIterator[None]:
    """Inject the fault for the duration of a block, at the position that the trial selects."""
    path = scenario.path_in(trial)
    if scenario.crashes_relay:
        relays = path[1:-1]
        async with network.crash(relays[trial % len(relays)]):
            yield
    else:
        links = list(itertools.pairwise(path))
        await network.cut([links[trial % len(links)]])
        yield
        await network.heal()


async def time_stall(
    stream: RequestStream, fault: contextlib.AbstractAsyncContextManager[None]
) -> float:
    """Inject a fault, and return the longest wait for a response until the stream has recovered."""
    await stream.wait_for_responses(RESPONSES)
    # Random, so that the faults do not always meet periodic timers at the same point.
    await asyncio.sleep(random.random())
    first = len(stream.latencies_s)
    async with fault:
        await stream.wait_for_responses(RESPONSES, RECOVERY_LIMIT_S)
        stall_s = max(stream.latencies_s[first:])
    if stall_s < MIN_STALL_S:
        raise RuntimeError("the stream did not stall; was the fault on its path?")
    return stall_s


async def measure(system: str, scenario: Scenario, trials: int, **settings: float) -> Result:
    """Start a cluster, count its control traffic, and run the trials."""
    async with pod_network(system, scenario.graph, scenario.topology, **settings) as network:
        await asyncio.sleep(WARM_UP_S)
        await until_routes_are_shortest(network, scenario)
        idle = statistics.mean(await control_traffic(network, COUNT_S))
        async with network.requests(scenario.path[0], scenario.path[-1]):
            loaded = await mean_control_traffic(network, COUNT_S, scenario.path)
        stalls_s = []
        for trial in range(trials):
            await until_routes_are_shortest(network, scenario)
            client, *_, server = scenario.path_in(trial)
            async with network.requests(client, server) as stream:
                stalls_s.append(await time_stall(stream, injected(network, scenario, trial)))
    return Result(stalls_s, idle, loaded)


async def compare(name: str, trials: int, hello_s: float | None) -> None:
    """Measure both systems side by side, and print a scenario's row."""
    scenario = SCENARIOS[name]
    settings = {"hello": hello_s or scenario.hello_s, "update": 16, "smoothing": 0}
    async with asyncio.TaskGroup() as group:
        gossip_run = group.create_task(measure("gossip", scenario, trials))
        babeld_run = group.create_task(measure(BABEL, scenario, trials, **settings))
    gossip, babeld = gossip_run.result(), babeld_run.result()
    print_row(
        name,
        _format_stalls(gossip.stalls_s),
        _format_stalls(babeld.stalls_s),
        f"{statistics.median(gossip.stalls_s) / statistics.median(babeld.stalls_s):.2f}",
        f"{gossip.idle_traffic:,.0f} and {babeld.idle_traffic:,.0f}",
        f"{gossip.loaded_traffic:,.0f} and {babeld.loaded_traffic:,.0f}",
    )


def _format_stalls(stalls_s: Sequence[float]) -> str:
    return f"{statistics.median(stalls_s):.2f} s ({min(stalls_s):.2f} to {max(stalls_s):.2f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help=", ".join(SCENARIOS))
    parser.add_argument("--trials", type=int, default=3, metavar="N")
    parser.add_argument("--hello", type=float, metavar="SECONDS", help="babeld's hello interval")
    options = parser.parse_args()
    if unknown := [name for name in options.scenarios if name not in SCENARIOS]:
        parser.error(f"unknown scenario {unknown[0]!r} (known: {', '.join(SCENARIOS)})")
    if options.trials < 1 or (options.hello is not None and options.hello <= 0):
        parser.error("--trials and --hello must be positive")
    if not has_babeld():
        sys.exit("babeld is not installed")
    print_header(
        "Scenario", "gossip", "babeld", "gossip / babeld", "Idle B/s per node", "Under load"
    )
    for name in options.scenarios or SCENARIOS:
        asyncio.run(compare(name, options.trials, options.hello))
    print(f"\nTraffic is gossip's and babeld's; load average {os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    main()
