"""With ``behavior: memberlist``, an event spreads about as fast as among real serf agents."""

from __future__ import annotations

import statistics

import pytest

from podwire.agents.gossip.core.events import UserEventReceived
from podwire.cluster.spec.cluster_file import load_spec
from tests.support.loopback import OWN_PREFIX
from tests.support.networks.gossip_nodes import NodeWorld
from tests.support.networks.serf_watcher import serf_agents, watching

MEMBERS = 8
# Gossip sometimes misses a member, which then waits for a push/pull.
MOST = 6
EVENTS = 16


async def real_delay_s() -> float:
    """Return the median time until most real agents have an event."""
    hosts = [f"{OWN_PREFIX}.122.{101 + number}" for number in range(MEMBERS)]
    with serf_agents(hosts):
        async with watching(hosts) as watcher:
            events = [
                await watcher.event_delays(number % MEMBERS, count=MOST, limit_s=60)
                for number in range(EVENTS)
            ]
    return statistics.median(delays[MOST - 1] for delays in events)


def emulated_delay_s(seed: int) -> float:
    """Return the same for one event in virtual time."""
    network = load_spec("network: {type: gossip, behavior: memberlist}").network
    world = NodeWorld(MEMBERS, network.settings, seed=seed)
    sender = world.hosts[0]
    sender.member.send_event("deploy")
    world.settle(sender)

    def most_have_it() -> bool:
        events = (event for host in world.hosts for _, event in host.events)
        return sum(isinstance(event, UserEventReceived) for event in events) >= MOST

    return world.until(most_have_it, 60)


@pytest.mark.serial
@pytest.mark.slow
async def test_an_event_spreads_as_fast_as_among_real_agents() -> None:
    emulated_s = statistics.median(map(emulated_delay_s, range(EVENTS)))
    # Members that forward immediately have a ratio of about 0.01.
    assert 0.25 < emulated_s / await real_delay_s() < 4
