"""Finds the faults of kernels that need neither a probe nor a daemon's intentions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.datapath import (
    addresses,
    anomalies,
    devices,
    links,
    routes,
    settings,
)
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.objects import listed
from podwire.emulator.diagnosis.core.obstacle import reported
from podwire.emulator.diagnosis.core.places import is_in, is_node, is_router, places
from podwire.emulator.diagnosis.core.saved_rules import parse_rule
from podwire.emulator.host.control.wants import BRIDGE_FILTERING_OF, FORWARDING_OF

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_state import Device, FilteredTraffic

# The kinds and aspects of the mismatches by which a daemon reports the same fault.
_MISMATCHES: Final = {
    FindingKind.HAIRPIN_OFF: ("hairpin",),
    FindingKind.MTU: ("mtu",),
    FindingKind.DEVICE_DOWN: ("down",),
    FindingKind.POD_DETACHED: ("master",),
    FindingKind.BRIDGE_MISSING: ("missing",),
    FindingKind.POD_ROUTE_MISSING: ("route",),
    FindingKind.STRAY_ROUTE: ("shadow",),
}
# The same for sysctls, by IP version.
_SYSCTLS: Final = {
    FindingKind.NOT_FORWARDING: FORWARDING_OF,
    FindingKind.BRIDGE_NF_CALL: BRIDGE_FILTERING_OF,
}


def check_kernels(evidence: Evidence) -> list[Finding]:
    """Return the faults of devices, settings, routes and ARP entries in nodes and pods."""
    mtus = devices.usual_mtus(evidence)
    roots = (node["namespaces"][0] for node in evidence.nodes.values())
    uses_hairpin = any(device["hairpin"] for root in roots for device in root["devices"])
    found: list[Finding | None] = []
    for place in places(evidence):
        found += _of_any(place, evidence)
        if place.is_machine:
            found += _of_machine(place, mtus, evidence)
        elif place.pod is not None and "deletionTimestamp" not in place.pod["metadata"]:
            found.append(devices.detached(place, evidence) or routes.no_default(place, evidence))
            found.append(devices.hairpin_off(place, evidence) if uses_hairpin else None)
    found += (links.pod_link_finding(active) for active, _ in links.pod_links(evidence))
    found += (finding for _, finding in links.failed_pods(evidence))
    found += addresses.duplicates(evidence).values()
    new = (each for each in found if each and not _is_reported(each, evidence))
    return [*{each.cause: each for each in new}.values()]


def _is_reported(finding: Finding, evidence: Evidence) -> bool:
    """Whether a daemon's mismatch already describes a finding."""
    if finding.kind not in (*_SYSCTLS, *_MISMATCHES):
        return False
    mismatches = evidence.nodes[finding.node]["mismatches"]
    if finding.kind in _SYSCTLS:
        name, _ = _SYSCTLS[finding.kind][evidence.version]
        return any(each["subject"] == name for each in mismatches)
    return any((e["aspect"] or e["kind"]) in _MISMATCHES[finding.kind] for e in mismatches)


def _of_any(place: Place, evidence: Evidence) -> Iterator[Finding | None]:
    state = place.state
    yield from (
        devices.qdisc(place, device) for device in state["devices"] if device["qdisc_impairs"]
    )
    tunnels = {device["name"] for device in state["devices"] if device["kind"] == "vxlan"}
    for entry in state["neighbours"]:
        if entry["state"] == "PERMANENT" and entry["device"] not in tunnels:
            yield devices.wrong_neighbour(place, entry, evidence)
    if 0 < state["conntrack_max"] <= state["conntrack_count"]:
        yield settings.conntrack_full(place)
    yield from (anomalies.describe(place, each, evidence) for each in state["anomalies"])
    yield settings.filtered_discovery(place)
    if not place.is_machine:
        yield from _pod_firewall(place)


def _pod_firewall(place: Place) -> Iterator[Finding]:
    by_rule: dict[str, list[FilteredTraffic]] = {}
    for each in place.state["filtered"]:
        if each["kind"] != "ndp":
            by_rule.setdefault(each["rule"], []).append(each)
    for rule, group in by_rule.items():
        ports = [each["port"] for each in group if each["port"]]
        plural = "s" if len(ports) > 1 else ""
        traffic = [f"connections to its port{plural} {listed(ports)}"] if ports else []
        traffic += ["its outgoing connections" for each in group if not each["port"]]
        verb = "rejects" if parse_rule(rule).rejects else "drops"
        cause = f"{place}'s own firewall {verb} {' and '.join(traffic)} by '{rule}'"
        repair = place.command(reported(group[0]["repair"]))
        remedy = f"Accept this traffic, or remove the rule: {repair}"
        yield place.finding(FindingKind.FIREWALL_DROP, Depth.FIREWALL, cause, remedy)


def _black_hole(place: Place, carriers: Sequence[Device], evidence: Evidence) -> Finding | None:
    """Describe a node that drops its own reports of a tunnel's MTU below that of its pods."""
    rule = next((each for each in place.state["filtered"] if each["kind"] == "icmp"), None)
    needed = max((e["mtu"] for e in place.state["devices"] if e["kind"] == "veth"), default=0)
    small = [each for each in carriers if each["kind"] != "bridge" and each["mtu"] < needed]
    if rule is None or not small:
        return None
    name, mtu = small[0]["name"], small[0]["mtu"]
    cause = (
        f"Packets over {mtu} bytes are dropped at {place}'s {name}, and {place}'s firewall drops "
        f"the {devices.ICMP_NAMES[place.version]} error that reports it"
    )
    if small[0]["kind"] in devices.TUNNELS:
        higher = devices.higher_tunnel_mtu(place, small[0], evidence)
    else:
        higher = max(needed, devices.usual_mtus(evidence)[name])
    remedy = f"Raise the MTU: {place.command(f'ip link set {name} mtu {higher}')}" if higher else ""
    remedy = devices.with_icmp_allowed(
        remedy, place.version, place.command(reported(rule["repair"]))
    )
    return place.finding(
        FindingKind.MTU_BLACK_HOLE, Depth.FIREWALL, cause, remedy, so=devices.TRANSFERS_HANG
    )


def _is_comparable(device: Device, evidence: Evidence) -> bool:
    """Whether all machines should have the same MTU on a device; links can differ by design."""
    topology = evidence.topology
    if not topology.is_routed:
        return True
    mtus = {nic.mtu for each in topology.of_kind("node") for nic in each.interfaces}
    return device["kind"] != "underlay" and len(mtus) == 1


def _of_machine(
    place: Place, mtus: Mapping[str, int], evidence: Evidence
) -> Iterator[Finding | None]:
    carriers = devices.carriers(place.state)
    for device in carriers:
        if device["mtu"] != mtus[device["name"]] and _is_comparable(device, evidence):
            yield devices.unequal_mtu(place, device, mtus[device["name"]])
    yield _black_hole(place, carriers, evidence)
    if not is_router(evidence, place.node) and evidence.version == 4:
        yield from addresses.filtered_sources(place, evidence)
    if not is_node(evidence, place.node):
        return
    if any(device["kind"] == "veth" for device in place.state["devices"]):
        yield from (settings.not_forwarding(place, device["name"]) for device in carriers)
    yield settings.bridge_bypasses_rules(place)
    if place.node not in evidence.starting:
        yield routes.no_gateway(place, evidence)
    for route in place.state["routes"]:
        is_specific = route["dst"] not in routes.DEFAULTS and route["table"] == "main"
        if is_specific and routes.may_be_stray(place, route, evidence):
            pods = (each for each in evidence.pods_by_address if is_in(each, route["dst"]))
            taken = (each for each in pods if routes.routes_to(place, each)[0] == route)
            if address := next(taken, ""):
                yield routes.stray(place, route, address, evidence)
