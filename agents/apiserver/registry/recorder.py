"""Records the writes of the built-in API server in the journal of changes.

A cluster starts without any write of a user, so the journal's code is imported on first use.
"""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING

from podwire.agents.apiserver.journal.core.actors import (
    API_SERVER,
    is_lost_in_cascade,
    is_maintained,
)
from podwire.emulator.kube.apimachinery.convert import to_storage
from podwire.emulator.kube.apimachinery.kinds.core.namespace import KIND as NAMESPACE
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.apiserver.journal.core.log import Journal
    from podwire.agents.apiserver.protocol.call import RequestInfo
    from podwire.agents.apiserver.storage.lister import Lister
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType


class Recorder:
    """Receives each write after it is stored."""

    def __init__(self, lister: Lister, now: Callable[[], float]) -> None:
        self._lister = lister
        self._now = now
        # See ``ApiServerConfig.open_journal``; set it before the first use of ``journal``.
        self.open_journal: Callable[[], Journal] | None = None

    @cached_property
    def journal(self) -> Journal:
        """The server's journal."""
        from podwire.agents.apiserver.journal.core.log import Journal

        return Journal() if self.open_journal is None else self.open_journal()

    def flush(self) -> None:
        """Flush the journal if it has been opened; call this at shutdown."""
        if "journal" in vars(self):
            self.journal.flush()

    def written(self, actor: str, resource: ResourceType, old: Object | None, new: Object) -> None:
        """Record a creation or an update; without an ``actor``, it is not a user's."""
        if actor:
            before = None if old is None else as_recorded(resource, old)
            self._add(actor, resource, before, as_recorded(resource, new))

    def deleted(
        self, request_info: RequestInfo | None, resource: ResourceType, stored: Object
    ) -> None:
        """Record the first request to delete an object, even if it terminates only later."""
        if "deletionTimestamp" in stored["metadata"]:
            return
        if actor := self._deleter(request_info, stored):
            self._add(actor, resource, as_stored(resource, stored), None)

    def _deleter(self, request_info: RequestInfo | None, obj: Object) -> str:
        # The server itself deletes what belongs to a deleted definition or Service.
        if request_info is None:
            return "" if obj["kind"] == "APIService" or is_maintained(obj) else API_SERVER
        if request_info.actor:
            return request_info.actor
        namespace = self._lister.peek(NAMESPACE, "", namespace_of(obj))
        is_terminating = bool(dig(namespace, "metadata", "deletionTimestamp"))
        is_lost = is_lost_in_cascade(obj, is_namespace_terminating=is_terminating)
        return request_info.user.name if is_lost else ""

    def _add(
        self, actor: str, resource: ResourceType, old: Object | None, new: Object | None
    ) -> None:
        from podwire.agents.apiserver.journal.core.entries import entry_of

        if entry := entry_of(self._now(), actor, resource.plural, old, new):
            self.journal.add(entry)


def as_recorded(resource: ResourceType, obj: Object) -> Object:
    """Return a built-in kind in its current version, and a custom resource as it was sent."""
    if resource.schema:
        return {**to_storage(resource, obj), "kind": resource.kind}
    if resource.alias is not None:
        # An object has one history, in whichever group it is written.
        obj, resource = to_storage(resource, obj), resource.original
    return {**obj, "apiVersion": resource.group_version, "kind": resource.kind}


def as_stored(resource: ResourceType, stored: Object) -> Object:
    """Return a stored object in a version that is served, without calling a webhook."""
    if resource.schema or resource.prepare is not None:
        return stored
    return as_recorded(resource.original, stored)
