"""Serves a request for a resource: decodes the options of its verb, and calls its handler."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.apiserver.handlers import computed, deletions, subresources
from podwire.agents.apiserver.handlers.metrics import Metrics
from podwire.agents.apiserver.handlers.reads import Reads
from podwire.agents.apiserver.handlers.writes import Write
from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.negotiate import accepted, respond
from podwire.agents.apiserver.protocol.patching import APPLY, PATCH_TYPES, STRATEGIC
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.kinds.core.binding import KIND as BINDING
from podwire.emulator.kube.apimachinery.kinds.core.componentstatus import KIND as COMPONENTSTATUS
from podwire.emulator.kube.apimachinery.objects import sub
from podwire.emulator.kube.apimachinery.options import (
    CreateOptions,
    GetOptions,
    ListOptions,
    PatchOptions,
    UpdateOptions,
)
from podwire.emulator.kube.client.rest import EVENT_BATCH

if TYPE_CHECKING:
    from collections.abc import Callable

    from aiohttp import web

    from podwire.agents.apiserver.authentication.tokens import ServiceAccountTokens
    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.handlers.writes import NotEmulated
    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.agents.apiserver.rbac.gate import Gate
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.options import WriteOptions
    from podwire.emulator.kube.apimachinery.routes import Route

CONNECTIONS: Final = frozenset(("log", "exec", "attach", "portforward", "proxy"))
_BODY_TYPES: Final = (*bodies.ACCEPTED, EVENT_BATCH)
_READS: Final = ("get", "list", "watch")
_OF_COLLECTIONS: Final = ("list", "watch", "create", "deletecollection")
_OF_OBJECTS: Final = ("get", "watch", "update", "patch", "delete")


class _Deadline(NamedTuple):
    # How long the client waits.  It is only validated: a write that has begun is completed.
    timeout: str = ""


class Rest:
    """The handlers of all resources that this server serves itself."""

    def __init__(
        self,
        objects: Objects,
        gate: Gate,
        nodes: NodeProxy,
        tokens: ServiceAccountTokens,
        not_emulated: NotEmulated,
    ) -> None:
        self.objects = objects
        self._gate, self._nodes, self._tokens = gate, nodes, tokens
        self._not_emulated = not_emulated
        self._reads = Reads(objects)
        self._metrics = Metrics(objects, nodes)

    async def serve(self, call: Call, route: Route) -> web.StreamResponse:
        """Serve an authorized request; raises StatusError."""
        _check_route(call, route)
        if call.subresource == "log":
            accepted(call.accept)
        if call.subresource in CONNECTIONS:
            from podwire.agents.apiserver.proxy import httpproxy, pods

            connect = httpproxy.serve if call.subresource == "proxy" else pods.serve
            return await connect(self._nodes, call, self._admit_connection)
        request, resource = call.request, call.resource
        timeout = request.decode(_Deadline).timeout
        if timeout and route.verb != "watch" and parse_duration_s(timeout) is None:
            text = f"time: invalid duration {quote(timeout)}"
            raise errors.bad_request(f"invalid timeout specified in the request URL - {text}")
        match route.verb:
            case "get" | "list" if resource is COMPONENTSTATUS:
                return await computed.component_statuses(self.objects, call)
            case "get" | "list" if resource.strategy.is_measured:
                return await self._metrics.serve(call, _listing(call))
            case "get":
                getting = request.decode(GetOptions).validated()
                return await self._reads.get(call.keeping_name(), getting)
            case "list":
                return await self._reads.collection(call, _listing(call))
            case "watch":
                return await self._reads.watch(call, _listing(call))
            case "create" | "update" if bodies.media_type(request) not in _BODY_TYPES:
                raise errors.unsupported_media_type(bodies.ACCEPTED)
            case "create":
                return await self._create(call, request.decode(CreateOptions).validated())
            case "update":
                return await self._write(call, request.decode(UpdateOptions).validated()).update()
            case "patch":
                media = _patch_type(call)
                patching = request.decode(PatchOptions).validated_for(is_apply=media == APPLY)
                return await self._write(call, patching).patch(media, patching)
            case "delete":
                options = await bodies.delete_options(request)
                return await deletions.delete(self.objects, call.keeping_name(), options)
        # Only deletecollection remains.
        listing = _listing(call)
        if listing.revision and not listing.limit:
            # Upstream lists in pages here, so it deletes only the objects of that version.
            listing = listing._replace(limit=sys.maxsize)
        options = await bodies.delete_options(request)
        page = await self._reads.page(call, listing)
        return await deletions.delete_all(self.objects, call, options, page)

    def _write(self, call: Call, options: WriteOptions) -> Write:
        named = call.keeping_name() if call.name else call
        return Write(self.objects, self._gate, self._not_emulated, named, options)

    async def _create(self, call: Call, options: CreateOptions) -> web.StreamResponse:
        if call.subresource or call.resource is BINDING:
            return await subresources.post(self.objects, self._tokens, call, options)
        if (review := call.resource.strategy.review) is not None:
            return await self._review(call, options, review)
        return await self._write(call, options).create()

    async def _review(
        self, call: Call, options: CreateOptions, review: Callable[[Object, UserInfo], Object]
    ) -> web.StreamResponse:
        media = call.form(self.objects.now).content_type
        obj = await bodies.read(call, options, self.objects.workers)
        metadata = sub(obj, "metadata")
        metadata["creationTimestamp"] = None
        if call.namespace:
            metadata["namespace"] = metadata.get("namespace") or call.namespace
            if metadata["namespace"] != call.namespace:
                raise errors.other_namespace()
        call.resource.strategy.set_defaults(obj)
        obj["status"] = review(obj, call.user)
        return respond(obj, status=201, media=media)

    async def _admit_connection(self, call: Call, members: Object) -> Object:
        """Admit the options of a connection to a pod, Service or node; return them as mutated."""
        if (admission := self.objects.admission) is None or call.part is None:
            return members
        options = {"kind": call.part.kind, "apiVersion": "v1", **members}
        return await admission.admit_subresource(call, call.request_info(None), "CONNECT", options)


def _listing(call: Call) -> ListOptions:
    options = call.request.decode(ListOptions)
    call.selection(options)  # its errors come first
    return options.validated()


def _patch_type(call: Call) -> str:
    """Return the media type of a patch; raises StatusError 415."""
    media, resource = bodies.media_type(call.request), call.resource
    has_strategy = bool(resource.schema) or resource.strategy.accepts_strategic_patches
    served = [each for each in PATCH_TYPES if has_strategy or each != STRATEGIC]
    if media not in served:
        raise errors.unsupported_media_type(served)
    return media


def _check_route(call: Call, route: Route) -> None:
    """Raise StatusError 404 if a resource has no such path, and 405 if that has no such verb."""
    resource, part, verb = call.resource, call.part, route.verb
    is_misplaced = bool(call.namespace) != resource.namespaced
    if (is_misplaced and (call.namespace or call.name)) or (call.subresource and part is None):
        raise errors.no_such_path()
    if call.subresource == "proxy":
        return
    if route.rest or (part is not None and verb == "watch"):
        raise errors.no_such_path()
    if resource.read_only and verb not in _READS:
        text = f"{resource.group_resource} are read-only: {resource.read_only}"
        raise errors.StatusError(405, "MethodNotAllowed", text)
    if part is not None:
        is_allowed = verb in part.verbs
    else:
        is_allowed = verb in resource.verbs and verb in (
            _OF_OBJECTS if call.name else _READS if is_misplaced else _OF_COLLECTIONS
        )
    if not is_allowed or (verb == "watch" and call.request.method not in ("GET", "HEAD")):
        raise errors.method_not_allowed()
