"""Decides whether the DNS pods of a starting cluster are worth waiting for; it is pure."""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.objects import dig, is_true, items, name_of
from podwire.emulator.kube.client.meta import is_deleting, parse_time

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object


class Progress(Enum):
    """How far a DNS pod, or all of them, have come."""

    STARTING = auto()
    READY = auto()
    FAILED = auto()


def has_ever_run(pod: Object) -> bool:
    """Return whether a container of the pod was started, which needs a pod network."""
    return any(each.get("containerID") for each in items(pod, "status", "containerStatuses"))


def progress_of(
    deployments: Sequence[Object], pods: Sequence[Object], nodes: Container[str], since: float
) -> tuple[Progress, str]:
    """Return the progress of cluster DNS, and what it lacks.

    The ``nodes`` have started at the Unix time ``since``, so what their pods reported earlier is
    from before the stop.  One ready pod is enough if the others have failed.
    """
    pods = [pod for pod in pods if not is_deleting(pod)]
    if not pods:
        if deployments and not any(each["spec"]["replicas"] for each in deployments):
            return Progress.FAILED, f"the Deployment {name_of(deployments[0])} has 0 replicas"
        return Progress.STARTING, "it has no pods"
    found = dict(_of_pod(pod, nodes, since) for pod in pods)
    progress = next(each for each in Progress if each in found)
    return progress, found[progress]


def _of_pod(pod: Object, nodes: Container[str], since: float) -> tuple[Progress, str]:
    name, node = f"pod {name_of(pod)}", pod["spec"].get("nodeName")
    statuses = items(pod, "status", "containerStatuses")
    if node and node not in nodes:
        since = 0.0
    if is_true(pod, "Ready") and all(
        parse_time(dig(each, "state", "running", "startedAt")) >= since for each in statuses
    ):
        return Progress.READY, ""
    if dig(pod, "status", "phase") in ("Succeeded", "Failed"):
        return Progress.FAILED, f"{name} has terminated"
    for each in statuses:
        ended = dig(each, "state", "terminated") or dig(each, "lastState", "terminated") or {}
        # A container that the stop has ended has the reason Unknown.
        is_crash = ended.get("reason") != "Unknown" and parse_time(ended.get("startedAt")) >= since
        if ended and is_crash and not dig(each, "state", "running"):
            return Progress.FAILED, f"{name} has exited with code {ended.get('exitCode')}"
    return Progress.STARTING, f"{name} is {'not ready' if node else 'not scheduled'}"
