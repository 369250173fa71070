"""Connects the diagnosis with the reasons of Gateway API's core."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Depth
from podwire.emulator.diagnosis.core.objects import punctuated
from podwire.emulator.diagnosis.core.reasons import finding_of
from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.kube.gateway.references import GatewaySnapshot
from podwire.emulator.kube.gateway.reports import reported

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.host.control.reasons import Reason


def world_of(evidence: Evidence) -> GatewaySnapshot:
    """Return the objects that decide how Gateways route; call it through ``derived``."""
    return GatewaySnapshot(
        lambda each: evidence.all(each.kind) or evidence.all(f"{each.kind}.{each.group}")
    )


def gateway_finding(reason: Reason, evidence: Evidence) -> Finding:
    """Return the finding for a reason, or the cause behind a Service without endpoints."""
    found = replace(finding_of("", reason), depth=Depth.SERVICE)
    service = evidence.get(*found.subject) if found.subject.kind == "Service" else None
    return punctuated((service and why_no_endpoints(service, evidence)) or found)


def check_gateways(evidence: Evidence) -> list[Finding]:
    """Return each Gateway, listener and route that has a false condition or no controller."""
    found = reported(evidence.objects, evidence.derived(world_of))
    return [gateway_finding(each, evidence) for each in found]
