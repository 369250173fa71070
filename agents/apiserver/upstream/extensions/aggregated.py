"""Serves the aggregated APIs: metrics, the journal, and the groups below a storage root.

The real API server has authenticated and authorized each request.  It runs no admission for
aggregated APIs, so the built-in handlers apply the cluster's webhooks, policies and quotas.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.admission.control import BINDINGS, MUTATING, VALIDATING
from podwire.agents.apiserver.admission.core.request import GROUP as ADMISSION_GROUP
from podwire.agents.apiserver.aggregation.core import identity
from podwire.agents.apiserver.handlers.journal import serve_journal
from podwire.agents.apiserver.handlers.runs import serve_runs
from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.agents.apiserver.protocol.patching import APPLY
from podwire.agents.apiserver.protocol.request import Request
from podwire.agents.apiserver.rbac.core.attributes import Attributes, forbidden_error
from podwire.agents.apiserver.upstream.extensions.core import webhooks
from podwire.agents.apiserver.upstream.extensions.core.api_services import JOURNAL_RESOURCE, METRICS
from podwire.agents.apiserver.upstream.extensions.journal_objects import RealObjects, access_review
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.apimachinery.routes import Route
from podwire.emulator.kube.apimachinery.status import no_such_path, unauthorized, unavailable
from podwire.emulator.kube.changes.protocol import JOURNAL_GROUP, JOURNAL_PATH, RUNS_PATH
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import SUBJECTACCESSREVIEWS

if TYPE_CHECKING:
    from collections.abc import Collection

    from aiohttp import web

    from podwire.agents.apiserver.assembly import Assembly
    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.upstream.extensions.copies import Copies
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType
    from podwire.emulator.kube.client.rest import RestClient

_OWN_GROUPS: Final = (METRICS.group, JOURNAL_GROUP)
_POLICIES: Final = "validatingadmissionpolicies"
# The schemas are those of the CustomResourceDefinitions, which the real API server publishes.  It
# logs an error each minute unless an aggregated API has these documents.
_OPENAPI: Final = {
    "/openapi/v2": {"swagger": "2.0", "info": {"title": "Podwire", "version": "v1"}, "paths": {}},
    "/openapi/v3": {"paths": {}},
}


def target_of(request: Request) -> Route | None:
    """Return the route of a path below ``/apis/GROUP/VERSION``; that of discovery has no resource.

    A path with an empty segment has none: the built-in router would skip that segment, and so serve
    something other than what the real API server has authorized.
    """
    parts = request.path.strip("/").split("/")
    if len(parts) < 3 or parts[0] != "apis" or "" in parts:
        return None
    return request.route or Route("get", parts[1], parts[2], "")


class AggregatedApis:
    """Passes requests for its groups to the built-in API server's handlers."""

    def __init__(
        self,
        client: RestClient,
        parts: Assembly,
        copies: Copies,
        stored_groups: Collection[str],
        journal_objects: RealObjects,
    ) -> None:
        self._client = client
        self._parts = parts
        self._copies = copies
        self._stored_groups = stored_groups
        self._journal_objects = journal_objects

    async def serve(self, http: web.BaseRequest) -> web.StreamResponse:
        """Serve a request that the real API server forwards; raises StatusError."""
        if http.path in _OPENAPI:
            return respond(_OPENAPI[http.path])
        request = Request.from_http(http)
        target = target_of(request)
        if target is None or target.group not in (*_OWN_GROUPS, *self._stored_groups):
            raise no_such_path()
        # The built-in server's own protocols are upgrades, at any path.
        if "Upgrade" in http.headers:
            raise no_such_path()
        user = identity.user_of(http.headers.items())
        if user is None:
            raise unauthorized()

        if target.group == JOURNAL_GROUP:
            return await self._serve_journal(request, user, target)
        is_read = http.method in ("GET", "HEAD")
        if not target.resource or (is_read and target.group != METRICS.group):
            return await self._parts.handler.handle(request, user)
        if http.method == "PATCH" and bodies.media_type(request) == APPLY:
            await self._authorize_creation(target, user)
        with self._copies.kept():
            if target.group == METRICS.group:
                await self._fetch_measured(target)
            else:
                await asyncio.gather(self._fetch_namespace(target), self._fetch_admission(target))
            return await self._parts.handler.handle(request, user)

    async def _serve_journal(
        self, request: Request, user: UserInfo, target: Route
    ) -> web.StreamResponse:
        """Serve the journal of changes, and the discovery of its group."""
        if not target.resource:
            version = f"{target.group}/{target.version}"
            document = {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version}
            return respond({**document, "resources": [JOURNAL_RESOURCE]})
        if request.path == RUNS_PATH:
            return await serve_runs(request, user, self._parts.objects.runs)
        if request.path != JOURNAL_PATH:
            raise no_such_path()
        journal, now = self._parts.recorder.journal, self._parts.objects.now()
        return await serve_journal(request, user, journal, self._journal_objects, now)

    async def _authorize_creation(self, target: Route, user: UserInfo) -> None:
        """Raise StatusError 403 if a server-side apply would create what its user may not.

        The real API server has authorized only the verb patch.
        """
        resource = self._parts.registry.get(target.group, target.version, target.resource)
        await self._parts.cache.fresh()
        if self._parts.objects.peek(resource, target.namespace, target.name) is not None:
            return
        attributes = Attributes(
            "create", target.group, target.resource, namespace=target.namespace, name=target.name
        )
        fields = ("verb", "group", "resource", "namespace", "name")
        wanted = access_review(user, {field: getattr(attributes, field) for field in fields})
        try:
            review = await self._client.create(SUBJECTACCESSREVIEWS, wanted)
        except (ApiError, ApiUnreachableError) as error:
            raise unavailable(f"cannot authorize the request: {error}") from None
        if not dig(review, "status", "allowed"):
            raise forbidden_error(user, attributes)

    def _core(self, plural: str) -> ResourceType:
        return self._parts.registry.get("", "v1", plural)

    async def _fetch_measured(self, target: Route) -> None:
        await self._copies.fetch(self._core("nodes"))
        if target.resource == "pods":
            await self._copies.fetch(self._core("pods"), target.namespace, target.name)

    async def _fetch_namespace(self, target: Route) -> None:
        if target.namespace:
            await asyncio.gather(
                self._copies.fetch(self._core("namespaces"), name=target.namespace),
                self._copies.fetch(self._core("resourcequotas"), target.namespace),
            )

    async def _fetch_admission(self, target: Route) -> None:
        """Copy the webhooks and policies, and the objects that they need for the target's group."""
        mutating, validating, policies, _ = await asyncio.gather(
            *map(self._fetch_configurations, (MUTATING, VALIDATING, _POLICIES, BINDINGS))
        )
        needed = [kind for policy in policies for kind in self._parameter_kinds(policy)]
        if any(webhooks.may_match(each, target.group) for each in (*mutating, *validating)):
            # A kubelet forwards the call to an endpoint of the webhook's Service.
            needed += map(self._core, ("services", "endpoints", "nodes", "pods"))
        await asyncio.gather(*map(self._copies.fetch, needed))

    async def _fetch_configurations(self, plural: str) -> list[Object]:
        resource = self._parts.registry.get(ADMISSION_GROUP, "v1", plural)

        def is_of_user(obj: Object) -> bool:
            return (plural, name_of(obj)) != (VALIDATING, webhooks.CONFIGURATION)

        return await self._copies.fetch(resource, wanted=is_of_user)

    def _parameter_kinds(self, policy: Object) -> list[ResourceType]:
        """Return the kind of a policy's parameters, if the real API server stores them."""
        wanted = dig(policy, "spec", "paramKind") or {}
        group, _, version = str(wanted.get("apiVersion")).rpartition("/")
        if group in self._stored_groups:
            return []
        resources = self._parts.registry.resources(group, version)
        return [each for each in resources if each.kind == wanted.get("kind")]
