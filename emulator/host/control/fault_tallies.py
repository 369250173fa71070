"""A node's response to the control method ``fault_tallies``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, TypedDict

# The traffic of their pods is the cluster's own.
SYSTEM_NAMESPACES: Final = ("kube-system", "kube-flannel", "calico-system", "metallb-system")
DNS_PORT: Final = 53
# Link faults as ``faults.to_json`` returns them; see ``NodeClient.fault_tallies``.
Watches = Sequence[Mapping[str, Any]]


class SentFlow(TypedDict):
    """Packets that a user's program on the node has sent; ``server`` and ``port`` are after NAT."""

    # TCP, UDP or ICMP, whose ports are 0.
    protocol: str
    client: str
    server: str
    port: int
    # The address and port that the client has connected to, before NAT.
    dialed: str
    dialed_port: int
    # Whether the sender is the server, and the key of its pod or "".
    is_reply: bool
    sender: str
    # Whether the client stands for a program on the host.
    is_from_host: bool
    # Whether the client is an exec probe, whose replies another node takes for the user's.
    is_probe: bool
    # Whether the client has opened a connection; only TCP can show that it has not.
    is_new: bool
    # The name in a DNS query, or "".
    hostname: str
    # For a fault on pods: whether its sides fit the packets to the server, and those from it.
    forward: bool
    backward: bool


class FaultTally(TypedDict):
    """The packets that one link fault has matched on one node."""

    # ``faults.to_json``.
    fault: dict[str, object]
    # When the node began to count; it changes when the node restarts.
    since: float
    # The user's packets, and the cluster's own.
    packets: int
    cluster_packets: int
    # The user's packets that had no route or no neighbor, by destination.
    stranded: dict[str, int]
    # The part of ``packets`` whose clients are pods on other nodes, by the connection's name.
    remote: dict[str, int]
    # The parts of ``packets`` and ``stranded`` that belong to DNS lookups; the keys of the first
    # are those of ``remote``, and "" for the rest.
    lookups: dict[str, int]
    stranded_lookups: dict[str, int]
    # Whether ``packets`` has more than lookups and the upkeep of idle connections, apart from
    # ``remote``; and the connections of ``remote`` for which it has.
    has_activity: bool
    active_remote: list[str]
    # The size of the longest matched packet on the link: the user's, and the cluster's.
    largest: int
    cluster_largest: int
    # What the user's programs have sent until an effect was certain, and whether that is all.
    flows: list[SentFlow]
    has_all_flows: bool
    # The longest packet of those flows, before segmentation.
    largest_sent: int
    # How often each incident was expected to occur.
    incidents: dict[str, float]
    # Only for a watch: the pods that were waiting for requests when it began, and still are, each
    # with whether it had a connection.
    idle_pods: dict[str, bool]


class NodeTallies(TypedDict):
    """The tallies of all link faults and watches; the collections are empty without any."""

    tallies: list[FaultTally]
    # The addresses on the node, each with the key of its pod, or "" for the node's own.
    addresses: dict[str, str]
    # The names of the latest connections that the node's exec probes have opened.
    exec_probes: list[str]
