"""Keeps the pods and claims of StatefulSets."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire import features
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Create, Delete, Emit, Patch, replacing
from podwire.agents.controllers.shared.core.claims import (
    OWNER_INDEX,
    by_controller,
    selector_of,
)
from podwire.agents.controllers.shared.core.pods import phase_of
from podwire.agents.controllers.shared.core.revisions import REVISION_HASH, revision_actions
from podwire.agents.controllers.shared.owned_pods import OwnedPods
from podwire.agents.controllers.shared.owned_revisions import claim_revisions
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import (
    is_deleting,
    labels_of,
    object_reference,
)
from podwire.emulator.kube.client.resource import (
    CONTROLLERREVISIONS,
    PERSISTENTVOLUMECLAIMS,
    PODS,
    STATEFULSETS,
)

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.agents.controllers.statefulset import core
    from podwire.emulator.kube.apimachinery.objects import Object
else:
    core = features.deferred("agents.controllers.statefulset.core")


class StatefulSetLoop:
    """One key is one StatefulSet.

    As names are fixed, no pod can be made twice, however old the informers' copies are.
    """

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._sets = context.informer(STATEFULSETS)
        self._claims = context.informer(PERSISTENTVOLUMECLAIMS)
        self._revisions = context.informer(CONTROLLERREVISIONS)
        self._revisions.add_index(OWNER_INDEX, by_controller)
        self._queue = context.queue(self._reconcile)
        self._pods = OwnedPods(context, STATEFULSETS, self._queue)
        self._sets.add_handler(adds_to(self._queue))

    async def _reconcile(self, key: str) -> float | None:
        owner = self._sets.lister.get_by_key(key)
        selector = selector_of(owner) if owner else None
        if owner is None or selector is None:
            return None
        context, now = self._context, self._context.now()
        mine = await self._pods.claim(owner, selector)
        pods = [pod for pod in mine if core.ordinal_of(owner, pod) is not None]
        hash_ = core.update_hash(owner)
        revision = core.revision_name(owner, hash_)
        again_s = None
        if not is_deleting(owner):
            revisions = await claim_revisions(context, owner, STATEFULSETS, selector)
            prefix = f"{name_of(owner)}-"
            known = (owner.get("status") or {}).get("currentRevision") or ""
            used = [labels_of(pod).get(REVISION_HASH, "") for pod in pods]
            hashes = [name.removeprefix(prefix) for name in (*used, known)]
            for action in revision_actions(owner, STATEFULSETS, revisions, hashes, hash_):
                await context.do(action)
            for pod in pods:
                if (patch := core.restore_identity(owner, pod)) is not None:
                    await context.do(patch)
                if owner["spec"].get("volumeClaimTemplates"):
                    await self._sync_claims(owner, pod)
            plan = core.plan_pods(owner, pods, revision, now)
            again_s = plan.again_s
            for pod in plan.delete:
                await self._delete(owner, pod)
            for ordinal in plan.create:
                await self._create(owner, ordinal, revision, revisions)
        await self._write_status(owner, core.set_status(owner, pods, revision, now))
        return again_s

    async def _write_status(self, owner: Object, status: Object) -> None:
        known = owner.get("status") or {}
        if status != known:
            await self._context.do(Patch.status(STATEFULSETS, owner, replacing(known, status)))

    async def _create(
        self, owner: Object, ordinal: int, revision: str, revisions: list[Object]
    ) -> None:
        template = owner["spec"].get("template") or {}
        lowest = core.partition_of(owner)
        current = (owner.get("status") or {}).get("currentRevision")
        if lowest is not None and ordinal < lowest and current not in (None, revision):
            # A pod below the partition is recreated from its old revision.
            old = next((each for each in revisions if name_of(each) == current), None)
            if old is not None:
                template, revision = old["data"]["spec"]["template"], current
        pod = core.make_pod(owner, ordinal, template, revision)
        for claim in core.make_claims(owner, ordinal):
            if self._claims.lister.get(namespace_of(claim), name_of(claim)) is None:
                await self._create_claim(owner, pod, claim)
        what = f"create Pod {name_of(pod)} in StatefulSet {name_of(owner)}"
        await self._make(owner, Create(PODS, pod), what, "successful")

    async def _create_claim(self, owner: Object, pod: Object, claim: Object) -> None:
        what = f"create Claim {name_of(claim)} Pod {name_of(pod)} in StatefulSet {name_of(owner)}"
        await self._make(owner, Create(PERSISTENTVOLUMECLAIMS, claim), what, "success")

    async def _sync_claims(self, owner: Object, pod: Object) -> None:
        """Apply the retention policy to a pod's claims, and recreate those that it waits for."""
        ordinal = core.ordinal_of(owner, pod)
        assert ordinal is not None
        waits = ordinal in core.wanted_ordinals(owner) and phase_of(pod) == "Pending"
        for wanted in core.make_claims(owner, ordinal):
            claim = self._claims.lister.get(namespace_of(wanted), name_of(wanted))
            if claim is None:
                if waits and not is_deleting(pod):
                    await self._create_claim(owner, pod, wanted)
                continue
            references = core.claim_owners(owner, pod, claim)
            if references != (claim["metadata"].get("ownerReferences") or []):
                body = {"metadata": {"ownerReferences": references or None}}
                await self._context.do(Patch.of(PERSISTENTVOLUMECLAIMS, claim, body))

    async def _make(self, owner: Object, create: Create, what: str, done: str) -> None:
        try:
            await self._context.client.create(create.resource, create.obj)
        except ApiError as error:
            if error.is_already_exists or error.is_namespace_terminating:
                return
            self._record_event(owner, "Warning", "FailedCreate", f"{what} failed error: {error}")
            raise
        self._record_event(owner, "Normal", "SuccessfulCreate", f"{what} {done}")

    async def _delete(self, owner: Object, pod: Object) -> None:
        await self._context.do(Delete.of(PODS, pod))
        text = f"delete Pod {name_of(pod)} in StatefulSet {name_of(owner)} successful"
        self._record_event(owner, "Normal", "SuccessfulDelete", text)

    def _record_event(self, owner: Object, type_: str, reason: str, text: str) -> None:
        self._context.emit(Emit(object_reference(owner, STATEFULSETS), type_, reason, text))


CONTROLLER = ControllerRecord(
    "statefulset",
    StatefulSetLoop,
    informers=(STATEFULSETS, PODS, PERSISTENTVOLUMECLAIMS, CONTROLLERREVISIONS),
    workers=5,
    events=("SuccessfulCreate", "FailedCreate", "SuccessfulDelete"),
)
