"""A node's response to the control method ``fault_tallies``."""

from __future__ import annotations

from typing import TypedDict


class SentFlow(TypedDict):
    """Packets that a user's program on the node has sent; ``server`` and ``port`` are after NAT."""

    # TCP, UDP or ICMP, whose ports are 0.
    protocol: str
    client: str
    server: str
    port: int
    dialed: str
    dialed_port: int
    # Whether the sender is the server, and the key of its pod or "".
    is_reply: bool
    sender: str
    # Whether the client stands for a program on the host.
    is_from_host: bool
    # Whether the client is an exec probe, whose replies another node takes for the user's.
    is_probe: bool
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
    # Whether a fault on pods has matched the cluster's IP packets, such as a kubelet's probes.
    has_probes: bool
    # What the user's programs have sent while ``packets`` was 0, and whether that is all.
    flows: list[SentFlow]
    has_all_flows: bool


class NodeTallies(TypedDict):
    """The tallies of all link faults; the collections are empty without such a fault."""

    tallies: list[FaultTally]
    # The addresses on the node, each with the key of its pod, or "" for the node's own.
    addresses: dict[str, str]
    # The names of the latest connections that the node's exec probes have opened.
    exec_probes: list[str]
    # When the node last noticed a request of the user's while it was watching for one, or 0.
    noticed_at: float
