"""Finds policies that allow a Service's port instead of the port to which it translates."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, causing
from podwire.emulator.diagnosis.core.objects import (
    endpoints_of,
    kubectl,
    label,
    protocol_of,
    subject,
)
from podwire.emulator.diagnosis.core.policies import rules
from podwire.emulator.diagnosis.core.services.listeners import is_closed
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object


def check_ports(evidence: Evidence) -> Iterator[Finding]:
    """Yield the policies with which no client can connect through a Service's port."""
    policies = [
        each for each in evidence.all("NetworkPolicy") if "ingress" in rules.directions(each)
    ]
    if not policies or not any(each["enforces_policies"] for each in evidence.nodes.values()):
        return
    for service in evidence.all("Service"):
        for port in items(service, "spec", "ports"):
            protocol, number = protocol_of(port), port["port"]
            for endpoint in endpoints_of(service, port, evidence):
                pod = evidence.pods_by_address.get(endpoint.ip)
                if pod is None or not is_closed(endpoint.ip, number, protocol, evidence):
                    continue
                selecting = [each for each in policies if rules.selects(each, pod)]
                if any(_may_allow(each, protocol, endpoint.port) for each in selecting):
                    continue
                for policy in selecting:
                    if _may_allow(policy, protocol, number):
                        yield _wrong_port(policy, service, number, endpoint.port)


def _may_allow(policy: Object, protocol: str, number: int) -> bool:
    """Whether a rule admits a port for some peer; a named port is assumed to match."""
    for rule in items(policy, "spec", "ingress"):
        for each in items(rule, "ports") or [{"protocol": protocol}]:
            port = each.get("port")
            is_in = not isinstance(port, int) or port <= number <= (each.get("endPort") or port)
            if is_in and (each.get("protocol") or "TCP").lower() == protocol:
                return True
    return False


def _wrong_port(policy: Object, service: Object, port: int, target: int) -> Finding:
    cause = (
        f"NetworkPolicy {label(policy)} allows port {port} of Service {label(service)}, but "
        f"policies apply after translation to its targetPort {target}."
    )
    remedy = f"Allow port {target} instead: {kubectl('edit', policy, 'networkpolicy')}"
    about = subject("NetworkPolicy", policy)
    found = Finding(FindingKind.POLICY_PORT, Depth.SERVICE, cause, remedy, about)
    return causing(found, "connections are dropped")
