"""The Deployment controller, without rollouts: no Deployment of a blueprint ever changes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.deployment import loop
from podwire.agents.controllers.shared.core.actions import Create, Plan
from podwire.apps.reach.control_plane.replicaset import has_failed

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


class _QuietDeploymentLoop(loop.DeploymentLoop):
    def plan(self, deployment: Object, sets: list[Object], pods: dict[str, list[Object]]) -> Plan:
        """Only create the first ReplicaSet, unless there is a failure or its end to report."""
        if any(map(has_failed, (deployment, *sets))):
            return super().plan(deployment, sets, pods)
        if sets:
            return Plan()
        actions = super().plan(deployment, sets, pods).actions
        return Plan(tuple(action for action in actions if isinstance(action, Create)))


CONTROLLER = loop.CONTROLLER._replace(start=_QuietDeploymentLoop)
