"""Chooses the machines of a large cluster that can explain a failure without being on its path."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.objects import machine_of, selected_pods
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
