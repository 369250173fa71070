"""Chooses the machines that can explain a failure.

A trace in a large cluster reads only the machines on the probe's path.  If the probe fails, it
reads these suspects too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.attempt import UNANSWERED
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.services.pods import is_ready
from podwire.diagnosis.core.views.objects import machine_of, selected_pods
from podwire.diagnosis.core.views.places import machine_with

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence, Object


def suspects(attempt: Attempt, evidence: Evidence) -> list[str]:
    """Return the machines that ``evidence`` lacks, the most likely first."""
    known = {*evidence.nodes, *evidence.silent}
    names = dict.fromkeys(_candidates(attempt, evidence))
    return [name for name in names if name and name not in known]


def _candidates(attempt: Attempt, evidence: Evidence) -> Iterator[str]:
    """Yield the nodes of the target, of failed sessions, of other unready pods, and BGP peers."""
    for pod in _pods_behind_target(attempt, evidence):
        yield machine_of(pod["spec"].get("nodeName") or "", evidence)
    for node in evidence.nodes.values():
        for session in node["sessions"]:
            if not session["up"]:
                yield session["peer"]
    if not all(map(is_ready, _pods_behind_target(attempt, evidence))):
        for pod in evidence.all("Pod"):
            if not is_ready(pod):
                yield machine_of(pod["spec"].get("nodeName") or "", evidence)
    # One of these may be a route reflector that withholds a route.
    for node in evidence.nodes.values():
        for session in node["sessions"]:
            if session["protocol"] == "BGP":
                yield session["peer"]


def _pods_behind_target(attempt: Attempt, evidence: Evidence) -> Iterator[Object]:
    """Yield the pods that the target may stand for, also those that are not ready."""
    target = attempt.destination
    if pod := evidence.get("Pod", target.name, target.namespace):
        yield pod
    first_label = target.host.partition(".")[0]
    for service in evidence.all("Service"):
        if service["metadata"]["name"] in (target.name, first_label):
            yield from selected_pods(service, evidence)
    for exchange in attempt.exchanges:
        for service in services_at(exchange.address, evidence):
            yield from selected_pods(service, evidence)


def unanswered_path(attempt: Attempt, evidence: Evidence) -> set[str]:
    """Return the machines and pods that an attempt passed or was sent to, if it got no response."""
    if not _lacks_response(attempt):
        return set()
    names = set()
    next_hops = set()
    for exchange in attempt.exchanges:
        for step in exchange.steps:
            names.add(step["node"])
            if step["next_hop"]:
                next_hops.add(step["next_hop"])

    for address in next_hops:
        names.add(machine_with(evidence, address))
    for address in (attempt.client.ip, *next_hops):
        if pod := evidence.pods_by_address.get(address):
            names.add(pod["metadata"]["name"])
    return names - {""}


def _lacks_response(attempt: Attempt) -> bool:
    """Return whether a lookup or an exchange failed before a server responded to it."""
    if attempt.lookup and attempt.lookup.error in UNANSWERED:
        return True
    for exchange in attempt.exchanges:
        if exchange.failed and not exchange.http_status and not exchange.tls_reason:
            return True
    return False
