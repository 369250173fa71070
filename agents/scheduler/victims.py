"""Deletes the pods that a pod of higher priority preempts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.notices import level_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.meta import object_reference
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from typing import Any

    from podwire.agents.scheduler.core.cluster import PodInfo
    from podwire.agents.scheduler.core.preemption import Preemption
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.events import EventRecorder
    from podwire.emulator.kube.client.rest import RestClient


async def end_victims(
    pod: PodInfo,
    candidate: Preemption,
    client: RestClient,
    recorder: EventRecorder,
    env: RoleEnv,
    scheduler_name: str,
) -> bool:
    """Delete the victims with their grace period; False if one of them stays."""
    message = f"{scheduler_name}: preempting to accommodate a higher priority pod"
    condition = {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": "PreemptionByScheduler",
        "message": message,
        "lastTransitionTime": env.clock.rfc3339(),
    }
    status = {"status": {"conditions": [condition]}}
    for victim in candidate.victims:
        where = (victim.namespace, victim.name)
        body = {"metadata": {"uid": victim.uid}, **status}
        try:
            await client.patch(PODS, *where, body, "strategic", subresource="status")
            await client.delete(PODS, *where, uid=victim.uid)
        except (ApiError, ApiUnreachableError) as error:
            if isinstance(error, ApiError) and (error.is_not_found or error.is_conflict):
                # It is gone, or another pod has its name.
                continue
            env.log.log(level_of(error), "cannot preempt pod %s: %s", victim.key, error)
            return False
        env.log_event("pod preempted", f"{victim.key} on {candidate.node}, for {pod.key}")
        recorder.event_about(
            pod_reference(victim),
            "Normal",
            "Preempted",
            f"Preempted by pod {pod.uid} on node {candidate.node}",
        )
    return True


def pod_reference(pod: PodInfo) -> dict[str, Any]:
    """An ObjectReference to a pod."""
    meta = {"name": pod.name, "namespace": pod.namespace, "uid": pod.uid}
    return object_reference({"metadata": meta}, PODS)
