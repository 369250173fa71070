"""Compares how far a flow gets with and without a change of a kernel.

A packet that is merely lost elsewhere has not got further: without a VPN's route, it may follow the
default route and end there.  So only the milestones of ``_Progress`` count.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.datapath.foreign_rules import deletion_of
from podwire.diagnosis.core.model.attempt import Effect
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.obstacles.survey import survey
from podwire.diagnosis.core.packets.journey import (
    ROOT,
    journey_of,
    outermost_header,
    place_of,
)
from podwire.diagnosis.core.views.places import machine_with, place_at

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Exchange, Failure
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_changes import Deletion
    from podwire.emulator.host.control.node_messages import Step


class _Progress(NamedTuple):
    """The milestones of a failed path, the latest one first."""

    is_connected: bool = False
    # Whether the address of a Service has been replaced with an endpoint's.
    is_translated: bool = False
    is_reply: bool = False
    # The following are about the request, or about the reply if there is one.
    is_at_socket: bool = False
    is_at_machine: bool = False
    has_left_pod: bool = False
    # The number of links that a router has saved the packet, compared with its sender.
    links_saved: int = 0


def effect_of(before: Failure | None, after: Failure | None, evidence: Evidence) -> Effect:
    """Return what a change does to a flow; None stands for a flow that works."""
    if after is None:
        return Effect.NONE if before is None else Effect.REPAIRS
    if before is None or after.share > before.share:
        return Effect.BREAKS
    if after.share < before.share:
        return Effect.FURTHER
    if not before.exchanges or not after.exchanges:
        return Effect.NONE
    evidence = evidence.of_version(version_of(before.flow.address))
    old = [_progress(each, evidence) for each in before.exchanges]
    new = [_progress(each, evidence) for each in after.exchanges]
    return Effect.FURTHER if min(new) > min(old) or max(new) > max(old) else Effect.NONE


def dropping_rules(failure: Failure | None, evidence: Evidence) -> set[Deletion]:
    """Return the deletion of each iptables rule at which a path of a flow ends."""
    deletions = set()
    for exchange in failure.exchanges if failure else ():
        end = journey_of(exchange).end
        if end is None or end["rule"] is None:
            continue
        view = evidence.of_version(version_of(outermost_header(end)["dst"]))
        if place := place_at(view, *place_of(end)):
            deletions.add(deletion_of(place, end["rule"]))
    return deletions


def _progress(exchange: Exchange, evidence: Evidence) -> _Progress:
    journey = journey_of(exchange)
    end = journey.end
    if end is None:
        return _Progress()
    leg = journey.going(end["direction"]) or [end]
    target = machine_with(evidence, end["header"]["dst"])
    return _Progress(
        is_connected=exchange.purpose != "connect",
        is_translated=any(step["event"] == "dnat" for step in journey.steps),
        is_reply=end["direction"] == "reply",
        is_at_socket=end["reason"] == "no_socket" and not end["outer"] and end["node"] == target,
        is_at_machine=any(step["node"] == target for step in leg),
        has_left_pod=any(step["netns"] == ROOT for step in leg),
        links_saved=_links_saved(leg[0]["node"], end, target, evidence),
    )


def _links_saved(sender: str, end: Step, target: str, evidence: Evidence) -> int:
    """Return how many links closer to its target a packet has got; 0 if its router has no route."""
    if not evidence.topology.is_routed or not target or end["reason"] == "no_route":
        return 0
    fabric = evidence.derived(survey).fabric
    if fabric is None or end["node"] not in fabric.routers:
        return 0
    remaining = fabric.path(end["node"], target)
    return len(fabric.path(sender, target)) - len(remaining) if remaining else 0
