"""Finds the *entrances* of a cluster: its Gateways and Ingress controllers.

An entrance is implemented by proxy pods behind a Service, usually in a namespace that the viewer
does not look at.  The map shows it as one shape, which stands for both in flows and arrows.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.services.gateways import gateway_snapshot
from podwire.diagnosis.core.services.ingresses import controller_services, served_routes
from podwire.diagnosis.core.views.objects import external_addresses
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.gateway.entrances import services_of
from podwire.emulator.kube.gateway.tables import backends_of, mirror_backends_of, table_of
from podwire.map.core.keys import object_key
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.userland.ingress.core.routes import Route


class Entrance(NamedTuple):
    """A Gateway, or an Ingress controller, whose key is ``ingress/NAMESPACE``."""

    key: str
    # The Services in front of its proxies.
    fronts: Sequence[Object]
    # The keys of the Services to which it forwards requests.
    backends: frozenset[str]
    # Its own namespace and those of its routes; their viewers see it.
    namespaces: frozenset[str]
    # The paths that an Ingress controller serves.
    routes: Sequence[Route] = ()


def entrances(evidence: Evidence) -> dict[str, Entrance]:
    """Return the entrances by key; call it through ``Evidence.derived``."""
    found = (*_gateways(evidence), *_ingress_controllers(evidence))
    return {entrance.key: entrance for entrance in found}


def entrances_for(evidence: Evidence, namespace: str) -> set[str]:
    """Return the keys of the entrances that the viewer of a namespace sees; "" stands for all."""
    found = evidence.derived(entrances).values()
    return {each.key for each in found if not namespace or namespace in each.namespaces}


def backend_key(route: Route) -> str:
    """Return the key of the Service behind a path of an Ingress, or "" for another resource."""
    name = dig(route.backend, "service", "name")
    return key("service", name, namespace_of(route.ingress)) if name else ""


def _gateways(evidence: Evidence) -> Iterator[Entrance]:
    for gateway in evidence.all(f"Gateway.{GATEWAY_GROUP}"):
        gateways = evidence.derived(gateway_snapshot)
        routing = table_of(gateways, gateway)
        backends = [backend for _, backend in (*backends_of(routing), *mirror_backends_of(routing))]
        routes = [parent.route for parent in routing.parents]
        yield Entrance(
            object_key("gateway", gateway),
            fronts=list(services_of(gateways, gateway)),
            backends=frozenset(key("service", each.name, each.namespace) for each in backends),
            namespaces=frozenset(map(namespace_of, (gateway, *routes))),
        )


def _ingress_controllers(evidence: Evidence) -> Iterator[Entrance]:
    """Yield one entrance for each controller, as a connection does not show its Ingress."""
    if not evidence.all("Ingress"):
        return
    by_namespace: dict[str, list[Object]] = {}
    for service in evidence.derived(controller_services):
        by_namespace.setdefault(namespace_of(service), []).append(service)
    for namespace, fronts in by_namespace.items():
        routes = list(evidence.derived(served_routes))
        if len(by_namespace) > 1:
            own = {address for front in fronts for address in external_addresses(front)}
            routes = [each for each in routes if own.intersection(external_addresses(each.ingress))]
        yield Entrance(
            key("ingress", namespace),
            fronts=fronts,
            backends=frozenset(filter(None, map(backend_key, routes))),
            namespaces=frozenset((namespace, *(namespace_of(each.ingress) for each in routes))),
            routes=routes,
        )
