"""Chooses the machines that can explain a failure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.attempt import UNANSWERED
from podwire.emulator.diagnosis.core.objects import machine_of, selected_pods
from podwire.emulator.diagnosis.core.places import machine_with
from podwire.emulator.diagnosis.core.services.addresses import services_at

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence


def suspects(attempt: Attempt, evidence: Evidence) -> list[str]:
    """Return the machines that ``evidence`` lacks, the most likely first."""
    known = {*evidence.nodes, *evidence.silent}
    names = dict.fromkeys(_candidates(attempt, evidence))
    return [name for name in names if name and name not in known]


def way_of(attempt: Attempt, evidence: Evidence) -> set[str]:
    """Return the machines and pods that a failed attempt met or sought, if nothing responded."""
    is_silent = any(e.failed and not e.http_status and not e.tls_reason for e in attempt.exchanges)
    if not is_silent and not (attempt.lookup and attempt.lookup.error in UNANSWERED):
        return set()
    steps = [step for each in attempt.exchanges for step in each.steps]
    hops = {step["next_hop"] for step in steps if step["next_hop"]}
    machines = {*(step["node"] for step in steps), *(machine_with(evidence, ip) for ip in hops)}
    pods = filter(None, map(evidence.pods_by_address.get, (attempt.client.ip, *hops)))
    return {*machines, *(pod["metadata"]["name"] for pod in pods)} - {""}


def _candidates(attempt: Attempt, evidence: Evidence) -> Iterator[str]:
    target = attempt.destination
    # The pods behind the target, also those that are not ready and so got no probe.
    names = target.name, target.host.partition(".")[0]
    services = [each for each in evidence.all("Service") if each["metadata"]["name"] in names]
    services += (each for e in attempt.exchanges for each in services_at(e.address, evidence))
    pods = [pod for each in services for pod in selected_pods(each, evidence)]
    for pod in filter(None, (evidence.get("Pod", target.name, target.namespace), *pods)):
        yield machine_of(pod["spec"].get("nodeName") or "", evidence)
    # A route reflector or a relay.
    for state in evidence.nodes.values():
        yield from (each["peer"] for each in state["sessions"] if not each["up"])
    for state in evidence.nodes.values():
        yield from (each["peer"] for each in state["sessions"] if each["protocol"] == "BGP")
