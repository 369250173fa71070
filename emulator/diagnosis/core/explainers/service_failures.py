"""Explains a failed attempt whose cause is in a Service, a pod, kube-proxy or an Ingress."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    endpoints_of,
    label,
    patch,
    ports_of,
    protocol_of,
    punctuated,
)
from podwire.emulator.diagnosis.core.services import addresses, listeners, traffic
from podwire.emulator.diagnosis.core.services.endpoints import why_endpoint_closed, why_no_endpoints
from podwire.emulator.diagnosis.core.services.ingresses import (
    is_controller,
    why_no_address,
    why_request_failed,
    why_tls_is_used,
)
from podwire.emulator.diagnosis.core.services.sockets import is_closed, listeners_at
from podwire.emulator.kube.client.meta import service_versions

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding

_PRIMARY_ONLY: Final = ("kubernetes", "kube-system/kube-dns")


def explain(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause of the first failure that this layer explains, or None."""
    target = attempt.destination
    exchanges = [each for each in attempt.exchanges if each.purpose != "lookup"]
    if not exchanges and target.kind == "Ingress":
        ingress = evidence.get("Ingress", target.name, target.namespace)
        found = why_no_address(ingress, evidence) if ingress else None
    else:
        causes = (_of_exchange(attempt, each, evidence) for each in exchanges if each.failed)
        found = next(filter(None, causes), None)
    return found and punctuated(found)


def explain_other_family(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause if the target is a single-stack Service of the other version."""
    target, version = attempt.destination, evidence.version
    service = evidence.get(target.kind, target.name, target.namespace)
    if target.kind != "Service" or service is None or not service["spec"].get("ipFamilies"):
        return None
    versions = service_versions(service)
    if version in versions or attempt.made_for("connect"):
        return None
    why, action = f"it is IPv{versions[0]} only", "Give it both families"
    if not service["spec"].get("selector"):
        action += f", and an IPv{version} EndpointSlice"
    remedy = f"{action}: {patch(service, 'service', ('spec', 'ipFamilyPolicy'), 'PreferDualStack')}"
    if label(service) in _PRIMARY_ONLY:
        why = "it has only the cluster's primary family"
        remedy = f"Connect to it over IPv{versions[0]}."
    cause = f"Service {label(service)} has no IPv{version} address: {why}."
    return about_service(FindingKind.SERVICE_FAMILY, service, cause, remedy)


def judged(attempt: Attempt, exchange: Exchange, evidence: Evidence) -> Exchange:
    """Return ``exchange``, as a failure if it is an Ingress controller's 404 for lack of a rule."""
    if exchange.http_status == 404 and _of_response(attempt, exchange, evidence):
        return replace(exchange, result="http-error")
    return exchange


def _named_service(attempt: Attempt, evidence: Evidence) -> Object | None:
    target = attempt.destination
    if target.kind == "Service":
        return evidence.get("Service", target.name, target.namespace)
    name, _, rest = target.host.partition(".")
    namespace = rest.partition(".")[0] or attempt.client.namespace
    return None if target.kind else evidence.get("Service", name, namespace)


def _of_exchange(attempt: Attempt, exchange: Exchange, evidence: Evidence) -> Finding | None:
    if exchange.purpose == "request":
        return _of_response(attempt, exchange, evidence)
    if exchange.purpose != "connect" or exchange.result == "not-sent":
        return None
    # Routers can learn these ranges by BGP.
    nodes = {each.name for each in evidence.topology.of_kind("node")}
    is_routed = evidence.topology.is_routed and any(s["node"] in nodes for s in exchange.steps)
    if not is_routed and (
        found := addresses.not_routed(attempt.client, exchange.address, evidence)
    ):
        return found
    (ip, number), protocol = exchange.receiver, exchange.protocol
    has_no_socket = any(step.get("reason") == "no_socket" for step in exchange.steps)
    is_refused = has_no_socket and is_closed(ip, number, protocol, evidence)
    if evidence.api_error:
        # Without the objects, only a refusal by a pod can be explained.
        is_by_pod = is_refused and not addresses.node_at(ip, evidence)
        return listeners.why_closed(ip, number, protocol, evidence) if is_by_pod else None
    frontend = addresses.frontend_of(exchange, evidence)
    if frontend and (found := why_no_endpoints(frontend.service, evidence, frontend.port)):
        return found
    services = addresses.services_at(exchange.address, evidence)
    if services and not frontend and exchange.address not in evidence.owners:
        return addresses.wrong_service_port(services[0], exchange, evidence)
    service = frontend.service if frontend else _service_of(attempt, evidence)
    if service and is_refused:
        for port in [frontend.port] if frontend else ports_of(service):
            for each in endpoints_of(service, port, evidence):
                if (each.ip, each.port, protocol_of(port)) == (ip, number, protocol):
                    return why_endpoint_closed(service, port, each, evidence)
    elif service and any(each.ip == ip for each in endpoints_of(service, None, evidence)):
        return addresses.invalid_endpoint(service, ip, evidence)
    if frontend:
        is_local = frontend.kind == "external" and not evidence.topology.is_routed
        is_lost = is_local and not traffic.proxy_node(attempt.client, exchange, evidence)
        return traffic.unannounced(frontend.service, evidence) if is_lost else None
    return _closed_port(service, exchange, evidence) if is_refused else _no_owner(ip, evidence)


def _closed_port(service: Object | None, exchange: Exchange, evidence: Evidence) -> Finding:
    ip, number = exchange.receiver
    if service and (found := listeners.headless_port(service, exchange, evidence)):
        return found
    node = addresses.node_at(ip, evidence)
    is_bound = any(each["port"] == number for each in listeners_at(ip, evidence))
    if node and not is_bound and (found := addresses.wrong_node_port(exchange, node, evidence)):
        return found
    return listeners.why_closed(ip, number, exchange.protocol, evidence)


def _service_of(attempt: Attempt, evidence: Evidence) -> Object | None:
    """Return the Service whose endpoints an attempt probed, or None."""
    frontends = (addresses.frontend_of(each, evidence) for each in attempt.made_for("connect"))
    frontend = next(filter(None, frontends), None)
    return frontend.service if frontend else _named_service(attempt, evidence)


def _no_owner(ip: str, evidence: Evidence) -> Finding | None:
    for each in evidence.all("Service"):
        if each["spec"].get("loadBalancerIP") == ip:
            return traffic.unassigned(each, evidence)
    return addresses.unused_address(ip, evidence)


def _of_response(attempt: Attempt, exchange: Exchange, evidence: Evidence) -> Finding | None:
    target = attempt.destination
    if exchange.tls_reason == "WRONG_VERSION_NUMBER":
        is_proxy = is_controller(evidence.pods_by_address.get(attempt.client.ip))
        service = _named_service(attempt, evidence)
        return why_tls_is_used(service, evidence) if is_proxy and service else None
    receivers = (evidence.pods_by_address.get(each.receiver[0]) for each in attempt.exchanges)
    if target.kind == "Ingress" or any(map(is_controller, receivers)):
        return why_request_failed(target.host, target.path, exchange.http_status, evidence)
    return None
