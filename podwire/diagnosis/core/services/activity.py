"""Reads from the evidence which container keeps a pod from serving, and what it has done last."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.services.containers import container_statuses
from podwire.diagnosis.core.services.sockets import listeners_at
from podwire.diagnosis.core.views.objects import condition
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.meta import key_of, parse_time, pod_ips

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.container_activity import ContainerActivity, FailedCall

# A pod that stayed ready for this long after a failed call did not need it.
MAX_REACTION_S: Final = 60.0
# A resolver repeats a query once by itself, and a loop more often.
MIN_REPETITIONS: Final = 3
# Events that are this close belong together.
TOLERANCE_S: Final = 5.0


def activity_of(pod: Object, container: str, evidence: Evidence) -> ContainerActivity | None:
    """Return the node's report on a container; None if it has not run, or was not read."""
    return evidence.derived(_by_container).get((key_of(pod), container))


def _by_container(evidence: Evidence) -> dict[tuple[str, str], ContainerActivity]:
    found = {}
    for node in (evidence.origin or evidence).nodes.values():
        for container in items(node, "history", "containers"):
            found[container["pod"], container["name"]] = container
    return found


def failing_container(pod: Object, evidence: Evidence) -> ContainerActivity | None:
    """Return the first container that is not ready, or else a server that does not listen."""
    for status in container_statuses(pod):
        if not status.get("ready"):
            return activity_of(pod, status["name"], evidence)
    specs = items(pod, "spec", "containers")
    for spec in [spec for spec in specs if spec.get("ports")] or specs:
        container = activity_of(pod, spec["name"], evidence)
        if container and not may_listen(pod, container, evidence):
            return container
    return None


def may_listen(pod: Object, container: ContainerActivity, evidence: Evidence) -> bool:
    """Return whether a pod may have an open port that belongs to one of its containers."""
    listeners = listeners_at(dig(pod, "status", "podIP") or "", evidence)
    ports = {listener["port"] for listener in listeners}
    for spec in (*items(pod, "spec", "initContainers"), *items(pod, "spec", "containers")):
        declared = {port["containerPort"] for port in items(spec, "ports")}
        if spec["name"] != container["name"]:
            ports -= declared
        elif declared and pod["spec"].get("hostNetwork"):
            ports &= declared
    return bool(ports)


def last_line(pod: Object, evidence: Evidence) -> str:
    """Return the last log line of a pod's failing container, or ""."""
    container = failing_container(pod, evidence)
    return container["last_line"] if container else ""


def failed_calls(pod: Object, evidence: Evidence) -> list[FailedCall]:
    """Return the calls that can have made a pod's container fail, newest first."""
    container = failing_container(pod, evidence)
    if container is None:
        return []
    changed_s = evidence.now - parse_time(condition(pod, "Ready").get("lastTransitionTime"))
    oldest_s = max(changed_s, container["exit_age_s"] or 0.0) + MAX_REACTION_S
    recent = [call for call in container["failed_calls"] if call["last_age_s"] <= oldest_s]
    return [call for call in recent if not is_self_check(call, pod)]


def persists(call: FailedCall) -> bool:
    """Return whether a program still waits for a call, or still repeats it."""
    if call["is_pending"] and call["first_age_s"] >= TOLERANCE_S:
        return True
    # With an exponential backoff, a pause is as long as all earlier ones together.
    is_recent = call["last_age_s"] <= call["first_age_s"] / 2 + TOLERANCE_S
    return call["failures"] >= MIN_REPETITIONS and is_recent


def is_loopback(call: FailedCall) -> bool:
    """Return whether a call goes to a loopback address."""
    return call["address"].startswith("127.") or call["address"] == "::1"


def is_self_check(call: FailedCall, pod: Object) -> bool:
    """Return whether a call is a probe's own, to the server that it checks."""
    return call["failed_probes"] > 0 and (is_loopback(call) or call["address"] in pod_ips(pod))
