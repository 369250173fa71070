"""Writes the proxies of the built-in controller's Gateways, and the status of them and routes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.gateway.core import proxies, status
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import (
    DEPLOYMENTS,
    NAMESPACES,
    SECRETS,
    SERVICEACCOUNTS,
    SERVICES,
)
from podwire.emulator.kube.gateway.attachment import attach
from podwire.emulator.kube.gateway.kinds import GATEWAYS, PROXY_NAMESPACE
from podwire.emulator.kube.gateway.references import GatewaySnapshot
from podwire.emulator.userland.gateway.certificates import TLS_SECRETS, Certificates

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.agents.controllers.shared.core.actions import Action
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.informer import Handler, Informer
    from podwire.emulator.kube.client.resource import Resource


class Reconciler:
    """The part of the controller that only clusters with Gateways load."""

    def __init__(
        self, context: ControllerContext, informers: Mapping[Resource, Informer], on_change: Handler
    ) -> None:
        def on_proxy(event: str, old: Object | None, new: Object | None) -> None:
            if namespace_of(new or old or {}) == PROXY_NAMESPACE:
                on_change(event, old, new)

        self._context = context
        self._listers = {resource: each.lister for resource, each in informers.items()}
        for resource in (NAMESPACES, SERVICES, SERVICEACCOUNTS, DEPLOYMENTS):
            informer = context.informer(resource)
            informer.add_handler(on_change if resource in (NAMESPACES, SERVICES) else on_proxy)
            self._listers[resource] = informer.lister
        self._secrets = context.kinds.objects(SECRETS, TLS_SECRETS)
        self._secrets.add_handler(on_change)
        self._certificates = Certificates(self._secrets.lister)

    async def run(self) -> None:
        """Reconcile all objects; a rejected write does not stop the others, and is raised last."""
        await self._secrets.synced.wait()
        listers, now = self._listers, self._context.now()
        # No status depends on EndpointSlices.
        snapshot = GatewaySnapshot(
            lambda e: listers[e].list() if e in listers else (), self._certificates.problem
        )
        tables = [
            attach(snapshot, each) for each in snapshot.all(GATEWAYS) if snapshot.is_built_in(each)
        ]
        errors: dict[str, ApiError] = {}

        async def attempt(name: str, action: Action) -> None:
            try:
                await self._context.do(action)
            except ApiError as error:
                errors[name] = error

        has_account = listers[SERVICEACCOUNTS].get(PROXY_NAMESPACE, proxies.NAME)
        if not has_account and any(map(proxies.ports_of, tables)):
            for create in proxies.plan_account():
                await attempt("", create)
        for resource in (SERVICES, DEPLOYMENTS):
            existing = listers[resource].list(PROXY_NAMESPACE)
            for name, action in proxies.plan_proxies(tables, resource, existing):
                await attempt(name, action)
        patches = [*status.plan_routes(snapshot, tables, now)]
        for table in tables:
            name = proxies.proxy_name(table.gateway)
            deployment = listers[DEPLOYMENTS].get(PROXY_NAMESPACE, name)
            failure = str(errors.get("") or errors.get(name) or "")
            patches += status.plan_gateway(snapshot, table, deployment, failure, now)
        for patch in patches:
            await attempt("", patch)
        if errors:
            raise next(iter(errors.values()))
