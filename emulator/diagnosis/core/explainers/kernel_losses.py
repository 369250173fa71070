"""Explains the lost and delayed packets for which no deviation of a kernel is responsible."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core import earlier_releases
from podwire.emulator.diagnosis.core.datapath import devices, drops, links, settings
from podwire.emulator.diagnosis.core.datapath.loss import losses_of
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, as_clause
from podwire.emulator.diagnosis.core.journey import journey_of, place_of
from podwire.emulator.diagnosis.core.places import machine_with, place_at

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.datapath.loss import Loss
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.journey import Journey
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import Header


def explain_loss(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the reason why a kernel or a link lost or delayed the packets of an attempt."""
    exchanges = [each for each in attempt.exchanges if each.purpose != "lookup"]
    # The kernel of a frozen pod accepts connections, so only a request fails.
    has_failed_request = any(each.failed and each.purpose != "connect" for each in exchanges)
    suspects = (each for each in exchanges if each.failed or has_failed_request)
    failing = {ip for each in suspects for ip in (each.address, each.endpoint)}
    for address, finding in links.failed_pods(evidence):
        if address in failing:
            return finding
    if found := _first_cause(replace(attempt, losses=()), evidence):
        return found
    if any(each.result in ("refused", "tls-error", "http-error") for each in exchanges):
        return None
    is_degraded = bool(attempt.lost) or any(
        each.failed or (each.round_trip_s or 0.0) >= links.SLOW_S for each in exchanges
    )
    impaired = (
        _qdisc_on(each, evidence, is_degraded) or links.degraded(attempt, each, evidence)
        for each in map(journey_of, exchanges)
    )
    found = next(filter(None, impaired), None)
    return found or _first_cause(replace(attempt, exchanges=()), evidence)


def _first_cause(attempt: Attempt, evidence: Evidence) -> Finding | None:
    lost = losses_of(attempt, evidence)
    causes = (each for loss in lost if loss.end for each in _candidates(loss, loss.end, evidence))
    return next(filter(None, causes), None)


def _qdisc_on(journey: Journey, evidence: Evidence, is_degraded: bool) -> Finding | None:
    """Return the first qdisc that impairs a journey."""
    for step in journey.steps:
        if step["event"] != "queue" or not (place := place_at(evidence, *place_of(step))):
            continue
        device = place.device(step["device"])
        if device and device["qdisc_effect"] and (is_degraded or device["qdisc_impairs"]):
            return devices.qdisc(place, device)
    return None


def _candidates(loss: Loss, end: Step, evidence: Evidence) -> Iterator[Finding | None]:
    """Yield the possible causes, the most certain first."""
    yield drops.explain_drop(loss, end)
    if not loss.is_in_transit:
        return
    if (found := loss.obstacle) and loss.is_reply:
        yield replace(found, cause=f"The request arrives, but {as_clause(found.cause)}")
    yield found
    yield devices.wrong_neighbour(loss, "stale")
    if end["note"] and loss.reason == "neigh_failed":
        yield drops.broken_link(loss, end)
    if end["outer"] and loss.reason in ("no_socket", "bad_vni"):
        yield _other_tunnel(loss, end["outer"])
    # The route of the probe itself, not that of a tunnel.
    routes = [s["route"] for s in loss.steps_at(loss.place) if s["route"] and not end["outer"]]
    if routes and routes[-1]["via"] and loss.target in evidence.pods_by_address:
        router = evidence.topology.by_name.get(machine_with(evidence, routes[-1]["via"]))
        if router and router.kind == "gateway" and not routes[-1]["dst"].endswith("/0"):
            cause = (
                f"{loss.place} sends packets for the pods of {loss.far} without a tunnel to the "
                f"router {routes[-1]['via']}, which has no route to {routes[-1]['dst']}"
            )
            remedy = (
                "Encapsulate the traffic between subnets (VXLAN, or an IP pool's ipipMode "
                "CrossSubnet), or give the router routes to the pods"
            )
            kind = FindingKind.NO_TUNNEL
            yield loss.place.finding(kind, Depth.CONFIGURATION, cause, remedy, loss.far)


def _other_tunnel(loss: Loss, outer: Header) -> Finding | None:
    """Describe a machine whose VXLAN device does not accept what another one sends."""
    place, near = loss.place, machine_with(loss.evidence, outer["src"])
    own = next((each for each in place.state["devices"] if each["kind"] == "vxlan"), None)
    if own is None or (own["vni"], own["port"]) == (outer["vni"], outer["dport"]):
        return None
    cause = (
        f"{near} sends VXLAN with VNI {outer['vni']} to UDP {outer['dport']}, but {place}'s "
        f"{own['name']} uses VNI {own['vni']} on UDP {own['port']}"
    )
    remedy = f"Give both nodes the same settings; compare: {place.command('ip -d link')}"
    return place.finding(FindingKind.TUNNEL_MISMATCH, Depth.KERNEL, cause, remedy, near)


def explain_stopped(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a packet that a qdisc, a full conntrack table or an unresolved next hop stops."""
    found = (each for loss in losses_of(attempt, evidence) for each in _stops(loss, evidence))
    return next(filter(None, found), None)


def _stops(loss: Loss, evidence: Evidence) -> Iterator[Finding | None]:
    if loss.end is not None and loss.reason in ("qdisc_drop", "conntrack_full"):
        yield drops.explain_drop(loss, loss.end)
    asked = loss.neighbour
    if asked is None or not loss.is_in_transit:
        return
    if asked["mac"]:
        yield devices.wrong_neighbour(loss, "permanent")
        return
    # A pod's gateway is its node.
    nodes = asked["node"], machine_with(evidence, loss.next_hop)
    for place in (each for each in loss.places if each.node in nodes):
        is_end = place_of(asked) == (place.node, place.state["name"]) or place.is_machine
        if is_end or place.devices_with(loss.next_hop):
            yield settings.filtered_discovery(place)
        for device in filter(None, map(place.device, sorted(loss.devices_at(place)))):
            if earlier_releases.qdisc_loses(device):
                yield devices.qdisc(place, device)
