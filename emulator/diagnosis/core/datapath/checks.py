"""Finds the faults of kernels that no present flow has to meet."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.datapath import addresses, anomalies, devices, links, settings
from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.diagnosis.core.places import places
from podwire.emulator.diagnosis.core.reach import obstacles
from podwire.emulator.diagnosis.core.routing.deviations import describe, is_larger_mtu, key_of
from podwire.emulator.diagnosis.core.routing.kernels import obstacle_for

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_state import Mismatch


def check_kernels(evidence: Evidence) -> list[Finding]:
    """Return what nodes and pods have lost, their qdiscs and anomalies, and injected faults."""
    found = [each for place in places(evidence) for each in _of_place(place, evidence)]
    found += (links.pod_link_finding(active) for active, _ in links.pod_links(evidence))
    found += (finding for _, finding in links.failed_pods(evidence))
    found += addresses.duplicates(evidence).values()
    return [*{each.cause: each for each in found if each}.values()]


def _of_place(place: Place, evidence: Evidence) -> Iterator[Finding | None]:
    state = place.state
    yield from (devices.qdisc(place, each) for each in state["devices"] if each["qdisc_impairs"])
    if 0 < state["conntrack_max"] <= state["conntrack_count"]:
        yield settings.conntrack_full(place)
    yield from (anomalies.describe(place, each, evidence) for each in state["anomalies"])
    yield settings.filtered_discovery(place)
    is_leaving = place.pod is not None and "deletionTimestamp" in place.pod["metadata"]
    if is_leaving or place.node in evidence.starting:
        return
    for each in state.get("deviations", ()):
        # Other deviations are faults only if a flow fails because of them.
        key = key_of(each)
        is_lost = key in ("missing", "down", "address") or (key == "route" and not each["found"])
        is_certain = is_lost or key == "mtu" or each["reason"]
        if (
            key == "foreign-route"
            and state["drops"].get("martian")
            and _hides(place, each, evidence)
        ):
            found = describe(place, each, evidence, "rp_filter drops the packets from that address")
            yield replace(found, kind=FindingKind.RP_FILTER)
        elif is_certain and not obstacle_for(place, each, obstacles(evidence)):
            yield replace(describe(place, each, evidence), is_note=is_larger_mtu(each))
            if is_lost:
                return  # its repair restores the rest


def _hides(place: Place, route: Mismatch, evidence: Evidence) -> bool:
    """Whether a route looks for another machine's address among the local pods."""
    owner = evidence.owners.get(route["subject"].removesuffix("/32"))
    device = place.device(route.get("device", ""))
    return bool(owner and owner.node != place.node and device and device["kind"] == "bridge")
