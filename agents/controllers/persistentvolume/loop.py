"""Binds claims to volumes, and follows the volumes of claims that were deleted."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.persistentvolume.core import (
    EVENTS,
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
from podwire.emulator.kube.client.meta import join_key, key_of
from podwire.emulator.kube.client.resource import (
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    STORAGECLASSES,
)

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object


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
        elif volume := claim["spec"].get("volumeName"):
            self._volume_queue.add(volume)

    def _on_volume(self, event: str, old: Object | None, new: Object | None) -> None:
        """A volume concerns the claim it names, or any that waits for one."""
        volume = new if new is not None else old
        assert volume is not None
        if reference := volume["spec"].get("claimRef"):
            self._claim_queue.add(join_key(reference["namespace"], reference["name"]))
        else:
            self._add_waiting()

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        """A node that appears or disappears concerns the volumes whose files it has."""
        node = new if old is None else old if new is None else None
        if node is not None:
            for volume in self._volumes.lister.list():
                if node_with_files(volume) == name_of(node):
                    self._on_volume(event, volume, volume)

    def _on_class(self, event: str, old: Object | None, new: Object | None) -> None:
        self._add_waiting()

    def _add_waiting(self) -> None:
        for claim in self._claims.lister.list():
            if not claim["spec"].get("volumeName"):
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
        named = volume["spec"].get("claimRef") or {}
        claim = self._claims.lister.get(named.get("namespace", ""), named.get("name", ""))
        return await self._context.carry_out(plan_volume(volume, claim))


CONTROLLER = ControllerRecord(
    "persistentvolume",
    PersistentVolumeLoop,
    informers=(PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, STORAGECLASSES, NODES),
    events=EVENTS,
)
