"""Faults of machines' addresses: duplicates, and sources that strict rp_filter rejects."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.families import ANSWERS
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.objects import listed
from podwire.emulator.diagnosis.core.places import nics_of, place_at
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.topology import NIC

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding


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
