"""Finds policies that allow a Service's port instead of the port to which it translates."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, causing
from podwire.emulator.diagnosis.core.objects import (
    endpoints_of,
    label,
    patch,
    protocol_of,
    show,
    subject,
)
from podwire.emulator.diagnosis.core.policies import rules
from podwire.emulator.diagnosis.core.services.sockets import is_closed
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object


def check_ports(evidence: Evidence) -> Iterator[Finding]:
    """Yield the policies with which no client can connect through a Service's port."""
    if not any(each["enforces_policies"] for each in evidence.nodes.values()):
        return
    for service in evidence.all("Service"):
        for port in items(service, "spec", "ports"):
            protocol, number = protocol_of(port), port["port"]
            for endpoint in endpoints_of(service, port, evidence):
                pod = evidence.pods_by_address.get(endpoint.ip)
                if pod is None or not is_closed(endpoint.ip, number, protocol, evidence):
                    continue
                policies = rules.policies_of(pod, "ingress", evidence)
                if any(_allowing(each, protocol, endpoint.port) for each in policies):
                    continue
                for policy in policies:
                    if path := _allowing(policy, protocol, number):
                        yield _wrong_port(policy, path, service, number, endpoint.port)


def _allowing(policy: Object, protocol: str, number: int) -> tuple[int, int] | None:
    """Return the indexes of a rule and its port that admit a port; a name is assumed to match."""
    for index, rule in enumerate(items(policy, "spec", "ingress")):
        for at, each in enumerate(items(rule, "ports") or [{"protocol": protocol}]):
            port = each.get("port")
            is_in = not isinstance(port, int) or port <= number <= (each.get("endPort") or port)
            if is_in and protocol_of(each) == protocol:
                return index, at
    return None


def _wrong_port(
    policy: Object, path: tuple[int, int], service: Object, port: int, target: int
) -> Finding:
    cause = (
        f"NetworkPolicy {label(policy)} allows port {port} of Service {label(service)}, but "
        f"policies apply after translation to its targetPort {target}."
    )
    rule, at = path
    is_range = "endPort" in policy["spec"]["ingress"][rule]["ports"][at]
    change = patch(policy, "networkpolicy", ("spec", "ingress", rule, "ports", at, "port"), target)
    remedy = f"Allow port {target} instead: {show(policy, 'networkpolicy') if is_range else change}"
    about = subject("NetworkPolicy", policy)
    found = Finding(FindingKind.POLICY_PORT, Depth.SERVICE, cause, remedy, about)
    return causing(found, "connections are dropped")
