"""Serves the journal at ``JOURNAL_PATH``, for both kinds of control plane.

GET returns the entries about the objects that the user may read, with the current version of each
object.  ``limitBytes`` selects only the newest entries.  With ``unless``, the ``version`` of an
earlier response, the status is 304 if there is no new entry.  DELETE forgets the entries ``since``
a Unix time.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, NamedTuple, Protocol

from aiohttp import web

from podwire.agents.apiserver.journal.core.document import (
    Kind,
    build_document,
    newest_within,
    version_of,
)
from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.emulator.kube.apimachinery.status import method_not_allowed, status_object

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.journal.core.document import Found
    from podwire.agents.apiserver.journal.core.entries import Address
    from podwire.agents.apiserver.journal.core.log import Journal
    from podwire.agents.apiserver.protocol.request import Request


class _Options(NamedTuple):
    since: float = 0
    unless: str = ""
    limit_bytes: int | None = None


class CurrentObjects(Protocol):
    """The current state of the objects in a control plane's journal."""

    async def readable(self, user: UserInfo, addresses: Collection[Address]) -> set[Address]:
        """Return the addresses of the objects that a user may get."""

    async def find(self, kind: Kind, addresses: Collection[Address]) -> Found | None:
        """Return those of the objects that exist; None if their kind cannot be read."""


async def serve_journal(
    request: Request, user: UserInfo, journal: Journal, objects: CurrentObjects, now: float
) -> web.Response:
    """Serve a request that is authorized for the journal; raises StatusError."""
    options = request.decode(_Options)
    if request.method == "DELETE":
        journal.forget(lambda entry: entry.time >= options.since)
        return respond(status_object("Success"))
    if request.method != "GET":
        raise method_not_allowed()

    entries = journal.entries()
    version = version_of(entries)
    if options.unless == version:
        return web.Response(status=HTTPStatus.NOT_MODIFIED)
    readable = await objects.readable(user, dict.fromkeys(entry.address for entry in entries))
    entries = [entry for entry in entries if entry.address in readable]
    if options.limit_bytes is not None:
        entries = newest_within(entries, options.limit_bytes)
    by_kind: dict[Kind, dict[Address, None]] = {}
    for entry in entries:
        by_kind.setdefault(Kind.of(entry), {})[entry.address] = None
    found = {kind: await objects.find(kind, addresses) for kind, addresses in by_kind.items()}
    head = {"now": now, "version": version, "dropped": journal.dropped()}
    if journal.unsaved():
        head["unsaved"] = journal.unsaved()
    return respond(build_document(head, entries, found))
