"""Tracks APIServices: their groups, availability and discovery documents."""

from __future__ import annotations

import asyncio
import json
import zlib
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.aggregation.core import availability, groups, schemas
from podwire.agents.apiserver.aggregation.core.documents import resources_in
from podwire.agents.apiserver.aggregation.extension import (
    FAILURES,
    BadStatusError,
    Extensions,
    UnreachedError,
    cause_of,
    unavailable_response,
)
from podwire.agents.apiserver.aggregation.registration import needs_registration, register
from podwire.agents.apiserver.config import GZIP
from podwire.emulator.base.backoff import Backoff, BackoffPolicy
from podwire.emulator.kube.apimachinery.kinds.apiregistration.apiservice import (
    HTTPS_PORT,
    condition,
    local,
)
from podwire.emulator.kube.apimachinery.kinds.apiregistration.apiservice import KIND as APISERVICE
from podwire.emulator.kube.apimachinery.kinds.core.endpoints import KIND as ENDPOINTS
from podwire.emulator.kube.apimachinery.kinds.core.service import KIND as SERVICE
from podwire.emulator.kube.apimachinery.objects import dig, dump_json
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.apimachinery.times import rfc3339
from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    import logging
    from collections.abc import Iterable

    from aiohttp import web

    from podwire.agents.apiserver.config import FrontProxy, UserInfo
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType

# How often a server that answers is asked again (the resync of upstream's controller).
RECHECK_S: Final = 30.0
RETRY: Final = BackoffPolicy(0.25, RECHECK_S)
WORKERS: Final = 4
# The queue's key for the APIServices of groups that are served here.
_LOCAL: Final = ""


class Remote:
    """A group and version of another server."""

    def __init__(self, obj: Object) -> None:
        self.spec: Object = obj["spec"]
        self.port = int(self.spec["service"].get("port") or HTTPS_PORT)
        self.served = groups.served_elsewhere(obj)
        self.is_available = condition(obj).get("status") == "True"
        # Its last report of its resources, and its OpenAPI document if a client has requested that.
        self.resources: list[Object] = []
        self.openapi: bytes | None = None
        self.backoff = Backoff(RETRY)
        # The revisions of its Service and endpoints when they were looked at last.
        self.seen: tuple[int, int] | None = None

    @property
    def is_known(self) -> bool:
        """Whether it has said what it serves, and still does."""
        return self.is_available and bool(self.resources)

    @property
    def path(self) -> str:
        """Where its resources are."""
        return f"/apis/{self.served.group}/{self.served.version}"


class Aggregation:
    """All APIServices.  ``generation`` changes with what discovery shows of them."""

    def __init__(
        self,
        objects: Objects,
        registry: Registry,
        nodes: NodeProxy,
        front_proxy: FrontProxy | None,
        log: logging.Logger,
        on_request: Iterable[ResourceType] = (),
    ) -> None:
        """``on_request`` are kinds that this server serves only while they have an APIService."""
        self._on_request = tuple(on_request)
        self._objects = objects
        self._registry = registry
        self._extensions = Extensions(nodes, front_proxy)
        self._log = log
        self._controller = Controller("apiservices", self._check, workers=WORKERS, log=log)
        self._remotes: dict[str, Remote] = {}
        self.generation = 0
        on_change = objects.cache.on_change
        on_change[APISERVICE.directory] = self.sync
        on_change[SERVICE.directory] = on_change[ENDPOINTS.directory] = self._recheck

    async def run(self) -> None:
        """Check them until cancelled."""
        await self._controller.run()

    async def register(self) -> None:
        """Create what is missing of the APIServices of this server's own groups."""
        await register(self._objects, self._registry)

    async def close(self) -> None:
        """Close all connections to extension servers."""
        await self._extensions.close()

    def all(self) -> list[Remote]:
        """The groups of other servers."""
        return [*self._remotes.values()]

    def find(self, group: str, version: str) -> Remote | None:
        """Return the extension server of a group and version, or None if it has none."""
        return self._remotes.get(f"{version}.{group}") if self._remotes else None

    def owner_of(self, path: list[str]) -> Remote | None:
        """Who else answers requests to a path, which is split at its slashes."""
        if self._remotes and len(path) > 2 and path[0] == "apis":
            return self.find(path[1], path[2])
        return None

    async def serve(
        self, request: web.BaseRequest, user: UserInfo, remote: Remote
    ) -> web.StreamResponse:
        """Pass a request on to the server of its group."""
        if not remote.is_available:
            return unavailable_response("service unavailable")
        try:
            return await self._extensions.serve(request, user, remote.spec)
        except UnreachedError as error:
            self._controller.queue.add(remote.served.name)
            return unavailable_response(str(error))

    async def schemas(self) -> dict[str, bytes]:
        """The compressed OpenAPI v3 documents of those who have one, by ``apis/GROUP/VERSION``."""
        able = [remote for remote in self._remotes.values() if remote.is_available]
        found = await asyncio.gather(*(self._schema(remote) for remote in able))
        return {r.path[1:]: data for r, data in zip(able, found, strict=True) if data}

    async def _schema(self, remote: Remote) -> bytes:
        """That of one group, b"" if it has none; kept until the next check."""
        if remote.openapi is not None:
            return remote.openapi
        found = b""
        # Servers before Kubernetes 1.23 have one document for all their groups.
        for path in (f"/openapi/v3{remote.path}", "/openapi/v2"):
            try:
                text = await self._extensions.document(remote.spec, path)
                document = schemas.only(schemas.read(text), remote.path)
            except (BadStatusError, *FAILURES) as error:
                self._log.debug("%s: no %s: %s", remote.served.name, path, error)
                continue
            found = zlib.compress(dump_json(document), 6, wbits=GZIP)
            break
        remote.openapi = found
        return found

    def sync(self) -> None:
        """Take over the stored APIServices; called when they, or the kinds served here, change."""
        self._serve_requested()
        here = {f"{v}.{group}" for group, all_of in self._registry.groups().items() for v in all_of}
        entries = self._objects.bucket(APISERVICE).entries
        before = {name: (each, each.is_available) for name, each in self._remotes.items()}
        known, self._remotes = self._remotes, {}
        for name, entry in entries.items():
            if not dig(entry.obj, "spec", "service") or name in here:
                if condition(entry.obj).get("reason") != "Local":
                    self._controller.queue.add(name)
                continue
            remote = known.get(name)
            if remote is None or remote.spec != entry.obj["spec"]:
                remote = Remote(entry.obj)
                self._controller.queue.add(name)
            remote.is_available = condition(entry.obj).get("status") == "True"
            self._remotes[name] = remote
        if before != {name: (each, each.is_available) for name, each in self._remotes.items()}:
            self.generation += 1
        if needs_registration(here, entries):
            self._controller.queue.add(_LOCAL)

    def _serve_requested(self) -> None:
        entries = self._objects.bucket(APISERVICE).entries
        for kind in self._on_request:
            is_wanted = f"{kind.version}.{kind.group}" in entries
            is_served = self._registry.find(kind.group, kind.version, kind.plural) is not None
            if is_wanted and not is_served:
                self._registry.add(kind)
            elif is_served and not is_wanted:
                self._registry.remove(kind)

    def _recheck(self) -> None:
        """Something has changed among Services or their endpoints."""
        for name, remote in self._remotes.items():
            if remote.seen != self._revisions(remote):
                self._controller.queue.add(name)

    def _revisions(self, remote: Remote) -> tuple[int, int]:
        service = remote.spec["service"]
        key = f"{service['namespace']}/{service['name']}"
        found = (self._objects.bucket(kind).entries.get(key) for kind in (SERVICE, ENDPOINTS))
        first, second = (0 if entry is None else entry.revision for entry in found)
        return first, second

    async def _check(self, name: str) -> float | None:
        if name == _LOCAL:
            await self.register()
            return None
        remote, again_s = self._remotes.get(name), None
        now = rfc3339(self._objects.now())
        if remote is None:
            found = local(now)
        else:
            remote.seen = self._revisions(remote)
            service = remote.spec["service"]
            place = (service["namespace"], service["name"])
            behind = self._objects.peek(SERVICE, *place)
            endpoints = self._objects.peek(ENDPOINTS, *place)
            objection = availability.objection(service, remote.port, behind, endpoints)
            if objection is None:
                found, again_s = await self._probe(remote, behind or {})
            else:
                found = objection
        try:
            await self._objects.modify(
                APISERVICE,
                "",
                name,
                lambda old: availability.with_condition(old, found, now),
                subresource="status",
                pure=True,
            )
        except StatusError as error:
            if error.code != 404:
                raise
            return None
        return again_s

    async def _probe(self, remote: Remote, service: Object) -> tuple[Object, float]:
        """Query the server's resources; return the condition, and when to query again."""
        host = dig(service, "spec", "clusterIP") or dig(service, "spec", "externalName")
        url = f"https://{join_host_port(str(host), remote.port)}{remote.path}"
        try:
            document = json.loads(await self._extensions.document(remote.spec, remote.path))
            resources = resources_in(document)
        except BadStatusError as error:
            why = f"bad status from {url}: {error.status}"
        except FAILURES as error:
            why = f'Get "{url}": {cause_of(error)}'
        else:
            if resources != remote.resources:
                remote.resources = resources
                self.generation += 1
            remote.backoff.reset()
            remote.openapi = None
            return availability.passed(), RECHECK_S
        return availability.failed_discovery(url, why), remote.backoff.next_delay_s()
