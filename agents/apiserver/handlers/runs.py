"""Serves the records of attached tests at ``RUNS_PATH``, for both kinds of control plane.

GET returns all records.  DELETE removes the one with the parameters ``run`` and ``uid``.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.agents.apiserver.rbac.core.defaults import MASTERS
from podwire.emulator.kube.apimachinery.status import StatusError, method_not_allowed, status_object

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.registry.runs import Runs


class _Record(NamedTuple):
    run: str = ""
    uid: str = ""


async def serve_runs(request: Request, user: UserInfo, runs: Runs) -> web.Response:
    """Serve a request; raises StatusError."""
    if MASTERS not in user.groups:  # a record can have values of any object
        raise StatusError(403, "Forbidden", f"{request.path} is only for the group {MASTERS}")
    if request.method == "GET":
        return respond({"records": [asdict(each) for each in await runs.records()]})
    if request.method != "DELETE":
        raise method_not_allowed()
    await runs.forget(*request.decode(_Record))
    return respond(status_object("Success"))
