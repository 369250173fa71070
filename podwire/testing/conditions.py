"""Conditions of ``Cluster.wait``: those of ``kubectl wait``, and what "ready" means for a kind."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.commands import Command
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.apimachinery import jsonpath

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    # None is an object that does not exist.
    Condition = Callable[[Mapping[str, Any] | None], bool]

# The conditions of a pod that cannot become true after its end.
READINESS: Final = ("ready", "containersready", "initialized")
DETAILS: Final = ("reason", "message")


class UnreachableError(PodwireError, TimeoutError):
    """An object can no longer meet a condition.

    The wait could only end in a timeout, so ``Cluster.wait`` documents this error as an early one.
    """


def parse_condition(text: str) -> Condition:
    """Return the predicate for a condition of ``Cluster.wait``; raises UsageError.

    ``text`` is ready, delete, create, ``condition=NAME[=VALUE]`` or ``jsonpath={…}[=VALUE]``.
    """
    kind, equals, rest = text.partition("=")
    match kind:
        case "ready" if not equals:
            return is_ready
        case "delete" if not equals:
            return lambda obj: obj is None
        case "create" if not equals:
            return lambda obj: obj is not None
        case "condition" if rest:
            name, _, value = rest.partition("=")
            return lambda obj: _status_of(obj, name) == (value or "True").lower()
        case "jsonpath" if rest:
            path, wanted = jsonpath.split_condition(rest)
            return lambda obj: _matches(obj, f"{{{path}}}", wanted)
    raise UsageError(
        f"cannot wait for {text!r}; expected ready, delete, create, condition=NAME, "
        f"jsonpath={{…}} or, for a Service, served"
    )


def concerns_exit(condition: str) -> bool:
    """Whether a condition is about a part of a pod's status that a container's exit changes."""
    kind, _, rest = condition.lower().partition("=")
    if kind == "condition":
        return rest.endswith("=false")
    if rest.rpartition("=")[2].strip("'\"") in ("running", "true"):
        return False
    fields = ("phase", "terminated", "ready", "restartcount", "waiting", "laststate")
    return any(field in rest for field in fields)


def _status_of(obj: Mapping[str, Any] | None, condition: str) -> str:
    """The status of a condition in lower case, "" without one."""
    for each in _status(obj).get("conditions") or ():
        if str(each.get("type")).lower() == condition.lower():
            return str(each.get("status")).lower()
    return ""


def _status(obj: Mapping[str, Any] | None) -> Mapping[str, Any]:
    return (obj or {}).get("status") or {}


def _matches(obj: Mapping[str, Any] | None, path: str, wanted: str) -> bool:
    if obj is None:
        return False
    found = jsonpath.render(path, obj)
    return found == wanted if wanted else bool(found)


def is_ready(obj: Mapping[str, Any] | None) -> bool:
    """Whether an object is ready: pods run, rollouts are complete, jobs have finished."""
    if obj is None or (obj.get("metadata") or {}).get("deletionTimestamp"):
        return False
    status, spec = _status(obj), obj.get("spec") or {}
    match obj.get("kind"):
        case "Pod":
            return status.get("phase") == "Succeeded" or _status_of(obj, "Ready") == "true"
        case "Deployment" | "StatefulSet" | "ReplicaSet" | "ReplicationController":
            wanted = spec.get("replicas", 1)
            counts = [status.get("replicas", 0), status.get("readyReplicas", 0)]
            if obj["kind"] in ("Deployment", "StatefulSet"):
                counts.append(status.get("updatedReplicas", 0))
            return _is_observed(obj) and all(count == wanted for count in counts)
        case "DaemonSet":
            wanted = status.get("desiredNumberScheduled", 0)
            counts = [status.get("numberReady", 0), status.get("updatedNumberScheduled", 0)]
            return _is_observed(obj) and all(count == wanted for count in counts)
        case "Job":
            return _status_of(obj, "Complete") == "true"
        case "Namespace" | "PersistentVolumeClaim":
            return status.get("phase") in ("Active", "Bound")
    conditions = {str(each.get("type")) for each in status.get("conditions") or ()}
    for name in ("Ready", "Available", "Established"):
        if name in conditions:
            return _status_of(obj, name) == "true"
    return True


def why_unreachable(obj: Mapping[str, Any] | None, condition: str) -> str:
    """Explain why an object that does not meet a condition never will; "" if it still can."""
    metadata = (obj or {}).get("metadata") or {}
    # An object that is being deleted can be replaced by another of the same name.
    if obj is None or metadata.get("deletionTimestamp") or condition in ("create", "delete"):
        return ""
    kind, _, rest = condition.partition("=")
    name = rest.partition("=")[0].lower() if kind == "condition" else ""
    path = rest.lstrip("'\"{.") if kind == "jsonpath" else ""
    status = _status(obj)
    match obj.get("kind"):
        case "Job" if not path or path.startswith("status"):
            # FailureTarget comes first, while the Job's pods terminate.
            early = ("FailureTarget",) if kind == "ready" or name == "complete" else ()
            if (reason := _reason_of(obj, "Failed", *early)) is not None:
                return f"it has failed{reason}"
            return "" if _reason_of(obj, "Complete") is None else "it has completed"
        case "Pod" if status.get("phase") in ("Failed", "Succeeded"):
            owners = {each.get("kind") for each in metadata.get("ownerReferences") or ()}
            is_final = kind == "ready" or path.startswith("status.phase") or name in READINESS
            if is_final and "StatefulSet" not in owners:  # which recreates it under its name
                details = "".join(f": {status[key]}" for key in DETAILS if status.get(key))
                return f"it has {status['phase'].lower()}{details}{_exit_codes(status)}"
        case "CertificateSigningRequest" if name == "approved" or "status.certificate" in path:
            if (reason := _reason_of(obj, "Denied", "Failed")) is not None:
                return f"it was denied or has failed{reason}"
    return ""


def _reason_of(obj: Mapping[str, Any], *types: str) -> str | None:
    """The reason and message of the first true condition of these types; None without one."""
    for each in _status(obj).get("conditions") or ():
        if each.get("type") in types and each.get("status") == "True":
            return "".join(f": {each[key]}" for key in DETAILS if each.get(key))
    return None


def _exit_codes(status: Mapping[str, Any]) -> str:
    return "".join(
        f"; container {each['name']} exited with code {ended['exitCode']}"
        for kind in ("initContainerStatuses", "containerStatuses")
        for each in status.get(kind) or ()
        if (ended := (each.get("state") or {}).get("terminated")) and ended.get("exitCode")
    )


def _is_observed(obj: Mapping[str, Any]) -> bool:
    """Whether the status is about the newest spec."""
    generation = (obj.get("metadata") or {}).get("generation", 0)
    return bool(_status(obj).get("observedGeneration", 0) >= generation)


def describe_state(obj: Mapping[str, Any]) -> str:
    """Describe why an object is not ready, with the kubectl command that shows more."""
    status = _status(obj)
    found = [str(status["phase"])] if "phase" in status else []
    found += containers_that_wait(status)
    if "replicas" in (obj.get("spec") or {}):
        found.append(f"{status.get('readyReplicas', 0)} of {obj['spec']['replicas']} are ready")
    found += [
        f"{each['type']} is {each['status']}: {each['message']}"
        for each in status.get("conditions") or ()
        if each.get("message") and each.get("status") != "True"
    ]
    metadata = obj.get("metadata") or {}
    words = [str(obj.get("kind")).lower(), str(metadata.get("name"))]
    if (namespace := metadata.get("namespace")) and namespace != "default":
        words += ("-n", namespace)
    summary = "; ".join(dict.fromkeys(found)) or str(dict(status))
    return f"{printable(summary)} ({Command('kubectl describe', tuple(words))})"


def containers_that_wait(status: Mapping[str, Any]) -> list[str]:
    """Return the name and the reason of each waiting or terminated container of a pod."""
    found = []
    for kind in ("initContainerStatuses", "containerStatuses"):
        for each in status.get(kind) or ():
            state = each.get("state") or {}
            why = state.get("waiting") or state.get("terminated")
            if why:
                text = f"{each['name']}: {why.get('reason', '')} {why.get('message', '')}"
                found.append(text.rstrip())
    return found
