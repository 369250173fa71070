"""Compares the latency of a flow that fits its narrow link, with and without the link tests."""

from __future__ import annotations

import itertools
import random
from typing import Any, NamedTuple

from podwire.agents.gossip.core.settings import GossipSettings
from tests.generated.routing.cases import NARROW_RATES
from tests.generated.routing.graph import FULL_SIZE, Graph
from tests.generated.routing.network import SMALL_SIZE, Network

# The share of the link's rate that the flow uses.
LOAD = 0.7
WARM_UP_S = 10.0
FLOW_S = 60.0


class Requests(NamedTuple):
    """A flow at regular intervals; as with TCP, a response can be acknowledged in its turn."""

    rate: int
    size: int
    latency_s: float
    # The packets of one exchange, which travel back and forth: 1 for a one-way flow.
    packets: int

    @classmethod
    def of(cls, seed: int) -> Requests:
        """Return the flow of a seed."""
        rng = random.Random(f"requests {seed}")
        size, latency_s = rng.choice((600, FULL_SIZE)), rng.choice((0.0, 0.005, 0.02))
        return cls(rng.choice(NARROW_RATES), size, latency_s, rng.randint(1, 3))

    @property
    def interval_s(self) -> float:
        """The time between two requests."""
        acknowledgment = SMALL_SIZE if self.packets == 3 else 0
        return 8 * (self.size + acknowledgment) / (LOAD * self.rate)


def slowdown(seed: int, nodes: int, **options: Any) -> float:
    """Return the 95th percentile of a flow's latency, as a multiple of that with memberlist."""
    requests = Requests.of(seed)
    tested = Network(Graph(nodes), seed, **options)
    plain = Network(Graph(nodes), seed, settings=GossipSettings(extensions=False))
    return _high_latency_s(tested, requests) / _high_latency_s(plain, requests)


def _high_latency_s(network: Network, requests: Requests) -> float:
    for link in itertools.permutations(range(network.graph.size), 2):
        network.graph.rates[link] = requests.rate
        network.graph.latency_s[link] = requests.latency_s
    # That of a request that is lost remains the longest.
    latencies_s: dict[float, float] = {}

    def acknowledge() -> None:
        network.send_pod_packet(0, 1, None)

    def send() -> None:
        def respond(sent_at: float = network.now) -> None:
            latencies_s[sent_at] = network.now - sent_at
            if requests.packets > 1:
                network.send_pod_packet(1, 0, acknowledge if requests.packets == 3 else None)

        latencies_s[network.now] = FLOW_S
        network.send_pod_packet(0, 1, respond, requests.size)
        network.later(requests.interval_s, send)

    network.start_all()
    network.later(WARM_UP_S, send)
    network.run_until(WARM_UP_S + FLOW_S)
    return sorted(latencies_s.values())[int(0.95 * len(latencies_s))]
