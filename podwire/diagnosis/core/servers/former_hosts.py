"""Explains a URL whose host an Ingress, a route or a Gateway had until a change.

Such a host is usually in no DNS zone, and a trace takes its address from the object.  Without the
object, the trace can only look the name up, and that failure says nothing about the cause.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing, kind_in
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.gateway.attachment import covers, names_host
from podwire.emulator.userland.ingress.core.routes import ingress_for

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence, Object


def why_host_is_gone(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the change that has removed the host of a URL which does not resolve, if any."""
    url, lookup = attempt.destination, attempt.lookup
    if not url.scheme or url.kind or not (lookup and lookup.error):
        return None
    host = url.host.removesuffix(".")
    undo = search(evidence).first(
        lambda each: _has_host(each.result, host) and not _has_host(each.current, host)
    )
    if undo is None:
        return None
    key = undo.key
    cause = f"No Ingress, route or Gateway has the host {host} any longer, because {undo.clause}."
    action = "undo that change" if undo.current else f"create {key.kind} {key.name} again"
    remedy = by_undoing(undo, f"If clients still use that host, {action}")
    about = Subject(kind_in(evidence, key) or key.kind, key.name, key.namespace)
    return Finding(FindingKind.INGRESS_HOST, Depth.SERVICE, cause, remedy, about)


def _has_host(obj: Object | None, host: str) -> bool:
    """Return whether an object names a host; a rule for any host does not count."""
    if obj is None:
        return False
    if obj["kind"] == "Ingress":
        return ingress_for([obj], host, "/") is not None
    if obj["kind"] == "Gateway":
        names = [listener.get("hostname") for listener in items(obj, "spec", "listeners")]
        return any(name and covers(name, host) for name in names)
    return obj["kind"] == "HTTPRoute" and names_host(obj, host)
