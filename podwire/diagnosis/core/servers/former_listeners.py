"""Explains a port on which a Gateway has no listener, by the edit that has removed it.

A client that uses the Gateway's address fails at the Service that a controller has generated for
it.  Users do not edit that Service, so the cause is stated in terms of the Gateway.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind
from podwire.diagnosis.core.services.gateways import gateway_snapshot
from podwire.diagnosis.core.views.objects import label, listed, subject
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.kube.gateway.attachment import ANY_HOST, covers, parent_key
from podwire.emulator.kube.gateway.entrances import services_of
from podwire.emulator.kube.gateway.kinds import GATEWAYS, ROUTES
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Destination
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.kube.changes.undo import Undo

_GATEWAY: Final = f"{GATEWAYS.kind}.{GATEWAYS.group}"
# A listener's port works only together with these fields.
_TRANSPORT: Final = ("port", "protocol", "tls")


def why_listener_is_gone(finding: Finding, attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the edit of a Gateway that explains a finding about a closed port, if there is one."""
    target = attempt.destination
    gateway = _gateway_of(finding, evidence)
    if gateway is None or _listeners_for(target, gateway):
        return None
    edits = search(evidence).about(subject(GATEWAYS.kind, gateway))
    undo = edits.first(lambda each: _restores_listener(each, target))
    return _finding(undo, gateway, target.port, evidence) if undo else None


def _gateway_of(finding: Finding, evidence: Evidence) -> Object | None:
    """Return the Gateway that a finding is about, itself or by its Service."""
    if finding.kind == FindingKind.GATEWAY_NO_RULE and finding.subject.kind == _GATEWAY:
        return evidence.get(*finding.subject)
    if finding.kind != FindingKind.SERVICE_PORT:
        return None
    snapshot = evidence.derived(gateway_snapshot)
    for gateway in evidence.all(_GATEWAY):
        for service in services_of(snapshot, gateway):
            if subject("Service", service) == finding.subject:
                return gateway
    return None


def _listeners_for(target: Destination, gateway: Object | None) -> list[Object]:
    """Return the listeners on a target's port, and for its host if it has one."""
    host = target.host.removesuffix(".")
    is_for_any_host = not target.scheme or address_or_none(host) is not None
    return [
        listener
        for listener in items(gateway, "spec", "listeners")
        if listener.get("port") == target.port
        and (is_for_any_host or covers(listener.get("hostname") or ANY_HOST, host))
    ]


def _restores_listener(undo: Undo, target: Destination) -> bool:
    """Return whether an undo brings back a target's listener, with its protocol too."""
    for restored in _listeners_for(target, undo.result):
        for original in _listeners_for(target, undo.change["before"]):
            if all(restored.get(field) == original.get(field) for field in _TRANSPORT):
                return True
    return False


def _ports(gateway: Object | None) -> list[int]:
    return [listener["port"] for listener in items(gateway, "spec", "listeners")]


def _finding(undo: Undo, gateway: Object, port: int, evidence: Evidence) -> Finding:
    ports = _ports(gateway)
    lack = " for that host" if port in ports else f", only on {listed(ports)}"
    cause = (
        f"Gateway {label(gateway)} has no listener on port {port}{lack}; "
        f"this follows a change: {undo.clause}."
    )
    remedy: str = by_undoing(undo, f"If clients still use port {port}, undo that change")
    if route := _route_on({*ports} - {*_ports(undo.result)}, gateway, evidence):
        remedy = f"Add a listener on port {port}; an undo would detach HTTPRoute {label(route)}."
    about = subject(_GATEWAY, gateway)
    return Finding(FindingKind.GATEWAY_NO_RULE, Depth.SERVICE, cause, remedy, about)


def _route_on(ports: set[int], gateway: Object, evidence: Evidence) -> Object | None:
    """Return a route whose reference to a Gateway names one of some ports."""
    key = namespace_of(gateway), name_of(gateway)
    for route in evidence.derived(gateway_snapshot).all(ROUTES):
        for reference in items(route, "spec", "parentRefs"):
            if parent_key(reference, route) == key and reference.get("port") in ports:
                return route
    return None
