"""Records users' writes to the real API server in the journal, as its audit webhook.

An audit event does not have the object before a write.  But the API server waits for this webhook
when it has received a request, and again before it ends the response.  So the webhook reads the
object at the first moment, and a client finds its own write in the journal.  The result of an
update comes from the response, because a controller may already have reacted to it; other results
are read at the second moment.  Another client's write between the two versions counts as part of
this one.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from aiohttp import web

from podwire.agents.apiserver.journal.core.actors import API_SERVER, is_lost_in_cascade
from podwire.agents.apiserver.journal.core.entries import entry_of
from podwire.agents.apiserver.upstream.extensions.core import audit
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.objects import dig, items, parse_json
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request
from podwire.emulator.kube.client.resource import DEFINITIONS

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable

    from podwire.agents.apiserver.journal.core.log import Journal
    from podwire.agents.apiserver.registry.runs import Runs
    from podwire.agents.apiserver.upstream.extensions.journal_objects import RealObjects
    from podwire.emulator.kube.apimachinery.objects import Object

    # A request and the objects before it.
    _Begun = tuple[audit.Write, list[Object]]

# The requests whose end is awaited; the oldest one is forgotten.
MAX_PENDING: Final = 256


class AuditWebhook:
    """Receives the real API server's audit events."""

    def __init__(
        self,
        journal: Journal,
        runs: Runs,
        objects: RealObjects,
        now: Callable[[], float],
        log: logging.Logger,
    ) -> None:
        self._journal = journal
        self._runs = runs
        self._objects = objects
        self._now = now
        self._log = log
        # By audit ID.  The deletion of a definition also has the deletion of its objects.
        self._pending: dict[str, list[_Begun]] = {}

    async def serve(self, http: web.BaseRequest) -> web.Response:
        """Serve one call; raises StatusError 400 if it has no events."""
        try:
            document = parse_json(await http.content.read())
        except ValueError:
            document = None
        if dig(document, "kind") != "EventList":
            raise bad_request("expected an EventList")
        for event in items(document, "items"):
            if (write := audit.write_of(event)) is None:
                continue
            try:
                if event["stage"] == "RequestReceived":
                    await self._begin(event["auditID"], write)
                else:
                    await self._end(event, write)
            except (PodwireError, StatusError) as error:
                self._log.info("the journal misses a write to %s: %s", write.plural, error)
        return web.json_response({})

    async def _begin(self, audit_id: str, write: audit.Write) -> None:
        if write.verb == "create":
            return
        before = await self._objects.written_by(write)
        begun = [(write, before)]
        is_definition = (write.group, write.plural) == (DEFINITIONS.group, DEFINITIONS.plural)
        if is_definition and write.verb in audit.DELETIONS:
            for definition in before:
                cascade = _deletion_of_instances(definition)
                begun.insert(0, (cascade, await self._objects.written_by(cascade)))
        self._pending[audit_id] = begun
        if len(self._pending) > MAX_PENDING:
            del self._pending[next(iter(self._pending))]

    async def _end(self, event: Object, write: audit.Write) -> None:
        begun = self._pending.pop(event["auditID"], [])
        status = dig(event, "responseStatus", "code") or 0
        if not HTTPStatus.OK <= status < HTTPStatus.MULTIPLE_CHOICES:
            return
        if write.verb == "create" and write.name:
            begun = [(write, [])]
        if not begun:
            return
        *cascades, (_, before) = begun
        after = audit.updated_by(event, before) or await self._objects.written_by(write)
        changes = audit.changes_of(write, before, after)
        # The API server removes a definition's objects later, and without any audit event.
        for cascade, instances in cascades if changes else ():
            for old, _ in audit.changes_of(cascade, instances, ()):
                self._add(cascade, old, None)
        for old, new in changes:
            if write.is_by_user or (old is not None and _is_lost(write, old)):
                self._add(write, old, new)
            if write.run and new and (old or audit.is_created_by(event, new)):
                await self._runs.written(write.run, write.plural, old, new)

    def _add(self, write: audit.Write, old: Object | None, new: Object | None) -> None:
        if entry := entry_of(self._now(), write.actor, write.plural, old, new):
            self._journal.add(entry)


def _is_lost(write: audit.Write, obj: Object) -> bool:
    is_terminating = write.actor == audit.NAMESPACE_CONTROLLER
    return is_lost_in_cascade(obj, is_namespace_terminating=is_terminating)


def _deletion_of_instances(definition: Object) -> audit.Write:
    spec = definition["spec"]
    stored = next(version["name"] for version in spec["versions"] if version["storage"])
    kind = spec["group"], stored, spec["names"]["plural"]
    return audit.Write(API_SERVER, False, "deletecollection", *kind, namespace="", name="")
