"""Finds the pods that serve Ingresses and Gateways, and the backends that they need."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.objects import endpoints_of, ports_of, subject
from podwire.emulator.diagnosis.core.services.gateways import world_of
from podwire.emulator.diagnosis.core.services.ingresses import entrances, existing_backend
from podwire.emulator.kube.gateway.entrances import proxies_of
from podwire.emulator.kube.gateway.tables import backends_of, tables_of
from podwire.emulator.userland.ingress.core.routes import is_controller, routes_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object


def proxies(evidence: Evidence) -> list[tuple[str, set[str], list[tuple[Object, Object]]]]:
    """Return a name, the pods' addresses and the backends, for Ingresses and each Gateway."""
    routes = (route for each in evidence.all("Ingress") for route in routes_of(each))
    ports = [*filter(None, (existing_backend(each, evidence) for each in routes))]
    pods, world = evidence.pods_by_address, evidence.derived(world_of)
    found = [("An Ingress", {ip for ip in pods if is_controller(pods[ip])}, ports)]
    for table in tables_of(world):
        valid = (each for _, each in backends_of(table) if not each.problem)
        services = ((evidence.get("Service", e.name, e.namespace) or {}, e.port) for e in valid)
        ports = [(each, p) for each, port in services for p in ports_of(each) if p["port"] == port]
        found.append(("A Gateway", proxies_of(world, table.gateway) & pods.keys(), ports))
    return found


def backends(evidence: Evidence) -> dict[str, dict[tuple[str, int], tuple[str, Object]]]:
    """Return, by a proxy's address and an endpoint, what sends requests to which Service."""
    found: dict[str, dict[tuple[str, int], tuple[str, Object]]] = {}
    for name, addresses, ports in evidence.derived(proxies):
        own = {(e.ip, e.port): (name, b[0]) for b in ports for e in endpoints_of(*b, evidence)}
        found |= {each: found.get(each, {}) | own for each in sorted(addresses)}
    return found


def is_needed(service: Object, evidence: Evidence) -> bool:
    """Whether a Service is the backend of an Ingress or a Gateway, or leads to ingress-nginx."""
    is_entrance = evidence.all("Ingress") and evidence.find(entrances, subject("Service", service))
    ports = (each for _, _, own in evidence.derived(proxies) for each in own)
    return bool(is_entrance) or any(each is service for each, _ in ports)
