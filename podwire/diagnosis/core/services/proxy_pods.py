"""Finds the pods that serve Ingresses and Gateways, and the backends that they need.

The cluster's objects prove that these connections are wanted.  So a policy that blocks one, or a
backend without pods, is a fault even though no client has failed yet.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.services.gateways import gateway_snapshot
from podwire.diagnosis.core.services.ingress_backends import Backend, existing_backend
from podwire.diagnosis.core.services.ingresses import controller_services
from podwire.diagnosis.core.views.objects import endpoints_of, ports_of
from podwire.emulator.kube.gateway.entrances import proxies_of
from podwire.emulator.kube.gateway.tables import backends_of, mirror_backends_of, tables_of
from podwire.emulator.userland.ingress.core.routes import is_controller, routes_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence, Object


class _Proxy(NamedTuple):
    """The pods of ingress-nginx or of one Gateway, and the backends of their routes."""

    # The subject of a sentence: "An Ingress" or "A Gateway".
    sender: str
    pod_addresses: set[str]
    backends: list[Backend]


class Dependency(NamedTuple):
    """The reason why a proxy needs an endpoint: ``sender`` sends requests to its ``service``."""

    sender: str
    service: Object


def _proxies(evidence: Evidence) -> list[_Proxy]:
    """Return one proxy for all Ingresses, and one for each Gateway."""
    return [_ingress_proxy(evidence), *_gateway_proxies(evidence)]


def _ingress_proxy(evidence: Evidence) -> _Proxy:
    addresses = {ip for ip, pod in evidence.pods_by_address.items() if is_controller(pod)}
    route_backends = []
    for ingress in evidence.all("Ingress"):
        for route in routes_of(ingress):
            if not route.redirects and (backend := existing_backend(route, evidence)):
                route_backends.append(backend)
    return _Proxy("An Ingress", addresses, route_backends)


def _gateway_proxies(evidence: Evidence) -> Iterator[_Proxy]:
    gateways = evidence.derived(gateway_snapshot)
    for table in tables_of(gateways):
        route_backends = []
        for _, reference in (*backends_of(table), *mirror_backends_of(table)):
            service = evidence.get("Service", reference.name, reference.namespace)
            if reference.problem or service is None:
                continue
            for port in ports_of(service):
                if port["port"] == reference.port:
                    route_backends.append(Backend(service, port))
        addresses = proxies_of(gateways, table.gateway) & evidence.pods_by_address.keys()
        yield _Proxy("A Gateway", addresses, route_backends)


def backends(evidence: Evidence) -> dict[str, dict[tuple[str, int], Dependency]]:
    """Return the endpoints that each proxy pod needs; call it through ``Evidence.derived``.

    The outer key is the address of the pod, and the inner one the endpoint's address and port.
    """
    by_pod: dict[str, dict[tuple[str, int], Dependency]] = {}
    for proxy in evidence.derived(_proxies):
        dependencies = {}
        for service, port in proxy.backends:
            for endpoint in endpoints_of(service, port, evidence):
                dependencies[endpoint.ip, endpoint.port] = Dependency(proxy.sender, service)
        for address in sorted(proxy.pod_addresses):
            # One pod can serve several Gateways, and Ingresses too.
            by_pod.setdefault(address, {}).update(dependencies)
    return by_pod


def is_needed(service: Object, evidence: Evidence) -> bool:
    """Return whether a Service is a proxy's backend, or leads to ingress-nginx that is in use."""
    if evidence.all("Ingress") and service in evidence.derived(controller_services):
        return True
    for proxy in evidence.derived(_proxies):
        if any(backend.service is service for backend in proxy.backends):
            return True
    return False
