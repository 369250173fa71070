"""Explains a failed attempt by a Service, a pod, an Ingress or a Gateway.

This module only decides which stage of a request has failed: the address that the client used, the
Service's endpoints, the server's socket, or the response of an HTTP proxy.  The package
``services`` explains each of these.
"""

from __future__ import annotations

from dataclasses import replace
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.packets.exchanges import arrival
from podwire.diagnosis.core.servers.responses import why_status_differs
from podwire.diagnosis.core.services import addresses, listeners, traffic
from podwire.diagnosis.core.services.addresses import frontend_of
from podwire.diagnosis.core.services.closed_host_ports import why_refused
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.diagnosis.core.services.gateways import gateway_finding
from podwire.diagnosis.core.services.ingress_backends import why_tls_is_used
from podwire.diagnosis.core.services.ingresses import why_no_address, why_request_failed
from podwire.diagnosis.core.services.sockets import is_closed, listeners_at
from podwire.diagnosis.core.services.target_ports import why_endpoint_closed
from podwire.diagnosis.core.services.wrong_ports import wrong_node_port, wrong_service_port
from podwire.diagnosis.core.views.host_ports import dialed_host_port
from podwire.diagnosis.core.views.objects import (
    about_service,
    endpoints_of,
    label,
    patch,
    ports_of,
    protocol_of,
    punctuated,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.client.meta import service_versions
from podwire.emulator.userland.ingress.core.routes import is_controller

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Client, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.services.addresses import Frontend

# The system's Services, which have only the primary IP family of a dual-stack cluster.
_PRIMARY_ONLY: Final = ("kubernetes", "kube-system/kube-dns")


def explain_services(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause of the first failure that this layer explains, or None."""
    if attempt.decision and attempt.decision.reason:
        return gateway_finding(attempt.decision.reason, evidence)
    finding = _first_cause(attempt, evidence)
    return punctuated(finding) if finding else None


def _first_cause(attempt: Attempt, evidence: Evidence) -> Finding | None:
    target = attempt.destination
    probes = [exchange for exchange in attempt.exchanges if exchange.purpose != "lookup"]
    if not probes and target.kind == "Ingress":
        # The trace had no address to send a probe to.
        ingress = evidence.get("Ingress", target.name, target.namespace)
        return why_no_address(ingress, evidence) if ingress else None
    for probe in probes:
        if not probe.failed:
            continue
        finding = None
        if probe.purpose == "request":
            finding = _explain_response(attempt, probe, evidence)
        elif probe.purpose == "connect" and probe.result != "not-sent":
            finding = _explain_connection(attempt, probe, evidence)
        if finding:
            return finding
    return None


def explain_other_family(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause if the target is a single-stack Service of the other IP version."""
    target, version = attempt.destination, evidence.version
    if target.kind != "Service" or attempt.made_for("connect"):
        return None
    service = evidence.get("Service", target.name, target.namespace)
    # An ExternalName Service has no families.
    if service is None or not service["spec"].get("ipFamilies"):
        return None
    versions = service_versions(service)
    if version in versions:
        return None

    if label(service) in _PRIMARY_ONLY:
        reason = "it has only the cluster's primary family"
        remedy = f"Connect to it over IPv{versions[0]}."
    else:
        reason = f"it is IPv{versions[0]} only"
        advice = "Give it both families"
        if not service["spec"].get("selector"):
            advice += f", and an IPv{version} EndpointSlice"
        command = patch(service, "service", ("spec", "ipFamilyPolicy"), "PreferDualStack")
        remedy = Remedy(advice, command)
    cause = f"Service {label(service)} has no IPv{version} address: {reason}."
    return about_service(FindingKind.SERVICE_FAMILY, service, cause, remedy)


def judged(attempt: Attempt, exchange: Exchange, evidence: Evidence) -> Exchange:
    """Return ``exchange``, as a failure if it is an Ingress controller's own 403 or 404."""
    is_rejected = exchange.http_status in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND)
    if is_rejected and _explain_response(attempt, exchange, evidence):
        return replace(exchange, result="http-error")
    return exchange


def _explain_response(attempt: Attempt, exchange: Exchange, evidence: Evidence) -> Finding | None:
    """Explain an HTTP request that an Ingress controller failed to serve, or failed to send."""
    # OpenSSL reports this when a server answers its handshake in plain text.
    if exchange.tls_reason == "WRONG_VERSION_NUMBER":
        service = _named_service(attempt, evidence)
        if service and _is_ingress_controller(attempt.client.ip, evidence):
            return why_tls_is_used(service, evidence)
        return None
    target = attempt.destination
    receivers = (each.receiver[0] for each in attempt.exchanges)
    if target.kind == "Ingress" or any(_is_ingress_controller(ip, evidence) for ip in receivers):
        status, source = exchange.http_status, _source_at_server(attempt, exchange)
        return why_request_failed(
            target.host, target.path, status, evidence, body=exchange.body, source=source
        )
    service = probed_service(attempt, evidence)
    responses = [response.exchange for response in attempt.responses]
    return why_status_differs(service, responses, evidence) if service else None


def _source_at_server(attempt: Attempt, request: Exchange) -> str:
    """Return the client's address after all translation, or "" if no traced packet shows it."""
    connections = (x for x in attempt.exchanges if x.purpose == "connect")
    for exchange in (request, *connections):
        if request.endpoint not in ("", exchange.endpoint):
            continue
        for step in exchange.steps:
            if (step["event"], step["direction"]) == ("deliver", "request"):
                return step["header"]["src"]
    return ""


def _is_ingress_controller(ip: str, evidence: Evidence) -> bool:
    return is_controller(evidence.pods_by_address.get(ip))


def _explain_connection(attempt: Attempt, exchange: Exchange, evidence: Evidence) -> Finding | None:
    """Explain a connection that failed, following it from the client's address to the server."""
    if finding := _not_routed_from_outside(attempt.client, exchange, evidence):
        return finding
    ip, port = exchange.receiver
    is_refused = _is_refused(exchange, evidence)
    if evidence.api_error:
        # Without the API's objects, a node's closed port may be a node port.  A pod's is certain.
        if is_refused and not addresses.node_at(ip, evidence):
            return listeners.why_closed(ip, port, exchange.protocol, evidence)
        return None

    if frontend := frontend_of(exchange, evidence):
        return _explain_frontend(attempt.client, exchange, frontend, evidence)

    services = addresses.services_at(exchange.address, evidence)
    # A Service's external IP can be a machine's address, which has other ports too.
    if services and exchange.address not in evidence.owners:
        return wrong_service_port(services[0], exchange, evidence)

    # The probe went directly to a pod or a machine, possibly as an endpoint of a Service.
    service = probed_service(attempt, evidence)
    if is_refused:
        return _explain_refusal(exchange, service, evidence)
    if service and _is_endpoint(ip, service, evidence):
        return addresses.invalid_endpoint(service, ip, evidence)
    return _explain_missing_owner(ip, evidence)


def _not_routed_from_outside(
    client: Client, exchange: Exchange, evidence: Evidence
) -> Finding | None:
    """Explain a probe from outside the cluster to the address of a pod or a ClusterIP."""
    # BGP or a user can route these ranges, and has done so if a node has got the probe.  Without
    # routers, that node must also have translated or routed it.
    nodes = {machine.name for machine in evidence.topology.of_kind("node")}
    events = {step["event"] for step in exchange.steps if step["node"] in nodes}
    if (events and evidence.topology.is_routed) or not events.isdisjoint(("dnat", "route")):
        return None
    return addresses.not_routed(client, exchange.address, evidence)


def _is_refused(exchange: Exchange, evidence: Evidence) -> bool:
    """Return whether a probe found no socket at its receiver, and the port is still closed."""
    is_dropped = any(step["reason"] == "no_socket" for step in exchange.steps)
    # For a real program, the host's kernel refuses the packet after its delivery.
    is_refused_by_host = exchange.result == "refused" and arrival(exchange.steps) is not None
    if not (is_dropped or is_refused_by_host):
        return False
    ip, port = exchange.receiver
    return is_closed(ip, port, exchange.protocol, evidence)


def _is_endpoint(ip: str, service: Object, evidence: Evidence) -> bool:
    return any(endpoint.ip == ip for endpoint in endpoints_of(service, None, evidence))


def _explain_frontend(
    client: Client, exchange: Exchange, frontend: Frontend, evidence: Evidence
) -> Finding | None:
    """Explain a failed connection to an existing port of a Service."""
    service = frontend.service
    if finding := why_no_endpoints(service, evidence, frontend.port):
        return finding
    ip, _port = exchange.receiver
    if _is_refused(exchange, evidence):
        if finding := _closed_endpoint(exchange, service, [frontend.port], evidence):
            return finding
    elif _is_endpoint(ip, service, evidence):
        return addresses.invalid_endpoint(service, ip, evidence)

    # In a routed network, ``fabric_losses`` explains a probe that reaches no node.
    needs_arp = frontend.kind == "external" and not evidence.topology.is_routed
    if needs_arp and not traffic.proxy_node(client, exchange, evidence):
        return traffic.unannounced(service, evidence)
    return None


def _closed_endpoint(
    exchange: Exchange, service: Object, ports: list[Object], evidence: Evidence
) -> Finding | None:
    """Explain a refused probe if its receiver is an endpoint of one of a Service's ports."""
    for port in ports:
        if protocol_of(port) != exchange.protocol:
            continue
        for endpoint in endpoints_of(service, port, evidence):
            if (endpoint.ip, endpoint.port) == exchange.receiver:
                return why_endpoint_closed(service, port, endpoint, evidence)
    return None


def _explain_refusal(exchange: Exchange, service: Object | None, evidence: Evidence) -> Finding:
    """Explain a closed port of a pod or a machine that a probe addressed directly."""
    if service:
        if finding := _closed_endpoint(exchange, service, ports_of(service), evidence):
            return finding
        dialed = exchange.address, exchange.port, exchange.protocol
        if finding := listeners.headless_port(service, *dialed, evidence):
            return finding
    if host_port := dialed_host_port(exchange, evidence):
        return why_refused(host_port, exchange, evidence)
    ip, port = exchange.receiver
    node = addresses.node_at(ip, evidence)
    is_bound = any(listener["port"] == port for listener in listeners_at(ip, evidence))
    if node and not is_bound and (finding := wrong_node_port(exchange, node, evidence)):
        return finding
    return listeners.why_closed(ip, port, exchange.protocol, evidence)


def _explain_missing_owner(ip: str, evidence: Evidence) -> Finding | None:
    """Explain an address that a Service has requested but not received, or that nothing has."""
    for service in evidence.all("Service"):
        if service["spec"].get("loadBalancerIP") == ip:
            return traffic.unassigned(service, evidence)
        # A proxy connects to the endpoints of a Service directly.
        if finding := addresses.invalid_endpoint(service, ip, evidence):
            return finding
    return addresses.unused_address(ip, evidence)


def probed_service(attempt: Attempt, evidence: Evidence) -> Object | None:
    """Return the Service whose endpoints an attempt probed, or None."""
    for exchange in attempt.made_for("connect"):
        if frontend := frontend_of(exchange, evidence):
            return frontend.service
    return _named_service(attempt, evidence)


def _named_service(attempt: Attempt, evidence: Evidence) -> Object | None:
    """Return the Service that the target names, as ``service/NAME`` or by a DNS name."""
    target = attempt.destination
    if target.kind == "Service":
        return evidence.get("Service", target.name, target.namespace)
    if target.kind:
        return None
    name, _, domain = target.host.partition(".")
    namespace = domain.partition(".")[0] or attempt.client.namespace
    return evidence.get("Service", name, namespace)
