"""Serves the connections on which kubelets renew their Leases (``kube/client/heartbeats.py``).

Each line is a PATCH of the Lease by the connection's user.  A patch that changes only the time is
stored directly if it is authorized, and neither admission nor field management applies.  The
renewals that a hub sends for its machine are authorized one by one, and stored in one transaction.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final, NoReturn
from urllib.parse import quote

from multidict import CIMultiDict

from podwire.agents.apiserver.handlers.request_counts import Labels, RequestCounts
from podwire.agents.apiserver.protocol.request import Request
from podwire.emulator.base import fast_json
from podwire.emulator.kube.apimachinery.kinds.coordination.lease import KIND as LEASE
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request
from podwire.emulator.kube.client.heartbeats import DONE, LEASES_OF_NODES, UPGRADED
from podwire.emulator.net.aio.taken_over import taken_over

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from aiohttp import web

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object

    Handle = Callable[[Request, UserInfo | None], Awaitable[web.StreamResponse]]

NAMESPACE: Final = "kube-node-lease"
# A connection is closed after this idle time; the kubelet reconnects.
MAX_SILENCE_S: Final = 300.0
# Leases in one transaction; etcd allows 128 operations by default (--max-txn-ops).
MAX_TOGETHER: Final = 100
MERGE_PATCH: Final = "application/merge-patch+json"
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
        authorize: Callable[[Request, UserInfo], Awaitable[UserInfo]],
        *,
        counts: RequestCounts,
    ) -> None:
        """``handle`` serves a regular request."""
        self._objects, self._user_of, self._handle = objects, user_of, handle
        self._authorize = authorize
        self._counts = counts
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
        headers = CIMultiDict(request.headers)
        del headers["Upgrade"]
        headers["Content-Type"] = MERGE_PATCH
        empty = Request.in_memory("PATCH", request.target.partition("?")[0], None, b"", headers)
        async with taken_over(request.connection, UPGRADED) as (reader, writer):
            self._connections.add(writer)
            # The kubelet then falls back to a regular PATCH, which reports the error.
            with contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError, StatusError):
                try:
                    while await self._renew(request, empty, name, await _line(reader)):
                        if writer.is_closing():  # the server has stopped meanwhile
                            break
                        writer.write(DONE)
                        await writer.drain()
                finally:
                    self._connections.remove(writer)
        raise AssertionError("unreachable: the request ends with its connection")

    async def renew_all(self, renewals: Sequence[tuple[str, str, bytes]]) -> list[bool]:
        """Apply (node, Authorization header, patch) items; return which of them succeeded."""
        done: list[bool] = []
        for begin in range(0, len(renewals), MAX_TOGETHER):
            done += await self._renew_together(renewals[begin : begin + MAX_TOGETHER])
        return done

    async def _renew_together(self, renewals: Sequence[tuple[str, str, bytes]]) -> list[bool]:
        """Store the plain renewals in one transaction; serve the rest as regular requests."""
        clock = asyncio.get_running_loop().time
        began_at = clock()
        requests = [
            Request.in_memory(
                "PATCH",
                LEASES_OF_NODES + quote(name, safe=""),
                body=patch,
                headers={"Authorization": token, "Content-Type": MERGE_PATCH},
            )
            for name, token, patch in renewals
        ]
        # By name, as a transaction writes a key once: the item's place, the new and the old Lease.
        direct: dict[str, tuple[int, Object, Object]] = {}
        stored: set[int] = set()
        with contextlib.suppress(StatusError):
            await self._objects.cache.fresh()
            for place, (name, _, patch) in enumerate(renewals):
                with contextlib.suppress(StatusError, fast_json.JSONDecodeError):
                    await self._authorize(requests[place], self._user_of(requests[place]))
                    if (change := self._change(name, fast_json.loads(patch))) is not None:
                        direct.setdefault(name, (place, *change))
            changes = [(new, old) for _, new, old in direct.values()]
            if changes and await self._objects.writer.replace_all(LEASE, NAMESPACE, changes):
                stored = {place for place, _, _ in direct.values()}
        for _ in stored:
            self._counts.add(_RENEWAL, 200, clock() - began_at)
        others = [place for place in range(len(requests)) if place not in stored]
        responses = await asyncio.gather(*(self._handle(requests[place], None) for place in others))
        stored |= {
            place for place, each in zip(others, responses, strict=True) if each.status == 200
        }
        return [place in stored for place in range(len(requests))]

    async def _renew(self, upgrade: Request, empty: Request, name: str, patch: bytes) -> bool:
        """Apply one line; ``empty`` is the connection's PATCH without a body."""
        user = self._user_of(upgrade)  # the token may have expired
        clock = asyncio.get_running_loop().time
        began_at = clock()
        await self._authorize(empty, user)
        with contextlib.suppress(fast_json.JSONDecodeError):
            if await self._store_directly(name, fast_json.loads(patch)):
                self._counts.add(_RENEWAL, 200, clock() - began_at)
                return True
        usual = Request.in_memory("PATCH", empty.target, None, patch, empty.headers)
        return (await self._handle(usual, user)).status == 200

    async def _store_directly(self, name: str, patch: Any) -> bool:
        """Store a renewal without validation; return False if it needs a regular PATCH."""
        await self._objects.cache.fresh()
        change = self._change(name, patch)
        if change is None:
            return False
        return await self._objects.writer.replace(LEASE, NAMESPACE, *change) is not None

    def _change(self, name: str, patch: Any) -> tuple[Object, Object] | None:
        """The new and the old Lease, if the patch needs no validation."""
        objects = self._objects
        old = objects.peek(LEASE, NAMESPACE, name)
        if old is None or old["metadata"].get("managedFields"):
            return None
        if objects.has_admission(LEASE, NAMESPACE):
            return None
        new = renewed(old, patch)
        return None if new is None or new == old else (new, old)


async def _line(reader: asyncio.StreamReader) -> bytes:
    async with asyncio.timeout(MAX_SILENCE_S):
        return await reader.readuntil()
