"""Binds claims to volumes, and follows the volumes of claims that were deleted."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.persistentvolume.core import (
    EVENTS,
    PROVISIONED_ON,
    default_class,
    plan_claim,
    plan_volume,
    selected_node,
    unselect_node,
)
from podwire.agents.controllers.persistentvolume.removed_node import (
    node_with_files,
    plan_stale_reason,
    plan_without_node,
)
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Create, Plan
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import annotations_of, join_key, key_of, uid_of
from podwire.emulator.kube.client.resource import (
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    STORAGECLASSES,
)

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

VOLUME_INDEX: Final = "volume"
CLAIM_INDEX: Final = "claim"


def _by_volume(claim: Object) -> tuple[str, ...]:
    """The name of a claim's volume, or "" if it waits for any."""
    return (claim["spec"].get("volumeName") or "",)


def _by_claim(volume: Object) -> tuple[str, ...]:
    """The key of the claim that a volume names, if it names one."""
    named = volume["spec"].get("claimRef")
    return (join_key(named.get("namespace", ""), named.get("name", "")),) if named else ()


class PersistentVolumeLoop:
    """One queue has the keys of claims, one those of volumes, one the class of new clusters.

    Each has one worker: two claims must not take the same volume.
    """

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._claims = context.informer(PERSISTENTVOLUMECLAIMS)
        self._volumes = context.informer(PERSISTENTVOLUMES)
        self._classes = context.informer(STORAGECLASSES)
        self._nodes = context.informer(NODES)
        self._claim_queue = context.queue(self._reconcile_claim, "claims")
        self._volume_queue = context.queue(self._reconcile_volume, "volumes")
        self._class_queue = context.queue(self._make_class, "class")
        self._claims.add_index(VOLUME_INDEX, _by_volume)
        self._volumes.add_index(CLAIM_INDEX, _by_claim)
        self._claims.add_handler(self._on_claim)
        self._volumes.add_handler(adds_to(self._volume_queue, name_of))
        self._volumes.add_handler(self._on_volume)
        self._classes.add_handler(self._on_class)
        self._nodes.add_handler(self._on_node)
        context.after_sync.append(self._install)

    def _install(self) -> None:
        if not self._classes.lister.list():
            self._class_queue.add("default")

    async def _make_class(self, _key: str) -> float | None:
        wanted = default_class(self._context.config.storage_class)
        create = Create(STORAGECLASSES, wanted, unless_exists=True)
        return await self._context.carry_out(Plan((create,)))

    def _on_claim(self, event: str, old: Object | None, new: Object | None) -> None:
        claim = new if new is not None else old
        assert claim is not None
        if new is not None:
            self._claim_queue.add(key_of(claim))
        else:
            # A volume names its claim before the claim names the volume.
            for volume in self._volumes.lister.by_index(CLAIM_INDEX, key_of(claim)):
                self._volume_queue.add(name_of(volume))

    def _on_volume(self, event: str, old: Object | None, new: Object | None) -> None:
        """A volume concerns the claim it names or any that waits, and those that name it."""
        volume = new if new is not None else old
        assert volume is not None
        if keys := _by_claim(volume):
            self._claim_queue.add(keys[0])
        else:
            self._add_claims(volume_name="")
        self._add_claims(volume_name=name_of(volume))

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        """A node that appears or disappears concerns the volumes whose files it has."""
        node = new if old is None else old if new is None else None
        if node is not None:
            for volume in self._volumes.lister.list():
                if node_with_files(volume) == name_of(node):
                    self._on_volume(event, volume, volume)

    def _on_class(self, event: str, old: Object | None, new: Object | None) -> None:
        self._add_claims(volume_name="")

    def _add_claims(self, *, volume_name: str) -> None:
        for claim in self._claims.lister.by_index(VOLUME_INDEX, volume_name):
            self._claim_queue.add(key_of(claim))

    async def _reconcile_claim(self, key: str) -> float | None:
        claim = self._claims.lister.get_by_key(key)
        if claim is None:
            return None
        bound = self._volumes.lister.get("", claim["spec"].get("volumeName") or "")
        if bound is not None and self._lacks_node(bound):
            plan = plan_without_node(bound, claim)
            if plan is not None:
                return await self._context.carry_out(plan)
        chosen = selected_node(claim)
        node = self._nodes.lister.get("", chosen)
        if chosen and node is None and not claim["spec"].get("volumeName"):
            # The node is gone: the scheduler must choose another.
            return await self._context.carry_out(Plan((unselect_node(claim),)))
        volumes, classes = self._volumes.lister.list(), self._classes.lister.list()
        return await self._context.carry_out(plan_claim(claim, volumes, classes, node))

    def _lacks_node(self, volume: Object) -> bool:
        needed = node_with_files(volume)
        return bool(needed) and self._nodes.lister.get("", needed) is None

    async def _reconcile_volume(self, name: str) -> float | None:
        volume = self._volumes.lister.get("", name)
        if volume is None:
            return None
        if (plan := plan_stale_reason(volume)) is not None:
            return await self._context.carry_out(plan)
        claim = await self._claim_of(volume)
        node = self._nodes.lister.get("", annotations_of(volume).get(PROVISIONED_ON, ""))
        plan = plan_volume(volume, claim, node, self._volumes.lister.list())
        return await self._context.carry_out(plan)

    async def _claim_of(self, volume: Object) -> Object | None:
        """Return the claim with the name that a bound volume refers to.

        The scheduler or a provisioner may know of a claim before this controller's informer does.
        A volume without its claim can be deleted, so only the API server can say that it is gone.
        """
        named = volume["spec"].get("claimRef") or {}
        namespace, name, uid = named.get("namespace"), named.get("name"), named.get("uid")
        if not (namespace and name and uid):
            return None
        claim = self._claims.lister.get(namespace, name)
        if claim is not None and uid_of(claim) == uid:
            return claim
        try:
            return await self._context.client.get(PERSISTENTVOLUMECLAIMS, namespace, name)
        except ApiError as error:
            if error.is_not_found:
                return None
            raise


CONTROLLER = ControllerRecord(
    "persistentvolume",
    PersistentVolumeLoop,
    informers=(PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, STORAGECLASSES, NODES),
    events=EVENTS,
)
