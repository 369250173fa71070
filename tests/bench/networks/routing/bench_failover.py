"""How long gossip and the real babeld lose packets when a link or a relay of a ring fails.

``python -m tests.bench.networks.routing.bench_failover [--trials N] [--hello SECONDS] [FAULT …]``

Two nodes of a ring of eight exchange echoes through two relays.  Each trial starts new clusters for
both systems, and the fault moves along the path from one trial to the next.  The outage begins with
the first lost echo.  babeld's outage grows with the time between its hellos, which is set
so that it sends as much as gossip on the idle ring.  The table also has their traffic under load.
The host must be idle: an echo that waits a second for the CPU counts as lost.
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
from tests.bench.networks.routing.bench_single_cut import PERIOD_S, WARM_UP_S, time_outage
from tests.bench.networks.routing.echoes import running_echoes
from tests.bench.networks.routing.graphs import GRAPHS
from tests.bench.networks.routing.pod_network import PodNetwork, pod_network
from tests.bench.networks.routing.traffic import control_traffic

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

RING: Final = next(graph for graph in GRAPHS if graph.name == "ring")
PATH: Final = (0, 1, 2, 3)
RELAYS: Final = PATH[1:-1]
FAULTS: Final = ("cut", "crash")
HELLO_S: Final = 0.2
# For each measurement of traffic: babeld's period of updates.
COUNT_S: Final = 16.0


class Trial(NamedTuple):
    """Traffic is in bytes per second and node, before the fault and without the echoes."""

    outage_s: float
    idle_traffic: float
    loaded_traffic: float


@contextlib.asynccontextmanager
async def injected(network: PodNetwork, fault: str, number: int) -> AsyncIterator[None]:
    """Inject the fault at the position that the trial's number selects."""
    if fault == "crash":
        async with network.crash(RELAYS[number % len(RELAYS)]):
            yield
    else:
        links = list(itertools.pairwise(PATH))
        await network.cut([links[number % len(links)]])
        yield


async def run_trial(system: str, fault: str, number: int, **settings: float) -> Trial:
    """Start a ring, load the path, and inject the fault."""
    async with pod_network(system, RING, "ring", **settings) as network:
        await asyncio.sleep(WARM_UP_S)
        idle = statistics.mean(await control_traffic(network, COUNT_S))
        async with running_echoes(network, [(PATH[0], PATH[-1])], PERIOD_S) as echoes:
            # Random, so that the faults do not always meet periodic timers at the same point.
            rates = await control_traffic(network, COUNT_S + random.random(), echoes, RELAYS)
            began = asyncio.get_running_loop().time()
            async with injected(network, fault, number):
                return Trial(await time_outage(echoes, began), idle, statistics.mean(rates))


async def compare(faults: Sequence[str], count: int, hello_s: float) -> None:
    """Measure both systems side by side, and print a Markdown table."""
    print_header("Fault", "gossip", "babeld", "gossip / babeld", "Idle B/s per node", "Under load")
    for fault in faults:
        pairs = [
            await asyncio.gather(
                run_trial("gossip", fault, number),
                run_trial(BABEL, fault, number, hello=hello_s, update=16, smoothing=0),
            )
            for number in range(count)
        ]
        medians, spreads, idle, loaded = [], [], [], []
        for trials in zip(*pairs, strict=True):
            outages, idle_traffic, loaded_traffic = zip(*trials, strict=True)
            medians.append(statistics.median(outages))
            spreads.append(f"{medians[-1]:.2f} s ({min(outages):.2f} to {max(outages):.2f})")
            idle.append(f"{statistics.mean(idle_traffic):,.0f}")
            loaded.append(f"{statistics.mean(loaded_traffic):,.0f}")
        ratio = f"{medians[0] / medians[1]:.2f}"
        print_row(fault, *spreads, ratio, " and ".join(idle), " and ".join(loaded))
    print(f"\nbabeld's hellos: every {hello_s} s; load {os.getloadavg()[0]:.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("faults", nargs="*", metavar="FAULT", help=" or ".join(FAULTS))
    parser.add_argument("--trials", type=int, default=5, metavar="N")
    parser.add_argument("--hello", type=float, default=HELLO_S, metavar="SECONDS")
    options = parser.parse_args()
    if unknown := [fault for fault in options.faults if fault not in FAULTS]:
        parser.error(f"unknown fault {unknown[0]!r} (known: {', '.join(FAULTS)})")
    if options.trials < 1 or options.hello <= 0:
        parser.error("--trials and --hello must be positive")
    if not has_babeld():
        sys.exit("babeld is not installed")
    asyncio.run(compare(options.faults or FAULTS, options.trials, options.hello))


if __name__ == "__main__":
    main()
