"""Chooses the dropped packets that their nodes evaluate again, without each recent change.

This is a second round like that of ``reasons.py``.  The caller sends the packets to the nodes, and
stores the changes that they name in ``Evidence.blocking_changes``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.packets.journey import journey_of, outermost_header
from podwire.emulator.host.control.node_changes import DroppedPacket
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_messages import Step

# For each machine; the attempts come in the order of their importance.
MAX_PACKETS: Final = 32


def packet_of(drop: Step) -> DroppedPacket:
    """Return the packet that a rule has dropped in a step."""
    header = outermost_header(drop)
    # The packets of a tunnel are never replies to each other.
    is_reply = drop["direction"] == "reply" and drop["outer"] is None
    ends = (header["src"], header["dst"], header["sport"], header["dport"])
    return DroppedPacket(drop["netns"], header["protocol"], *ends, drop["in_device"], is_reply)


def packets_to_try(
    attempts: Iterable[Attempt], evidence: Evidence
) -> dict[str, list[DroppedPacket]]:
    """Return the packets that users' rules have dropped, by machine, if that has a journal."""
    found: dict[str, dict[DroppedPacket, None]] = {}
    for attempt in attempts:
        for exchange in (*attempt.exchanges, *attempt.losses):
            end = journey_of(exchange).end
            if end is None or end["event"] != "drop" or end["rule"] is None:
                continue
            changes = items(evidence.nodes.get(end["node"]), "history", "changes")
            if end["rule"]["owner"] == RuleOwner.USER and changes:
                found.setdefault(end["node"], {})[packet_of(end)] = None
    return {name: list(packets)[:MAX_PACKETS] for name, packets in found.items()}
