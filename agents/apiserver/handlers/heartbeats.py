"""Serves the connections on which kubelets renew their Leases (``kube/client/heartbeats.py``).

Each line is a PATCH of the Lease by the connection's user.  A patch that changes only the time is
stored directly if neither RBAC, admission nor field management applies.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final, NoReturn

import orjson
from multidict import CIMultiDict

from podwire.agents.apiserver.handlers.request_counts import Labels, RequestCounts
from podwire.agents.apiserver.protocol.request import Request
from podwire.emulator.kube.apimachinery.kinds.coordination.lease import KIND as LEASE
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request
from podwire.emulator.kube.client.heartbeats import DONE, LEASES_OF_NODES, UPGRADED
from podwire.emulator.net.aio.taken_over import taken_over

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from aiohttp import web

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object

    Handle = Callable[[Request, UserInfo], Awaitable[web.StreamResponse]]

NAMESPACE: Final = "kube-node-lease"
# A connection is closed after this idle time; the kubelet reconnects.
MAX_SILENCE_S: Final = 300.0
MICRO_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z")
_RENEWAL: Final = Labels("PATCH", LEASE.group, LEASE.version, LEASE.plural, "", "resource")


def renewed(lease: Object, patch: Any) -> Object | None:
    """The patched Lease, if the patch changes its time and nothing else."""
    match patch:
        case {"spec": {"renewTime": str(time), **same}, **more} if not more:
            spec = lease.get("spec") or {}
        case _:
            return None
    if not (MICRO_TIME.fullmatch(time) and same.items() <= spec.items()):
        return None
    try:
        datetime.fromisoformat(time)
    except ValueError:
        return None
    return {**lease, "metadata": {**lease["metadata"]}, "spec": {**spec, "renewTime": time}}


class Heartbeats:
    """Serves heartbeat connections; a line is limited to 64 KiB."""

    def __init__(
        self,
        objects: Objects,
        user_of: Callable[[Request], UserInfo],
        handle: Handle,
        *,
        has_rbac: bool,
        counts: RequestCounts,
    ) -> None:
        """``handle`` serves a regular request, which is always needed with RBAC."""
        self._objects, self._user_of, self._handle = objects, user_of, handle
        self._has_rbac, self._counts = has_rbac, counts
        self._connections: set[asyncio.StreamWriter] = set()

    def close(self) -> None:
        """Close all connections."""
        for writer in self._connections:
            writer.close()

    async def serve(self, request: Request) -> NoReturn:
        """Upgrade, and serve until a patch fails or none comes; StatusError for a wrong request."""
        name = request.path.removeprefix(LEASES_OF_NODES)
        if request.method != "GET" or not name or "/" in name:
            raise bad_request(f"heartbeats require a GET request to {LEASES_OF_NODES}NODE")
        async with taken_over(request.connection, UPGRADED) as (reader, writer):
            self._connections.add(writer)
            # The kubelet then falls back to a regular PATCH, which reports the error.
            with contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError, StatusError):
                try:
                    while await self._renew(request, name, await _line(reader)):
                        writer.write(DONE)
                        await writer.drain()
                finally:
                    self._connections.remove(writer)
        raise AssertionError("unreachable: the request ends with its connection")

    async def _renew(self, request: Request, name: str, patch: bytes) -> bool:
        user = self._user_of(request)  # the token may have expired
        if not self._has_rbac:
            clock = asyncio.get_running_loop().time
            began_at = clock()
            with contextlib.suppress(orjson.JSONDecodeError):
                if await self._store_directly(name, orjson.loads(patch)):
                    self._counts.add(_RENEWAL, 200, clock() - began_at)
                    return True
        headers = CIMultiDict(request.headers)
        del headers["Upgrade"]
        headers["Content-Type"] = "application/merge-patch+json"
        usual = Request.in_memory("PATCH", request.target.partition("?")[0], None, patch, headers)
        return (await self._handle(usual, user)).status == 200

    async def _store_directly(self, name: str, patch: Any) -> bool:
        """Store a renewal without validation; return False if it needs a regular PATCH."""
        objects = self._objects
        await objects.cache.fresh()
        old = objects.peek(LEASE, NAMESPACE, name)
        if old is None or old["metadata"].get("managedFields"):
            return False
        if objects.has_admission(LEASE, NAMESPACE):
            return False
        new = renewed(old, patch)
        if new is None or new == old:
            return False
        return await objects.writer.replace(LEASE, NAMESPACE, new, old) is not None


async def _line(reader: asyncio.StreamReader) -> bytes:
    async with asyncio.timeout(MAX_SILENCE_S):
        return await reader.readuntil()
