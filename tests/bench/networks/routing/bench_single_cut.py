"""How long gossip and the real babeld lose packets when one busy link of a full mesh is cut.

``python -m tests.bench.networks.routing.bench_single_cut [--trials N] [--idle SECONDS]``

Both run at the same time, and babeld has about as much idle traffic as gossip.  In each trial,
another pair of nodes exchanges echoes, and its link is cut and then repaired.  The outage begins
with the first lost echo, so the time that it takes to inject the cut does not count.
The host must be idle: an echo that waits a second for the CPU counts as lost.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import statistics
import sys
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.bench.networks.routing.bench_routing import (
    RIVAL,
    SYSTEMS,
    has_babeld,
    print_header,
    print_row,
)
from tests.bench.networks.routing.echoes import Echoes, running_echoes
from tests.bench.networks.routing.graphs import Graph, full_mesh
from tests.bench.networks.routing.traffic import control_traffic

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.bench.networks.routing.graphs import Link
    from tests.bench.networks.routing.pod_network import PodNetwork

MESH: Final = Graph("mesh", 8, full_mesh(range(8)))
# The time between two echoes, which is the resolution of the result.
PERIOD_S: Final = 0.02
# Longer than gossip's grace period after its start, and than babeld's history of hellos.
WARM_UP_S: Final = 10.0
# For the previous trial's link to be in use again.
REPAIR_S: Final = 4.0
# The least time for which a link is busy before its cut.
LOADED_S: Final = 4.0
STABLE_S: Final = 1.0
RECOVERY_LIMIT_S: Final = 90.0


class Trial(NamedTuple):
    """Traffic is in bytes per second and node, before the cut and without the echoes."""

    outage_s: float
    traffic: float
    traffic_of_ends: float


async def time_outage(echoes: Echoes, began: float) -> float:
    """Wait for the recovery from a fault, and return the time from the first lost echo to it."""
    recovery_s = await echoes.until_stable(began, RECOVERY_LIMIT_S, STABLE_S)
    if recovery_s is None:
        raise RuntimeError(f"{echoes.pairs[0]} has no detour after {RECOVERY_LIMIT_S:.0f} s")
    recovered_at = began + recovery_s
    first_loss_at = echoes.first_loss_at(recovered_at)
    if first_loss_at < began - PERIOD_S:
        raise RuntimeError("echoes were lost before the fault; is the host overloaded?")
    return recovered_at - first_loss_at


async def run_trial(network: PodNetwork, link: Link) -> Trial:
    """Load a link, cut it, and repair it."""
    async with running_echoes(network, [link], PERIOD_S) as echoes:
        # Random, so that the cuts do not always meet periodic timers at the same point.
        rates = await control_traffic(network, LOADED_S + random.random(), echoes)
        began = asyncio.get_running_loop().time()
        await network.cut([link])
        outage_s = await time_outage(echoes, began)
    await network.heal()
    return Trial(outage_s, statistics.mean(rates), statistics.mean(rates[end] for end in link))


async def measure(name: str, links: Sequence[Link], idle_s: float) -> tuple[float, list[Trial]]:
    """Return a system's idle traffic, and a trial for each link."""
    async with SYSTEMS[name].start(MESH) as network:
        await asyncio.sleep(WARM_UP_S)
        idle = statistics.mean(await control_traffic(network, idle_s))
        trials = [await run_trial(network, links[0])]
        for link in links[1:]:
            await asyncio.sleep(REPAIR_S)
            trials.append(await run_trial(network, link))
    return idle, trials


async def compare(count: int, idle_s: float) -> None:
    """Measure both systems on the same links, and print a Markdown table."""
    links = random.sample(sorted(MESH.links), count)
    async with asyncio.TaskGroup() as group:
        runs = {name: group.create_task(measure(name, links, idle_s)) for name in ("gossip", RIVAL)}
    print_header("System", "Outage", "Idle B/s per node", "Under load", "At the link's ends")
    medians = {}
    for name, run in runs.items():
        idle, trials = run.result()
        outages, loaded, of_ends = zip(*trials, strict=True)
        medians[name] = statistics.median(outages)
        spread = f"{medians[name]:.2f} s ({min(outages):.2f} to {max(outages):.2f})"
        rates = idle, statistics.mean(loaded), statistics.mean(of_ends)
        print_row(name, spread, *(f"{rate:,.0f}" for rate in rates))
    ratio = medians["gossip"] / medians[RIVAL]
    print(f"\ngossip / {RIVAL}: {ratio:.2f}; load {os.getloadavg()[0]:.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trials", type=int, default=5, metavar="N")
    parser.add_argument("--idle", type=float, default=30, metavar="SECONDS")
    options = parser.parse_args()
    if not 1 <= options.trials <= len(MESH.links):
        parser.error(f"--trials: expected 1 to {len(MESH.links)}, one for each link")
    if not has_babeld():
        sys.exit("babeld is not installed")
    asyncio.run(compare(options.trials, options.idle))


if __name__ == "__main__":
    main()
