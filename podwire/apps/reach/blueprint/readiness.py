"""Keeps the pods of a dump unready that were unready; pure.

Their probes and programs do not run here.  A readiness gate keeps such a pod out of its Services
instead, and the gate's condition says what the dump shows about the reason.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import condition_of, dig, is_true, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

GATE: Final = "podwire.dev/ready-in-dump"


def is_unready(pod: Object) -> bool:
    """Return whether a pod's status shows that it is not ready; a manifest's shows nothing."""
    if condition_of(pod, "Ready"):
        return not is_true(pod, "Ready")
    if dig(pod, "status", "phase") in ("Pending", "Unknown"):
        return True
    return any(status.get("ready") is False for status in items(pod, "status", "containerStatuses"))


def stopped_containers(pod: Object) -> set[str]:
    """Return the names of the containers that do not run, and so listen on no port."""
    statuses = items(pod, "status", "containerStatuses")
    return {status.get("name", "") for status in statuses if _why_stopped(status)}


def add_gate(spec: Object) -> None:
    """Keep the pods of a spec unready until the user sets the gate's condition."""
    spec["readinessGates"] = [{"conditionType": GATE}]


def has_gate(pod: Object) -> bool:
    """Return whether a stand-in is meant to stay unready."""
    return {"conditionType": GATE} in items(pod, "spec", "readinessGates")


def closed_gate(original: Object) -> Object:
    """Return the status for the stand-in of an unready pod."""
    message = f"in the dump, {_reason(original)}"
    return {"conditions": [{"type": GATE, "status": "False", "message": message}]}


def _reason(pod: Object) -> str:
    """Explain an unready pod without the messages of its status, which may be private."""
    if not pod["spec"].get("nodeName"):
        return "it has no node"
    for field, noun in (
        ("initContainerStatuses", "init container"),
        ("containerStatuses", "container"),
    ):
        for status in items(pod, "status", field):
            if status.get("ready") is False:
                reason = _why_stopped(status)
                state = f"does not run ({reason})" if reason else "runs but is not ready"
                return f"its {noun} {status.get('name')} {state}"
    reason = dig(condition_of(pod, "Ready"), "reason")
    return f"it is not ready ({reason})" if reason else "it is not ready"


def _why_stopped(status: Object) -> str:
    for state in ("waiting", "terminated"):
        if (details := dig(status, "state", state)) is not None:
            return str(details.get("reason") or state)
    return ""
