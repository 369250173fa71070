"""The ReplicaSet controller, without the counts of pods in the status."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.replicas import ReplicaLoop, replica_controller
from podwire.emulator.kube.apimachinery.objects import condition_of
from podwire.emulator.kube.client.resource import REPLICASETS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.core.replicas import ReplicaFailure
    from podwire.emulator.kube.apimachinery.objects import Object


def has_failed(obj: Object) -> bool:
    """Return whether the status of a ReplicaSet or a Deployment reports a rejected pod."""
    return condition_of(obj, "ReplicaFailure") is not None


class _QuietReplicaLoop(ReplicaLoop):
    async def write_status(
        self, rs: Object, pods: list[Object], failure: ReplicaFailure | None
    ) -> float | None:
        """Write the status only to report a failure, or its end."""
        if failure or has_failed(rs):
            return await super().write_status(rs, pods, failure)
        return None


CONTROLLER = replica_controller("replicaset", REPLICASETS, _QuietReplicaLoop)
