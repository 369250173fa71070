"""The conditions of a TigeraStatus, from the state of its workloads and their pods."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import condition_of, dig, items
from podwire.emulator.kube.client.meta import format_time, key_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

AVAILABLE: Final = "Available"
PROGRESSING: Final = "Progressing"
DEGRADED: Final = "Degraded"
INVALID: Final = "InvalidConfigurationError"


class State(NamedTuple):
    """The one condition that is true."""

    condition: str
    reason: str
    message: str


ALL_AVAILABLE: Final = State(AVAILABLE, "AllObjectsAvailable", "All objects available")


def invalid(message: object) -> State:
    """Return the state of settings that the operator does not apply."""
    return State(DEGRADED, INVALID, str(message))


def without_pools(*, are_coming: bool, pools: State) -> State:
    """Return the state of calico-node while no pool is enabled; ``pools`` is that of the pools."""
    condition = PROGRESSING if are_coming and pools == ALL_AVAILABLE else DEGRADED
    return State(condition, "ResourceNotFound", "waiting for enabled IP pools to be created")


def installation_fields(spec: Object, mtu: int) -> Object:
    """Return the status of an Installation, without its conditions."""
    return {"variant": "Calico", "computed": spec} | ({"mtu": mtu} if mtu else {})


def state_of(workloads: Iterable[Object], pods: Iterable[Object]) -> State:
    """Return the state of DaemonSets and Deployments."""
    waiting = [f'{x["kind"]} "{key_of(x)}" {text}' for x in workloads if (text := _progress(x))]
    if not waiting:
        return ALL_AVAILABLE
    if failure := next((text for pod in pods for text in _failures(pod)), ""):
        return State(DEGRADED, "PodFailure", failure)
    return State(PROGRESSING, "ResourceNotReady", "\n".join(waiting))


def _progress(workload: Object) -> str:
    status = workload.get("status") or {}
    if status.get("observedGeneration", 0) < workload["metadata"].get("generation", 1):
        return "update is being processed"
    if workload["kind"] == "Deployment":
        missing = workload["spec"]["replicas"] - status.get("availableReplicas", 0)
        return f"is not available (awaiting {missing} replicas)" if missing > 0 else ""
    wanted, updated = (status.get(f"{each}NumberScheduled", 0) for each in ("desired", "updated"))
    if updated < wanted:
        return f"update is rolling out ({updated} out of {wanted} updated)"
    missing = wanted - status.get("numberAvailable", 0)
    return f"is not available (awaiting {missing} nodes)" if missing > 0 else ""


def _failures(pod: Object) -> Iterator[str]:
    for each in items(pod, "status", "containerStatuses"):
        if dig(each, "state", "waiting", "reason") == "CrashLoopBackOff":
            yield f"Pod {key_of(pod)} has crash looping container: {each['name']}"
        elif dig(each, "state", "terminated", "reason") == "Error":
            yield f"Pod {key_of(pod)} has terminated container: {each['name']}"


def conditions(
    state: State, obj: Object, generation: int, now: float, available: str = AVAILABLE
) -> list[Object]:
    """Return the conditions for ``obj``, which calls the first one ``available``."""
    found = []
    for condition, name in ((AVAILABLE, available), (PROGRESSING,) * 2, (DEGRADED,) * 2):
        status = str(condition == state.condition)
        is_explained = state.condition in (condition, AVAILABLE)
        earlier = condition_of(obj, name) or {}
        since = earlier.get("lastTransitionTime") if earlier.get("status") == status else None
        found.append(
            {
                "type": name,
                "status": status,
                "reason": state.reason if is_explained else "Unknown",
                "message": state.message if is_explained else "",
                "lastTransitionTime": since or format_time(now),
                "observedGeneration": generation,
            }
        )
    return found
