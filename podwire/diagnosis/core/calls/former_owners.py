"""Names the change that has taken a client's address or node port from a Service.

Another Service can get the address afterwards.  Every probe succeeds then, and nothing shows which
of the two the client means, so that is a note.  If nothing has the address, the change is a cause.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.history.periods import time_span
from podwire.diagnosis.core.journal.undoing import by_undoing
from podwire.diagnosis.core.model.finding import Depth, FindingKind
from podwire.diagnosis.core.services.addresses import (
    about_address,
    frontend_keys,
    frontend_of,
    is_unused,
    node_at,
    services_at,
)
from podwire.diagnosis.core.services.ingresses import undo_of_type
from podwire.diagnosis.core.views.objects import (
    external_addresses,
    label,
    listed,
    ports_of,
    subject,
)
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.kube.changes.records import key_of
from podwire.emulator.kube.changes.undo import described, differences_of
from podwire.emulator.kube.client.meta import created_at

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.kube.changes.records import ObjectChange


class FormerOwner(NamedTuple):
    """The settings of a Service before the change that took an address or a node port from it."""

    service: Object
    change: ObjectChange


def former_owner(value: str | int, evidence: Evidence) -> FormerOwner | None:
    """Return the last Service that has lost an address or a node port, and lacks it now."""
    for change in reversed(evidence.object_changes):
        before = change["before"]
        if before is None or key_of(before)[:2] != ("", "Service") or not _takes(change, value):
            continue
        if value not in frontend_keys(evidence.get(*subject("Service", before)) or {}):
            return FormerOwner(before, change)
    return None


def _takes(change: ObjectChange, value: str | int) -> bool:
    """Return whether a change of a Service can have taken an address or a node port from it."""
    if value in frontend_keys(change["before"] or {}):
        return value not in frontend_keys(change["after"] or {})
    if value not in change["held"]:
        return False
    if change["after"] is None:
        return True
    fields = [part.field for part in differences_of(change)]
    return any(name in ("spec.type", "spec.loadBalancerIP") or "metallb" in name for name in fields)


def reassignment_notes(attempt: Attempt, evidence: Evidence) -> list[str]:
    """Return a note for each address of a trace that has passed from one Service to another."""
    notes: list[str] = []
    # The name of an object leads to its present address, but that of a node says nothing.
    if attempt.destination.kind in ("", "Node"):
        notes += _notes(attempt, evidence, started_at=0.0)
    for call in (*attempt.onward, *attempt.tiers):
        pod = evidence.get("Pod", call.client.pod, call.client.namespace)
        if call.is_observed and pod:
            notes += _notes(call, evidence, started_at=created_at(pod))
    return list(dict.fromkeys(notes))


def _notes(attempt: Attempt, evidence: Evidence, *, started_at: float) -> Iterator[str]:
    """Yield the notes of one client, which cannot have kept an address from before its start."""
    connects = {(each.address, each.port): each for each in attempt.made_for("connect")}
    for connect in connects.values():
        value, owner = _dialed(connect, evidence)
        former = former_owner(value, evidence) if owner else None
        if not owner or not former or former.change["time"] < started_at:
            continue
        if _have_same_pods(owner, former.service):
            continue
        name = value if isinstance(value, str) else f"node port {value}"
        yield (
            f"{name} now belongs to Service {label(owner)}, but {_history(former, evidence)}; "
            f"if {attempt.client.label} means Service {label(former.service)}, it reaches the "
            f"wrong one{_whereabouts(former, value, evidence)}"
        )


def _dialed(connect: Exchange, evidence: Evidence) -> tuple[str | int, Object | None]:
    """Return the address or the node port by which a probe has selected a Service, and that."""
    frontend = frontend_of(connect, evidence)
    if frontend:
        return connect.port if frontend.kind == "node" else connect.address, frontend.service
    if node_at(connect.address, evidence):
        return connect.port, None
    return connect.address, next(iter(services_at(connect.address, evidence)), None)


def _have_same_pods(first: Object, second: Object) -> bool:
    selector = dig(first, "spec", "selector")
    is_same = bool(selector) and selector == dig(second, "spec", "selector")
    return is_same and namespace_of(first) == namespace_of(second)


def _history(former: FormerOwner, evidence: Evidence) -> str:
    change = former.change
    age = time_span(evidence.journal_time - change["time"])
    clause = described(change, differences_of(change))
    return f"Service {label(former.service)} had it until a change {age} ago ({clause})"


def _whereabouts(former: FormerOwner, value: str | int, evidence: Evidence) -> str:
    """Return a parenthesis with what a Service has in place of a lost value, or ""."""
    service = evidence.get(*subject("Service", former.service))
    if service is None:
        return ""
    if isinstance(value, int):
        ports = [port["nodePort"] for port in ports_of(service) if port.get("nodePort")]
        return f" ({label(service)} now has node port {listed(ports)})" if ports else ""
    addresses = external_addresses(service) or [service["spec"].get("clusterIP")]
    return f" ({label(service)} is now at {listed(addresses)})" if any(addresses) else ""


def with_former_owner(finding: Finding, attempt: Attempt, evidence: Evidence) -> Finding:
    """Return a finding of unknown cause with the change that has left its address unused."""
    failed = [connect for connect in attempt.made_for("connect") if connect.failed]
    is_unexplained = finding.depth is Depth.UNKNOWN or finding.kind == FindingKind.NO_NEIGHBOUR
    if not is_unexplained or not failed:
        return finding
    address = failed[0].address
    former = former_owner(address, evidence) if is_unused(address, evidence) else None
    if former is None:
        return finding
    cause = f"No machine or Service has the address {address}; {_history(former, evidence)}."
    remedy = (
        f"Use the Service's present address{_whereabouts(former, address, evidence)}, "
        "or give it that one again."
    )
    undo = undo_of_type(subject("Service", former.service), evidence)
    if undo and undo.change["time"] == former.change["time"] and address in former.change["held"]:
        remedy = by_undoing(undo, "If clients still use that address, undo that change")
    unused = about_address(FindingKind.UNUSED_ADDRESS, address, cause, remedy)
    return replace(unused, changes=finding.changes, replaced_kinds=finding.replaced_kinds)
