"""Explains a failed attempt whose cause is in a Service, a pod, kube-proxy or an Ingress."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    endpoints_of,
    is_headless,
    label,
    ports_of,
    protocol_of,
    punctuated,
    show,
)
from podwire.emulator.diagnosis.core.services import addresses, listeners, traffic
from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.diagnosis.core.services.ingresses import (
    is_controller,
    why_no_address,
    why_request_failed,
    why_tls_is_used,
)
from podwire.emulator.diagnosis.core.services.sockets import is_closed, listeners_at

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange, Lookup
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.services.addresses import Frontend


def explain(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause of the first failure that this layer explains, or None."""
    found = _first_cause(attempt, evidence)
    return punctuated(found) if found else None


def judged(attempt: Attempt, exchange: Exchange, evidence: Evidence) -> Exchange:
    """Return ``exchange``, as a failure if it is an Ingress controller's 404 for lack of a rule."""
    if exchange.http_status == 404 and _of_response(attempt, exchange, evidence):
        return replace(exchange, result="http-error")
    return exchange


def _first_cause(attempt: Attempt, evidence: Evidence) -> Finding | None:
    target = attempt.destination
    exchanges = [each for each in attempt.exchanges if each.purpose != "lookup"]
    if not exchanges and target.kind == "Ingress":
        ingress = evidence.get("Ingress", target.name, target.namespace)
        return why_no_address(ingress, evidence) if ingress else None
    failed = [each for each in exchanges if each.failed]
    if attempt.lookup and attempt.lookup.error and not failed:
        return _no_address(attempt, attempt.lookup, evidence)
    return next(filter(None, (_of_exchange(attempt, each, evidence) for each in failed)), None)


def _named_service(attempt: Attempt, evidence: Evidence) -> Object | None:
    target = attempt.destination
    if target.kind == "Service":
        return evidence.get("Service", target.name, target.namespace)
    name, _, rest = target.host.partition(".")
    namespace = rest.partition(".")[0] or attempt.client.namespace
    return None if target.kind else evidence.get("Service", name, namespace)


def _no_address(attempt: Attempt, lookup: Lookup, evidence: Evidence) -> Finding | None:
    """Explain why the name of an existing Service does not resolve."""
    service = _named_service(attempt, evidence)
    if service is None or lookup.error in ("timeout", "unreachable"):
        return None
    if alias := service["spec"].get("externalName"):
        cause = f"Service {label(service)} is an alias of {alias}, which does not resolve"
        remedy = f"Set externalName to an existing, full name; see: {show(service, 'service')}"
        return about_service(FindingKind.EXTERNAL_NAME, service, cause, remedy)
    return why_no_endpoints(service, evidence) if is_headless(service) else None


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
    if evidence.api_error:
        # Without the objects, only a refusal by a pod can be explained.
        ip, port = _receiver(exchange)
        is_pod = not addresses.node_at(ip, evidence)
        is_refused = is_pod and _is_refused_by_endpoint(exchange, evidence)
        return listeners.why_closed(ip, port, exchange.protocol, evidence) if is_refused else None
    if frontend := addresses.frontend_of(exchange, evidence):
        return _of_frontend(attempt, exchange, frontend, evidence)
    services = addresses.services_at(exchange.address, evidence)
    if services and exchange.address not in evidence.owners:
        return addresses.wrong_service_port(services[0], exchange, evidence)
    if _is_refused_by_endpoint(exchange, evidence):
        return _closed_port(attempt, exchange, evidence)
    return _no_owner(attempt, exchange, evidence)


def _receiver(exchange: Exchange) -> tuple[str, int]:
    """Return the address and port that a packet had after all translation."""
    return exchange.endpoint or exchange.address, exchange.endpoint_port or exchange.port


def _is_refused_by_endpoint(exchange: Exchange, evidence: Evidence) -> bool:
    """Whether a packet reached its receiver's transport layer, which had no socket for it."""
    has_no_socket = any(step.get("reason") == "no_socket" for step in exchange.steps)
    return has_no_socket and is_closed(*_receiver(exchange), exchange.protocol, evidence)


def _of_frontend(
    attempt: Attempt, exchange: Exchange, frontend: Frontend, evidence: Evidence
) -> Finding | None:
    service, port, _ = frontend
    if found := why_no_endpoints(service, evidence, port):
        return found
    receiver = _receiver(exchange)
    for endpoint in endpoints_of(service, port, evidence):
        if (endpoint.ip, endpoint.port) == receiver:
            if _is_refused_by_endpoint(exchange, evidence):
                return listeners.why_endpoint_closed(service, port, endpoint, evidence)
            return addresses.invalid_endpoint(service, endpoint.ip, evidence)
    is_lost = frontend.kind == "external" and not traffic.proxy_node(
        attempt.client, exchange, evidence
    )
    return (
        traffic.unannounced(service, evidence)
        if is_lost and not evidence.topology.is_routed
        else None
    )


def _closed_port(attempt: Attempt, exchange: Exchange, evidence: Evidence) -> Finding:
    ip, number = _receiver(exchange)
    service = _service_of(attempt, evidence) or {}
    for port in ports_of(service):
        if protocol_of(port) != exchange.protocol:
            continue
        for endpoint in endpoints_of(service, port, evidence):
            if (endpoint.ip, endpoint.port) == (ip, number):
                return listeners.why_endpoint_closed(service, port, endpoint, evidence)
        found = listeners.headless_port(service, ip, port, evidence)
        if found and port["port"] == number:
            return found
    node = addresses.node_at(ip, evidence)
    is_bound = any(each["port"] == number for each in listeners_at(ip, evidence))
    if node and not is_bound and (found := addresses.wrong_node_port(exchange, node, evidence)):
        return found
    return listeners.why_closed(ip, number, exchange.protocol, evidence)


def _service_of(attempt: Attempt, evidence: Evidence) -> Object | None:
    """Return the Service whose endpoints an attempt probed, or None."""
    connects = (each for each in attempt.exchanges if each.purpose == "connect")
    frontends = (addresses.frontend_of(each, evidence) for each in connects)
    frontend = next(filter(None, frontends), None)
    return frontend.service if frontend else _named_service(attempt, evidence)


def _no_owner(attempt: Attempt, exchange: Exchange, evidence: Evidence) -> Finding | None:
    ip, _ = _receiver(exchange)
    service = _service_of(attempt, evidence)
    if service and any(each.ip == ip for each in endpoints_of(service, None, evidence)):
        return addresses.invalid_endpoint(service, ip, evidence)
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
    receivers = (evidence.pods_by_address.get(_receiver(each)[0]) for each in attempt.exchanges)
    if target.kind == "Ingress" or any(map(is_controller, receivers)):
        return why_request_failed(target.host, target.path, exchange.http_status, evidence)
    return None
