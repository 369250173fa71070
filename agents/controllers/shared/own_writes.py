"""Tracks a controller's writes that its informer has not reported yet."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import replacing
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import key_of, resource_version, uid_of

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource


class OwnWrites:
    """Gives the newest known copy of each object of a kind, and writes their status.

    So no decision is made from a status older than the last decision.
    """

    def __init__(self, context: ControllerContext, resource: Resource) -> None:
        self._client = context.client
        self._resource = resource
        self._informer = context.informer(resource)
        self._written: dict[str, Object] = {}
        self._informer.add_handler(self._on_change)

    def _on_change(self, event: str, old: Object | None, new: Object | None) -> None:
        obj = new if new is not None else old
        assert obj is not None
        written = self._written.get(key_of(obj))
        if written is None:
            return
        if new is None or resource_version(new) >= resource_version(written):
            del self._written[key_of(obj)]

    def newest(self, key: str) -> Object | None:
        """The object with a key, None if there is none."""
        known = self._informer.lister.get_by_key(key)
        written = self._written.get(key)
        if known is None or written is None or uid_of(known) != uid_of(written):
            return known
        return written

    async def write_status(self, obj: Object, status: Object) -> Object:
        """Replace the status if it differs; return the object as it is then.

        Raises ApiError Conflict if another client has changed the object.
        """
        known = obj.get("status") or {}
        if status == known:
            return obj
        version = {"resourceVersion": obj["metadata"]["resourceVersion"]}
        body = {"metadata": version, "status": replacing(known, status)}
        written = await self._client.patch(
            self._resource, namespace_of(obj), name_of(obj), body, subresource="status"
        )
        if resource_version(self._informer.lister.get_by_key(key_of(obj))) < resource_version(
            written
        ):
            self._written[key_of(obj)] = written
        return written
