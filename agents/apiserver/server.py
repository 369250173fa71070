"""Routes each request to its handler, and turns every failure into a Status."""

from __future__ import annotations

import asyncio
import functools
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NoReturn

from podwire.agents.apiserver.authentication.authenticator import user_object
from podwire.agents.apiserver.config import HUB_PATH, MAP_PATH, TOPOLOGY_PATH
from podwire.agents.apiserver.handlers import health
from podwire.agents.apiserver.handlers.batches import serve_batch
from podwire.agents.apiserver.handlers.heartbeats import Heartbeats
from podwire.agents.apiserver.handlers.request_counts import Labels, RequestCounts, labels_of
from podwire.agents.apiserver.protocol.call import Call
from podwire.agents.apiserver.protocol.disconnects import end_disconnected
from podwire.agents.apiserver.protocol.negotiate import add_warnings, indent, respond
from podwire.agents.apiserver.protocol.request import Request
from podwire.agents.apiserver.rbac.core.defaults import MASTERS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.open_files import is_exhausted
from podwire.emulator.base.stalls import Measured, StepClock
from podwire.emulator.kube.apimachinery.lifecycle import new_uid
from podwire.emulator.kube.apimachinery.request_size import check_url_size
from podwire.emulator.kube.apimachinery.status import (
    StatusError,
    bad_request,
    internal,
    method_not_allowed,
    no_such_path,
    unavailable,
)
from podwire.emulator.kube.changes.protocol import JOURNAL_PATH, RUNS_PATH, groups_of_runs
from podwire.emulator.kube.client.batches import BATCH_PATH
from podwire.emulator.kube.client.denials import DENIALS_PATH
from podwire.emulator.kube.client.heartbeats import PROTOCOL as HEARTBEATS

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Awaitable, Callable

    from aiohttp import web

    from podwire.agents.apiserver.aggregation.services import Aggregation
    from podwire.agents.apiserver.authentication.authenticator import Authenticator
    from podwire.agents.apiserver.config import MapFrames, TopologyEvents, UserInfo
    from podwire.agents.apiserver.handlers.discovery import Discovery
    from podwire.agents.apiserver.handlers.hubs import Hubs
    from podwire.agents.apiserver.handlers.rest import Rest
    from podwire.agents.apiserver.rbac.gate import Gate
    from podwire.agents.apiserver.registry.crds import Definitions
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType
    from podwire.emulator.kube.apimachinery.routes import Route

# A request that blocks the event loop for longer is logged.
MAX_STALL_S: Final = 0.25
_GET_ANYTHING: Final = {"verb": "get", "group": "*", "resource": "*"}
_WELL_FORMED_PATHS: Final = (
    "/api", "/api/v1", "/apis", "/healthz", "/livez", "/metrics", "/openapi/v2", "/openapi/v3",
    "/readyz", "/version",
)  # fmt: skip


class ApiServer:
    """Authenticates, authorizes and routes requests."""

    def __init__(
        self,
        rest: Rest,
        registry: Registry,
        definitions: Definitions,
        discovery: Discovery,
        aggregation: Aggregation,
        authenticator: Authenticator,
        version: Object,
        rng: random.Random,
        log: logging.Logger,
        gate: Gate,
        *,
        openid_document: Callable[[str], tuple[Object, str]],
        has_old_proxy: bool = False,
        topology_events: TopologyEvents | None = None,
        map_frames: MapFrames | None = None,
        serve_journal: Callable[[Request, UserInfo], Awaitable[web.Response]] | None = None,
    ) -> None:
        self._rest = rest
        self._openid_document = openid_document
        self._has_old_proxy = has_old_proxy
        self._gate = gate
        self._topology_events = topology_events
        self._map_frames = map_frames
        self._serve_journal = serve_journal
        self._registry = registry
        self._definitions = definitions
        self._discovery = discovery
        self._aggregation = aggregation
        self._authenticator = authenticator
        self._version = version
        self._rng = rng
        self._log = log
        self._steps = StepClock()
        self._counts = RequestCounts()
        self.heartbeats = Heartbeats(
            rest.objects, authenticator.user, self.handle, gate.admit, counts=self._counts
        )
        self._hubs: Hubs | None = None

    def close(self) -> None:
        """Close the upgraded connections."""
        self.heartbeats.close()
        if self._hubs is not None:
            self._hubs.close()

    async def authorize(self, request: Request) -> UserInfo:
        """Return the user as whom a request acts; raises StatusError 401 or 403."""
        return await self._gate.admit(request, self._authenticator.user(request))

    async def _serve_hub(self, request: Request, user: UserInfo) -> NoReturn:
        from podwire.agents.apiserver.handlers.hubs import Hubs

        if MASTERS not in user.groups:
            raise StatusError(403, "Forbidden", f"{HUB_PATH} is only for the group {MASTERS}")
        if self._hubs is None:
            self._hubs = Hubs(self, self._rest.objects.cache, self._registry, self._log)
        await self._hubs.serve(request)

    async def handle_http(self, http: web.BaseRequest) -> web.StreamResponse:
        """Serve a request of aiohttp's ``web.Server``."""
        try:
            return await self.handle(Request.from_http(http))
        except ConnectionError as error:
            return end_disconnected(http, error)

    async def handle(self, request: Request, user: UserInfo | None = None) -> web.StreamResponse:
        """Serve one request; ``user`` is given if the caller has already authenticated it."""
        try:
            check_url_size(request.target)
            user = user or self._authenticator.user(request)
            if request.path == BATCH_PATH:
                return await serve_batch(request, functools.partial(self.handle, user=user))
            sender, user = user, await self._gate.admit(request, user)
            if "Impersonate-User" in request.headers:  # the write is still the run's
                user = replace(user, groups=(*user.groups, *groups_of_runs(sender.groups)))
            if request.headers.get("Upgrade") == HEARTBEATS:
                await self.heartbeats.serve(request)
            if request.path == HUB_PATH:
                await self._serve_hub(request, user)
            work = Measured(self._route(request, user), self._steps)
            try:
                response = await work
            finally:
                self._log_stall(request, work.longest_s)
        except StatusError as error:
            response = self.failure(error)
        except UsageError as error:
            response = self.failure(bad_request(str(error)))
        except RecursionError:
            text = (
                "exceeded max depth: an object in the request or in its response is nested deeper"
            )
            response = self.failure(bad_request(f"{text} than this server supports"))
        except ConnectionError, asyncio.CancelledError:
            raise
        except Exception as error:
            response = self.failure(self._unexpected(request, error))
        if not response.prepared:
            if request.warnings:
                add_warnings(response, request.warnings)
            await indent(request, response, self._rest.objects.workers)
            response.headers.setdefault("Audit-Id", new_uid(self._rng))
        return response

    def _unexpected(self, request: Request, error: Exception) -> StatusError:
        """Log an unexpected exception, and return the error for the client."""
        text = f"{type(error).__name__}: {error}"
        if is_exhausted(error):
            self._log.error("%s %s failed: %s", request.method, request.target, text)
            return unavailable(text)
        self._log.exception("%s %s failed", request.method, request.target)
        return internal(text)

    def _log_stall(self, request: Request, longest_s: float) -> None:
        if longest_s > MAX_STALL_S:
            self._log.info(
                "%s %s blocked the event loop for %.2f s", request.method, request.path, longest_s
            )

    @staticmethod
    def failure(error: StatusError) -> web.Response:
        """Return the response that reports an error."""
        headers = {}
        retry = (error.details or {}).get("retryAfterSeconds")
        if retry:
            headers["Retry-After"] = str(retry)
        return respond(error.to_status(), status=error.code, headers=headers)

    async def _route(self, request: Request, user: UserInfo) -> web.StreamResponse:
        parts = [part for part in request.path.split("/") if part]
        if (remote := self._aggregation.owner_of(parts)) is not None:
            return await self._aggregation.serve(request.connection, user, remote)
        match parts:
            case []:
                self._only_get(request)
                return respond({"paths": list(_WELL_FORMED_PATHS)})
            case ["version"]:
                return respond(self._version)
            case [name, *_] if name in health.NAMES:
                labels = Labels("GET", "", "", "", f"/{name}", "")
                checking = health.serve(request, parts, self._rest.objects.store)
                return await self._counts.measure(labels, checking)
            case [".well-known", "openid-configuration"] | ["openid", "v1", "jwks"]:
                self._only_get(request)
                document, media = self._openid_document(parts[-1])
                return respond(document, media=media)
            case ["metrics"]:
                from podwire.agents.apiserver.handlers import prometheus

                cache = self._rest.objects.cache
                return prometheus.serve(self._counts, self._registry, cache, self._version)
            case ["api"] | ["apis"]:
                self._only_get(request)
                return self._discovery.root(request, "/" + parts[0])
            case ["api", version]:
                self._only_get(request)
                return self._discovery.resources(request, "", version)
            case ["apis", group]:
                self._only_get(request)
                return self._discovery.group(request, group)
            case ["apis", group, version]:
                self._only_get(request)
                return self._discovery.resources(request, group, version)
            case ["openapi", version, *rest]:
                return await self._openapi(request, version, "/".join(rest))
            case ["ui", *rest]:
                from podwire.agents.apiserver.dashboard import files

                self._only_get(request)
                return files.serve(request, rest)
            case _ if request.path == TOPOLOGY_PATH and self._topology_events is not None:
                from podwire.agents.apiserver.dashboard import topology

                self._only_get(request)
                return await topology.serve(request, self._topology_events)
            case _ if request.path == MAP_PATH and self._map_frames is not None:
                from podwire.agents.apiserver.dashboard import live_map

                self._only_get(request)
                reads_all = self._gate.may(user, _GET_ANYTHING)[0]
                return await live_map.serve(request, self._map_frames, reads_all=reads_all)
            case _ if request.path == JOURNAL_PATH and self._serve_journal is not None:
                return await self._serve_journal(request, user)
            case _ if request.path == DENIALS_PATH:
                self._only_get(request)
                return respond(self._gate.denials.document())
            case _ if request.path == RUNS_PATH:
                from podwire.agents.apiserver.handlers.runs import serve_runs

                return await serve_runs(request, user, self._rest.objects.runs)
            case _ if request.route is not None:
                return await self._resource(request, user, request.route)
        raise no_such_path()

    async def _openapi(self, request: Request, version: str, path: str) -> web.StreamResponse:
        from podwire.agents.apiserver.openapi import documents as openapi

        run, custom = self._rest.objects.workers.run, self._definitions
        if version == "v2" and not path:
            theirs = await self._aggregation.schemas()
            return await run(lambda: openapi.v2(request, custom, theirs))
        if version == "v3":
            theirs = await self._aggregation.schemas()
            return await run(lambda: openapi.v3(request, self._registry, custom, theirs, path))
        raise no_such_path()

    @staticmethod
    def _only_get(request: Request) -> None:
        if request.method not in ("GET", "HEAD"):
            raise method_not_allowed()

    async def _resource(self, request: Request, user: UserInfo, route: Route) -> web.StreamResponse:
        if route.verb == "proxy" and not self._has_old_proxy:  # ``/api/v1/proxy/``, until 2018
            raise no_such_path()
        resource = self._registry.get(route.group, route.version, route.resource)
        resource = self._gate.resource(resource, user, route.name, route.subresource)
        if resource.strategy.note_user is not None:
            resource = _recording_user(resource, resource.strategy.note_user, user_object(user))
        call = Call(request, user, resource, route.namespace, route.name, route.subresource)
        if resource.deprecation and request.wants_warnings:
            request.warnings.append(resource.deprecation)
        return await self._counts.measure(labels_of(call, route), self._rest.serve(call, route))


def _recording_user(
    resource: ResourceType, note: Callable[[Object, Object], None], user: Object
) -> ResourceType:
    """Return a variant of the resource that records the requesting user in new objects."""
    prepare = resource.strategy.prepare_for_create

    def prepare_for_create(obj: Object) -> None:
        prepare(obj)
        note(obj, user)

    return resource._replace(
        strategy=resource.strategy._replace(prepare_for_create=prepare_for_create)
    )
