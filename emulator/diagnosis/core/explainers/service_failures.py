"""Explains a failed attempt by a Service, a pod, an Ingress, a Gateway or outdated rules."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.emulator.diagnosis.core.finding import FindingKind, causing, with_effect
from podwire.emulator.diagnosis.core.journey import ROOT
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    endpoints_of,
    label,
    patch,
    ports_of,
    protocol_of,
    punctuated,
)
from podwire.emulator.diagnosis.core.policies.drops import dropped_flow, is_allowed
from podwire.emulator.diagnosis.core.services import addresses, listeners, traffic
from podwire.emulator.diagnosis.core.services.addresses import frontend_of
from podwire.emulator.diagnosis.core.services.endpoints import why_endpoint_closed, why_no_endpoints
from podwire.emulator.diagnosis.core.services.gateways import gateway_finding
from podwire.emulator.diagnosis.core.services.ingresses import (
    why_no_address,
    why_request_failed,
    why_tls_is_used,
)
from podwire.emulator.diagnosis.core.services.sockets import is_closed, listeners_at
from podwire.emulator.diagnosis.core.survey import obstacles, why_stale
from podwire.emulator.kube.client.meta import service_versions
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.faults import KUBE_PROXY
from podwire.emulator.net.steps import RuleOwner
from podwire.emulator.userland.ingress.core.routes import is_controller

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt, Client, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.host.control.node_messages import Step

_PRIMARY_ONLY: Final = ("kubernetes", "kube-system/kube-dns")


def explain_services(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause of the first failure that this layer explains, or None."""
    if attempt.decision and attempt.decision.reason:
        return gateway_finding(attempt.decision.reason, evidence)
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
    frontend = frontend_of(exchange, evidence)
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
    frontends = (frontend_of(each, evidence) for each in attempt.made_for("connect"))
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


def explain_outdated(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return why a node's rules for Services are not updated, if they failed a connection."""
    failed = (each for each in attempt.made_for("connect") if each.failed)
    found = (_outdated_service(attempt.client, x, evidence) for x in failed)
    return next(filter(None, found), None)


def _outdated_service(client: Client, exchange: Exchange, evidence: Evidence) -> Finding | None:
    frontend, node = frontend_of(exchange, evidence), traffic.proxy_node(client, exchange, evidence)
    if frontend is None or not node:
        return None
    endpoints = {(x.ip, x.port) for x in endpoints_of(frontend.service, frontend.port, evidence)}
    ip, port = exchange.receiver
    name, steps = label(frontend.service), _steps_at(node, exchange)
    if not endpoints:
        return None
    if (ip, port) in endpoints:
        lacking = evidence.nodes[node]["mismatches"] if node in evidence.nodes else ()
        has_reply = any(each["direction"] == "reply" for each in exchange.steps)
        if not has_reply or all(each["daemon"] != KUBE_PROXY for each in lacking):
            return None
        effect = f"{node} lacks the rules that make the replies of Service {name} return"
    elif (ip, port) != (exchange.address, exchange.port):
        effect = (
            f"{node} still sends Service {name} to {join_host_port(ip, port)}, a former endpoint"
        )
    elif _has_passed(steps) or any(_is_dropped_by(x, RuleOwner.KUBE_PROXY) for x in steps):
        effect = f"{node} has no rule for Service {name} that forwards to an endpoint"
    else:
        return None
    return _specified(why_stale(evidence, node), effect)


def explain_outdated_policy(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Name the policy controller that is down, or whose rules were removed."""
    daemon = networks.find(evidence.network).policy_unit if evidence.network else ""
    for exchange in (x for x in attempt.exchanges if daemon and x.failed and x.purpose != "lookup"):
        node = next((x["node"] for x in exchange.steps if _is_dropped_by(x, RuleOwner.DAEMON)), "")
        flow = dropped_flow(exchange, evidence)
        for each in (
            obstacles(evidence) if node and (not flow or is_allowed(flow, evidence)) else ()
        ):
            is_cause = each.daemon == daemon or each.finding.kind == FindingKind.RULES_MISMATCH
            if is_cause and node in each.nodes:
                return _specified(each.finding, f"{node} drops packets that the policies allow")
    return None


def _steps_at(node: str, exchange: Exchange) -> list[Step]:
    place = node, ROOT, "request"
    return [x for x in exchange.steps if (x["node"], x["netns"], x["direction"]) == place]


def _is_dropped_by(step: Step, owner: RuleOwner) -> bool:
    return step["event"] == "drop" and step["rule"] is not None and step["rule"]["owner"] == owner


def _has_passed(steps: list[Step]) -> bool:
    """Whether a node has delivered or routed a packet, and no rule has dropped it."""
    is_routed = any(each["route"] or each["reason"] == "no_socket" for each in steps)
    return is_routed and not any(each["event"] == "drop" and each["rule"] for each in steps)


def _specified(root: Finding | None, effect: str) -> Finding | None:
    """Replace the general consequence in a cause with the specific one."""
    return root and with_effect(causing(root, effect), effect)
