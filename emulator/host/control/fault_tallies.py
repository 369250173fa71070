"""A node's response to the control method ``fault_tallies``."""

from __future__ import annotations

from typing import TypedDict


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


class NodeTallies(TypedDict):
    """The tallies of all link faults; both parts are empty without such a fault."""

    tallies: list[FaultTally]
    # The addresses on the node, each with the key of its pod, or "" for the node's own.
    addresses: dict[str, str]
