"""The admission webhook: the built-in API server's additional validation and warnings."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.admission.groups import require_valid
from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.agents.apiserver.registry import metallb_hooks
from podwire.agents.apiserver.upstream.extensions.core import webhooks
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.fielderrors import dotted
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of, parse_json
from podwire.emulator.kube.apimachinery.resources import ResourceType
from podwire.emulator.kube.apimachinery.status import (
    StatusError,
    bad_request,
    too_large,
    unavailable,
)
from podwire.emulator.kube.changes.protocol import run_of
from podwire.emulator.kube.client.listing import list_everything
from podwire.emulator.kube.client.resource import DAEMONSETS, PODS, Resource
from podwire.emulator.kube.fields.gaps import find_gaps
from podwire.emulator.kube.metallb import kinds as metallb

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from aiohttp import web

    from podwire.agents.apiserver.assembly import Assembly
    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.agents.apiserver.upstream.extensions.copies import Copies
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient

    # Takes an AdmissionReview's request, and returns warnings or raises StatusError.
    Check = Callable[[Object], Awaitable[Sequence[str]]]

# A review has the old and the new object, each of up to 3 MiB.
MAX_REVIEW_BYTES: Final = 7 * 1024 * 1024
_NAME_TAKEN: Final = (
    "with the real control plane, the objects that come with the pod network do not give way to "
    "yours; use kubectl apply, or create the cluster with --no-install-network"
)


class Webhook:
    """Responds to AdmissionReviews; ``checks`` has the check of each path."""

    def __init__(
        self, config: ApiServerConfig, parts: Assembly, copies: Copies, client: RestClient
    ) -> None:
        self._config = config
        self._parts = parts
        self._copies = copies
        self._client = client
        self.checks: dict[str, Check] = {
            webhooks.METALLB_PATH: self._validate_metallb,
            webhooks.GROUPS_PATH: self._validate_group,
            webhooks.STORAGE_PATH: self._reject_misdirected,
            webhooks.WARNINGS_PATH: self._warn,
            webhooks.RUNS_PATH: self._check_run,
        }

    async def serve(self, http: web.BaseRequest) -> web.StreamResponse:
        """Serve a review at one of the paths; raises StatusError if the body is no review."""
        request = await _read_review(http)
        response: Object = {"uid": request["uid"], "allowed": True}
        try:
            response["warnings"] = list(await self.checks[http.path](request))
        except StatusError as error:
            response |= {"allowed": False, "status": error.to_status()}
        return respond(
            {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}
        )

    async def _warn(self, request: Object) -> Sequence[str]:
        group, kind, obj = request["kind"]["group"], request["kind"]["kind"], request["object"]
        gaps = [gap.text for gap in find_gaps(group, kind, obj) if not gap.entry.by_control_plane]
        return (*self._config.not_emulated(kind, obj), *gaps, *await self._name_taken(request))

    async def _check_run(self, request: Object) -> Sequence[str]:
        """Keep an attached test from causing the deletion of somebody else's object."""
        run, plural = run_of(request["userInfo"]["groups"]), request["resource"]["resource"]
        runs, old = self._parts.objects.runs, request.get("oldObject")
        doomed = [old]
        if request.get("subResource") == "eviction":
            pods = await self._copies.read(PODS, request["namespace"], request["name"])
            doomed = [{**pod, "apiVersion": "v1", "kind": PODS.kind} for pod in pods]
        elif request["operation"] != "DELETE":
            await runs.check_write(run, old, request["object"], self._in_namespace)
            return ()
        orphans = dig(request, "options", "propagationPolicy") == "Orphan"
        for obj in filter(None, doomed):
            await runs.check_deletion(run, plural, obj, self._in_namespace, orphans=orphans)
        return ()

    async def _in_namespace(self, namespace: str) -> list[Object]:
        try:
            return [obj for _, obj in await list_everything(self._client, namespace)]
        except PodwireError as error:
            raise unavailable(f"cannot tell what the request would remove: {error}") from None

    async def _name_taken(self, request: Object) -> Sequence[str]:
        """Explain why the creation of the pod network's DaemonSet is about to fail."""
        if request["kind"]["kind"] != DAEMONSETS.kind or request["operation"] != "CREATE":
            return ()
        place = namespace_of(request["object"]), name_of(request["object"])
        supplied = (each for each in self._config.supplied if each["kind"] == DAEMONSETS.kind)
        if place not in ((namespace_of(each), name_of(each)) for each in supplied):
            return ()
        # An error would reject the write.
        with contextlib.suppress(StatusError):
            if await self._copies.read(DAEMONSETS, *place):
                return (_NAME_TAKEN,)
        return ()

    async def _reject_misdirected(self, request: Object) -> Sequence[str]:
        """Reject an object that the real API server would store where no program reads it."""
        name = f"{request['resource']['version']}.{request['resource']['group']}"
        raise unavailable(f"the APIService {name} is being restored; try again")

    async def _validate_metallb(self, request: Object) -> Sequence[str]:
        registry, fetch = self._parts.registry, self._copies.fetch
        kinds = (registry.get(each.group, each.version, each.plural) for each in metallb.RESOURCES)
        namespace = request["namespace"]
        with self._copies.kept():
            await asyncio.gather(
                *map(fetch, kinds),
                fetch(registry.get("", "v1", "nodes")),
                fetch(registry.get("", "v1", "services"), namespace, metallb_hooks.WEBHOOK_SERVICE),
                fetch(registry.get("apps", "v1", "deployments")),
            )
            problem = metallb_hooks.problem_of(
                self._parts.objects, request["object"], request.get("oldObject")
            )
        if problem:
            raise StatusError(403, "Forbidden", problem)
        return ()

    async def _validate_group(self, request: Object) -> Sequence[str]:
        new, kind, named = request["object"], request["kind"]["kind"], request["resource"]
        is_namespaced = bool(request.get("namespace"))
        resource = Resource(
            named["group"], named["version"], named["resource"], kind, is_namespaced
        )
        others = await self._copies.read(resource)
        verdict = self._config.admissions[resource.group](new, request.get("oldObject"), others)
        # These fields are in the installed definition, so the real API server has not pruned them.
        unknown = bodies.check_fields(
            new,
            ResourceType(resource.group, resource.version, kind, resource.plural),
            dig(request, "options", "fieldValidation") or "Warn",
            lambda _: tuple(map(dotted, verdict.unknown)),
        )
        require_valid(verdict, kind, resource.group, name_of(new))
        return (*unknown, *verdict.warnings)


async def _read_review(http: web.BaseRequest) -> Object:
    """Return the request of an AdmissionReview."""
    data = bytearray()
    async for chunk in http.content.iter_any():
        data += chunk
        if len(data) > MAX_REVIEW_BYTES:
            raise too_large(MAX_REVIEW_BYTES)
    try:
        request: Object = dig(parse_json(bytes(data)), "request")
    except ValueError as error:
        raise bad_request(f"the body is not JSON: {error}") from None
    if not dig(request, "uid") or not (request.get("object") or request.get("oldObject")):
        raise bad_request("the body is not an AdmissionReview of an object")
    return request
