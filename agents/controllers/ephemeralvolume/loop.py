"""Creates the claims of generic ephemeral volumes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.ephemeralvolume.core import plan_claims
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.podclaims import pod_claims
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMECLAIMS, PODS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object


class EphemeralVolumeLoop:
    """One key is one pod that has such volumes."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._pods = context.informer(PODS)
        self._claims = context.informer(PERSISTENTVOLUMECLAIMS)
        self._queue = context.queue(self._reconcile)
        self._pods.add_handler(self._on_pod)
        self._claims.add_handler(self._on_claim)

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        # They cannot change in a pod.
        if old is None and new is not None:
            self._add(new)

    def _on_claim(self, event: str, old: Object | None, new: Object | None) -> None:
        """A pod may have waited for the claim of an earlier pod with its name to be deleted."""
        if old is not None and new is None:
            # The claim is named POD-VOLUME, and both names can contain hyphens.
            name = name_of(old)
            while name := name.rpartition("-")[0]:
                if (pod := self._pods.lister.get(namespace_of(old), name)) is not None:
                    self._add(pod)

    def _add(self, pod: Object) -> None:
        if any(each.is_ephemeral for each in pod_claims(name_of(pod), pod["spec"])):
            self._queue.add(key_of(pod))

    async def _reconcile(self, key: str) -> float | None:
        pod = self._pods.lister.get_by_key(key)
        namespace = "" if pod is None else namespace_of(pod)
        plan = plan_claims(pod, lambda name: self._claims.lister.get(namespace, name))
        return await self._context.carry_out(plan)


CONTROLLER = ControllerRecord(
    "ephemeral-volume",
    EphemeralVolumeLoop,
    informers=(PODS, PERSISTENTVOLUMECLAIMS),
    events=("FailedBinding",),
    event_source="ephemeral_volume",
)
