"""Serves the journal at ``JOURNAL_PATH``, for both kinds of control plane.

GET returns the entries about the objects that the user may read, with today's version of each
object.  ``limitBytes`` selects only the newest entries.  With ``unless``, the ``version`` of an
earlier response, the status is 304 if there is no new entry.  DELETE forgets the entries ``since``
a Unix time.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Protocol

from aiohttp import web

from podwire.agents.apiserver.journal.core.document import (
    Kind,
    build_document,
    newest_within,
    version_of,
)
from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.emulator.kube.apimachinery.status import bad_request, method_not_allowed, status_object

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.journal.core.document import Found
    from podwire.agents.apiserver.journal.core.entries import Address
    from podwire.agents.apiserver.journal.core.log import Journal
    from podwire.agents.apiserver.protocol.request import Request


class CurrentObjects(Protocol):
    """What a control plane knows today about the objects in its journal."""

    async def readable(self, user: UserInfo, addresses: Collection[Address]) -> set[Address]:
        """Return the addresses of the objects that a user may get."""

    async def find(self, kind: Kind, addresses: Collection[Address]) -> Found | None:
        """Return those of the objects that exist; None if their kind cannot be read."""


async def serve_journal(
    request: Request, user: UserInfo, journal: Journal, objects: CurrentObjects, now: float
) -> web.Response:
    """Serve a request that is authorized for the journal; raises StatusError."""
    if request.method == "DELETE":
        since = _number(request, "since")
        journal.forget(lambda entry: entry.time >= since)
        return respond(status_object("Success"))
    if request.method != "GET":
        raise method_not_allowed()

    entries = journal.entries()
    version = version_of(entries)
    if request.query.get("unless") == version:
        return web.Response(status=HTTPStatus.NOT_MODIFIED)
    readable = await objects.readable(user, dict.fromkeys(entry.address for entry in entries))
    entries = [entry for entry in entries if entry.address in readable]
    if "limitBytes" in request.query:
        entries = newest_within(entries, _number(request, "limitBytes"))
    by_kind: dict[Kind, dict[Address, None]] = {}
    for entry in entries:
        by_kind.setdefault(Kind.of(entry), {})[entry.address] = None
    found = {kind: await objects.find(kind, addresses) for kind, addresses in by_kind.items()}
    head = {"now": now, "version": version, "dropped": journal.dropped()}
    if journal.unsaved():
        head["unsaved"] = journal.unsaved()
    return respond(build_document(head, entries, found))


def _number(request: Request, parameter: str) -> float:
    text = request.query.get(parameter, "0")
    try:
        return float(text)
    except ValueError:
        raise bad_request(f"{parameter} must be a number, got {text!r}") from None
