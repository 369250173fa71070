"""Finds the programs of a real control plane that have exited, keep exiting or are frozen."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.diagnosis.core.model.obstacle import API_SERVER, Breaks, Obstacle
from podwire.emulator.host.control.supervisor_messages import has_exited, remedy_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence

_CONSEQUENCES: Final = {
    "kube-apiserver": "requests fail until it has restarted",
    "kube-controller-manager": "workloads get no new pods, and endpoints are not updated",
    "kube-scheduler": "new pods stay Pending",
}


def failed_programs(evidence: Evidence) -> Iterator[Obstacle]:
    """Yield an obstacle for each program that does not work."""
    for name, outage in evidence.program_outages.items():
        # ``machines`` reports an API server that does not respond, without which the others exit.
        if evidence.api_error and (name == "kube-apiserver" or has_exited(outage)):
            continue
        finding = about_machine(
            FindingKind.DAEMON_CRASHED if has_exited(outage) else FindingKind.DAEMON_HUNG,
            Depth.DAEMON,
            API_SERVER,
            problem=f"{name} {outage['problem']}",
            so=_CONSEQUENCES[name],
            remedy=remedy_of(outage),
        )
        pods = frozenset(_unscheduled_pods(evidence) if name == "kube-scheduler" else ())
        yield Obstacle(finding, Breaks.NOTHING, frozenset([API_SERVER]), daemon=name, pods=pods)


def _unscheduled_pods(evidence: Evidence) -> Iterator[tuple[str, str]]:
    """Yield the namespaces and names of the pods that the scheduler has yet to consider."""
    for pod in evidence.objects.get("Pod", ()):
        spec, metadata = pod["spec"], pod["metadata"]
        is_new = not spec.get("nodeName") and not pod.get("status", {}).get("conditions")
        if is_new and spec.get("schedulerName") == "default-scheduler":
            yield metadata["namespace"], metadata["name"]
