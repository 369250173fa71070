"""Keeps PersistentVolumeClaims as long as pods use them.

Source: k8s.io/kubernetes/pkg/controller/volume/pvcprotection.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.protection import plan_protection
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.kinds.core.persistentvolumeclaim import PROTECTION
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting, join_key
from podwire.emulator.kube.client.podclaims import pod_claims, uses_claim
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMECLAIMS, PODS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object


class ClaimProtectionLoop:
    """One key is one claim."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._pods = context.informer(PODS)
        self._claims = context.informer(PERSISTENTVOLUMECLAIMS)
        self._queue = context.queue(self._reconcile)
        self._claims.add_handler(adds_to(self._queue))
        self._pods.add_handler(self._on_pod)

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        """A claim that is being deleted goes with its last pod."""
        if old is not None and new is None:
            for each in pod_claims(name_of(old), old["spec"]):
                self._queue.add(join_key(namespace_of(old), each.name))

    async def _reconcile(self, key: str) -> float | None:
        claim = self._claims.lister.get_by_key(key)
        # A pod without a node cannot get one with a claim that is being deleted.
        is_used = (
            claim is not None
            and is_deleting(claim)
            and any(
                pod["spec"].get("nodeName") and uses_claim(pod, claim)
                for pod in self._pods.lister.list(namespace_of(claim))
            )
        )
        plan = plan_protection(claim, PERSISTENTVOLUMECLAIMS, PROTECTION, is_used=is_used)
        return await self._context.carry_out(plan)


CONTROLLER = ControllerRecord(
    "persistentvolumeclaim-protection",
    ClaimProtectionLoop,
    informers=(PODS, PERSISTENTVOLUMECLAIMS),
)
