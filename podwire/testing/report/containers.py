"""Finds the pods and containers that a report mentions (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.client.meta import key_of, parse_time
from podwire.testing.conditions import containers_that_wait, is_ready

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object


def statuses(pod: Object) -> list[Object]:
    """Return the statuses of a pod's init containers and containers."""
    status = pod.get("status") or {}
    return [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]


def exit_of(container: Object, state: str, since: float) -> Object | None:
    """Return the termination in ``state`` or ``lastState``, unless it precedes ``since``."""
    ended: Object | None = (container.get(state) or {}).get("terminated")
    return ended if ended and parse_time(ended.get("finishedAt")) >= int(since) else None


def failing_containers(
    pods: Iterable[Object], since: float
) -> Iterator[tuple[str, str, str, dict[str, bool]]]:
    """Yield the namespace, pod and name of each container that failed, restarted or is not ready.

    The last item has the description of each run with a log, and whether it is the previous one.
    """
    for pod in pods:
        meta = pod["metadata"]
        for each in () if meta.get("deletionTimestamp") else statuses(pod):
            state, runs = each.get("state") or {}, {}
            last, ended = exit_of(each, "lastState", since), exit_of(each, "state", since)
            if last:
                # While a container waits for its restart, its current log is that of the last run.
                is_previous = "waiting" not in state
                title = "previous run" if is_previous else "last run"
                runs[f"{title}, exit code {last['exitCode']}"] = is_previous
            if ended and (last or ended["exitCode"]):
                runs[f"last run, exit code {ended['exitCode']}"] = False
            elif "running" in state and (last or not each.get("ready")):
                runs["current run" if each.get("ready") else "current run, not ready"] = False
            if runs:
                yield meta["namespace"], meta["name"], each["name"], runs


def not_ready(pods: Iterable[Object]) -> Iterator[tuple[str, str]]:
    """Yield the key and state of each unready pod, except those that are being deleted."""
    for pod in pods:
        if is_ready(pod) or pod["metadata"].get("deletionTimestamp"):
            continue
        status = pod.get("status") or {}
        unmet = [each["message"] for each in status.get("conditions") or () if each.get("message")]
        reasons = containers_that_wait(status) or dict.fromkeys(unmet)
        yield key_of(pod), "; ".join([str(status.get("phase")), *reasons])
