"""Faults of machines' addresses: duplicates, and sources that strict rp_filter rejects."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.datapath import routes
from podwire.emulator.diagnosis.core.families import ANSWERS
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.objects import listed
from podwire.emulator.diagnosis.core.path import route_text
from podwire.emulator.diagnosis.core.places import is_router, nics_of, place_at, place_with
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.topology import NIC

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_state import Route


def _nics(evidence: Evidence, name: str) -> list[str]:
    return [*nics_of(evidence, name)] or [NIC]


def _on_nics(evidence: Evidence) -> dict[str, dict[str, str]]:
    """Return for each address the machines with it on a NIC, as "ADDRESS/LENGTH dev NIC"."""
    found: dict[str, dict[str, str]] = {}
    for name, node in evidence.nodes.items():
        nics = _nics(evidence, name)
        for device in node["namespaces"][0]["devices"]:
            if device["name"] in nics and device["up"]:
                for each in device["addresses"]:
                    owners = found.setdefault(each.partition("/")[0], {})
                    owners[name] = f"{each} dev {device['name']}"
    return found


def duplicates(evidence: Evidence) -> dict[str, Finding]:
    """Describe each address that several machines have."""
    found = {}
    for address, owners in _on_nics(evidence).items():
        rightful = evidence.topology.by_address.get(parse_address(address))
        name = max(owners, key=lambda each: (rightful is None or each != rightful.name, each))
        if len(owners) > 1 and (place := place_at(evidence, name)):
            cause = f"{listed(sorted(owners))} have the same address {address}"
            so = f"clients reach the one whose {ANSWERS[evidence.version]} they accepted"
            line = place.command(f"ip addr del {owners[name]}")
            remedy = f"Keep it on one machine: {line}"
            found[address] = place.finding(
                FindingKind.DUPLICATE_ADDRESS, Depth.KERNEL, cause, remedy, so=so
            )
    return found


def explain_duplicate(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain that the target's address is ambiguous, even if one of its owners responded."""
    found = duplicates(evidence)
    tried = (ip for each in attempt.exchanges for ip in (each.address, each.endpoint))
    return next((found[ip] for ip in tried if ip in found), None)


def wrong_link(place: Place, route: Route, address: str, evidence: Evidence) -> Finding | None:
    """Describe a route that looks for another machine's address behind a local device."""
    owners = _on_nics(evidence).get(address, {})
    is_local = (
        route["type"] == "unicast"
        and not route["via"]
        and route["device"] not in _nics(evidence, place.node)
    )
    if not (place.is_machine and is_local and owners) or place.node in owners:
        return None
    owner = min(owners)
    cause = (
        f"{place}'s route '{route_text(route)}' looks for {address} on {route['device']}, but "
        f"{owner} has that address and is reached by {NIC}"
    )
    line = f"ip route replace {address} dev {NIC}"
    remedy = f"Correct it: {place.command(line)}"
    return place.finding(FindingKind.STRAY_ROUTE, Depth.KERNEL, cause, remedy)


def reverse_path(place: Place, source: str, device: str, evidence: Evidence) -> Finding:
    """Describe that rp_filter drops the packets that arrive on a device from a source."""
    owner, back = place_with(evidence, source), routes.routes_to(place, source)
    way = f"by '{route_text(back[0])}'" if back else "nowhere"
    sender = f"{owner} ({source})" if owner else source
    cause = (
        f"rp_filter on {place} drops packets from {sender}: they arrive on {device}, but the "
        f"route back leads {way}"
    )
    remedy = f"Correct the route, so that replies leave by {device}: {place.command('ip route')}"
    if is_router(evidence, place.node):
        names = (f"net.ipv4.conf.{each}.rp_filter" for each in ("all", device))
        strict = " ".join(f"{name}=0" for name in names if place.state["sysctls"].get(name))
        remedy = (
            f"Correct the route, or allow asymmetric paths: {place.command(f'sysctl -w {strict}')}"
        )
    return place.finding(
        FindingKind.RP_FILTER, Depth.KERNEL, cause, remedy, owner.node if owner else ""
    )


def filtered_sources(place: Place, evidence: Evidence) -> Iterator[Finding]:
    """Yield the other machines' addresses that a machine which has dropped martians rejects."""
    sysctls = place.state["sysctls"]
    mode = max(sysctls.get(f"net.ipv4.conf.{each}.rp_filter", 0) for each in ("all", NIC))
    if mode != 1 or not place.state["drops"].get("martian"):
        return
    for address, owners in _on_nics(evidence).items():
        if place.node in owners or not (back := routes.routes_to(place, address)):
            continue
        if back[0]["type"] == "unicast" and back[0]["device"] not in _nics(evidence, place.node):
            yield reverse_path(place, address, NIC, evidence)
