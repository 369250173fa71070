"""The numbers of the criteria."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.gossip.core.members import START_EACH_S, START_S

if TYPE_CHECKING:
    from tests.generated.routing.graph import Graph

# memberlist's MetaMaxSize and UDPBufferSize.
MAX_META = 512
MAX_DATAGRAM = 1400
# Larger clusters get more time.
SMALL_CLUSTER = 30
# A flow with a packet at least this often is busy, and recovers this quickly from one death or cut.
BUSY_INTERVAL_S = 0.05
FAILOVER_S = 0.9
# To avoid one relay that does not forward, or one link that drops only tunnel or large packets.
HIDDEN_FAULT_S = 10.0
# Nodes change their routes at different times.  While they may still do so, a path may be
# inconsistent for this long.
TRANSIENT_S = 1.0
# A path that returns to a lossy link after it has avoided all for this long is flapping.
AVOIDED_S = 10.0
# After this long, a flow that can avoid all flapping links delivers this share of the time.
FLAP_LEARNING_S = 20.0
MIN_FLAP_DELIVERY = 0.95
# A link that fails again this soon after its repair may be taken for flapping: 12 s after the nodes
# have noticed the repair.
FLAP_MEMORY_S = 17.0
# With varying delays: the share of the time in which a flow delivers, and avoids each link with
# this much loss if it can avoid all loss.
MIN_GOOD_TIME = 0.95
AVOIDABLE_LOSS = 0.2
# The longest wait in a queue that a transfer fills.
QUEUE_S = 2.0
# How often the path of a flow may change for one change of the graph.
ROUTE_CHANGES = 4
# A link is known to flap only once it has failed, recovered and failed again.
CHANGES_OF_A_FLAP = 3
# A flow finds a link's queue only by moving to it, and then leaves again.
ROUTE_CHANGES_EACH_VARYING_LINK = 2
# A loss below AVOIDABLE_LOSS can look clean and lossy in turn, and move a path this often.
LIGHT_LOSS_CHANGE_S = 10.0
# To return to a link that has stopped flapping.
FLAP_RETURN_S = 30.0
# A round trip up to this long never causes a detour.
HARMLESS_ROUND_TRIP_S = 0.6
# With the metric latency: a path's round trip as a multiple of the best, and a margin beyond that.
MAX_LATENCY_STRETCH = 1.25
ROUNDING_EACH_LINK_S = 0.002
# Under uniform loss: the expected delivery, as a share of that on the shortest paths.
MIN_UNIFORM_DELIVERY = 0.98
# A healthy cluster's control traffic, as a multiple of that of version 0.3.0.
MAX_OVERHEAD = 1.1
# The 95th percentile of a flow's latency on a narrow link, relative to that without link tests.
MAX_SLOWDOWN = 1.2
# To detect a death with loss, latency or a partition, where Lifeguard may get no confirmations.
IMPAIRED_DETECTION_S = 90.0
# A node without any neighbor has Lifeguard's worst health, and probes one member in this time.
ISOLATED_PROBE_S = 8.0


def recovery_s(graph: Graph) -> float:
    """Return the time to recover from a change, with two round trips across delayed links."""
    round_trip_s = graph.longest_round_trip_s() + (QUEUE_S if graph.transfers else 0.0)
    return (5.0 if graph.size <= SMALL_CLUSTER else 15.0) + 2 * round_trip_s


def measuring_s(nodes: int) -> float:
    """Return the time to avoid a lossy link, and to trust a link or a relay again."""
    return 60.0 * max(1.0, nodes / SMALL_CLUSTER)


def grace_s(nodes: int) -> float:
    """Return how long a new process waits for the members that it expects."""
    return START_S + START_EACH_S * nodes
