"""Deletes objects of all kinds whose owners no longer exist."""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING

from podwire.agents.controllers.garbagecollector.core import (
    Item,
    OwnerGraph,
    item_of,
    plan_item,
    unknown_owners,
)
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.status import no_such_path
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import uid_of
from podwire.emulator.kube.client.resource import EVENTS

if TYPE_CHECKING:
    from podwire.agents.controllers.garbagecollector.core import Owner
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

# Owners known to be gone, as many as in upstream's absentOwnerCache.
MAX_ABSENT = 500


class GarbageLoop:
    """One key is the uid of one object."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._graph = OwnerGraph()
        self._kinds = context.kinds
        self._absent: OrderedDict[str, None] = OrderedDict()
        self._queue = context.queue(self._reconcile)
        self._kinds.follow(self._follow, self._drop)

    def _follow(self, resource: Resource) -> None:
        if resource.plural == EVENTS.plural:
            # Events are many, short-lived and have no owner.
            return

        # Until now it was unknown whether owners of this kind exist.
        for uid in self._graph.owned_by_kind(resource):
            self._queue.add(uid)

        def on_change(event: str, old: Object | None, new: Object | None) -> None:
            if new is None:
                assert old is not None
                self._gone(uid_of(old))
            elif old is None or not self._graph.renew(old, new):
                for uid in self._graph.put(item_of(new, resource)):
                    self._queue.add(uid)

        self._kinds.metadata(resource).add_handler(on_change)

    def _drop(self, resource: Resource) -> None:
        """A kind is served no longer.

        Its objects may be there again with it, if another server has them.
        """
        for uid in self._graph.of_resource(resource):
            self._forget(uid)

    def _gone(self, uid: str) -> None:
        self._note_absent(uid)
        self._forget(uid)

    def _forget(self, uid: str) -> None:
        for waiting in self._graph.remove(uid):
            self._queue.add(waiting)

    def _note_absent(self, uid: str) -> None:
        self._absent[uid] = None
        if len(self._absent) > MAX_ABSENT:
            self._absent.popitem(last=False)

    async def _reconcile(self, uid: str) -> float | None:
        item = self._graph.get(uid)
        if item is None:
            return None
        exists = {owner.uid: True for owner in item.owners}
        if not item.deleting:
            for owner in unknown_owners(item, self._graph):
                exists[owner.uid] = await self._exists(item, owner)
        try:
            return await self._context.carry_out(plan_item(item, self._graph, exists))
        except ApiError as error:
            if error.is_not_found:
                return None
            raise

    async def _exists(self, item: Item, owner: Owner) -> bool:
        resource = self._kinds.find(owner.api_version, owner.kind)
        if resource is None or (resource.namespaced and not item.namespace):
            # The owner cannot be looked up, so assume that it exists: its kind is not served, or it
            # needs a namespace, which the object does not have.
            return True
        if owner.uid in self._absent:
            return False
        namespace = item.namespace if resource.namespaced else ""
        try:
            found = await self._context.client.get(resource, namespace, owner.name)
        except ApiError as error:
            # An API that was removed after discovery returns 404, too, though the owner may exist.
            if not error.is_not_found or error.message == no_such_path().message:
                raise
        else:
            if uid_of(found) == owner.uid:
                return True
        self._note_absent(owner.uid)
        return False


# It follows every kind that is served, by ``context.kinds``.
CONTROLLER = ControllerRecord("garbage-collector", GarbageLoop, informers=(), workers=20)
