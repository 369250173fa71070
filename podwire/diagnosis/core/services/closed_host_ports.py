"""Explains a refused connection to a node's port that a pod declares, by the pod's declaration.

Rules that a node has lost are among its mismatches, so they are not explained here.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind
from podwire.diagnosis.core.services.listeners import listens_on, why_closed
from podwire.diagnosis.core.services.pods import is_ready, why_not_ready
from podwire.diagnosis.core.services.sockets import is_closed, listeners_at
from podwire.diagnosis.core.views.host_ports import HostPort, host_ports
from podwire.diagnosis.core.views.objects import (
    container_ports,
    kubectl,
    label,
    listed,
    recreation,
    subject,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.diagnosis.core.model.evidence import Evidence


def is_meant_to_serve(port: HostPort, evidence: Evidence) -> bool:
    """Return whether a host port has a server, or its pod listens only on undeclared ports."""
    pod, ip = port.pod, dig(port.pod, "status", "podIP")
    if ip not in evidence.owners or "deletionTimestamp" in pod["metadata"]:
        return False
    is_open = not is_closed(ip, port.container_port, port.protocol, evidence)
    if not port.is_forwarded:
        # The system's daemons declare ports for metrics and probes, which a firewall may close.
        return is_open and namespace_of(pod) != "kube-system"
    if is_open or port.protocol != "tcp" or not is_ready(pod):
        return is_open
    served = {each["port"] for each in listeners_at(ip, evidence) if each["protocol"] == "tcp"}
    return bool(served) and served.isdisjoint(
        each["containerPort"] for each in container_ports(pod)
    )


def why_refused(port: HostPort, exchange: Exchange, evidence: Evidence) -> Finding:
    """Explain that a connection to a pod's host port has ended at a closed port."""
    pod, name = port.pod, label(port.pod)
    ip, number = exchange.receiver
    has_arrived = ip != exchange.address
    if has_arrived and ip != dig(pod, "status", "podIP"):
        cause = (
            f"{port.node} forwards the host port {port.port} of pod {name} to "
            f"{join_host_port(ip, number)} instead of to that pod"
        )
        return _about(port, cause, f"Remove the rule that does so, in {port.node}'s table nat")
    if not has_arrived and (problem := why_not_ready(pod, evidence)):
        return problem
    if not has_arrived and port.is_forwarded:
        cause = f"{port.node} does not forward the host port {port.port} to pod {name}"
        return _about(
            port, cause, Remedy("Check its CNI plugins, and recreate it", recreation(pod))
        )

    closed = why_closed(ip, number, exchange.protocol, evidence)
    if closed.kind != FindingKind.NO_LISTENER:
        return closed if has_arrived else replace(closed, subject=subject("Pod", pod))
    if has_arrived:
        cause = (
            f"The host port {port.port} of {port.node} leads to containerPort {number}/"
            f"{port.protocol.upper()}, but {listens_on(ip, number, evidence)}"
        )
        remedy = "Set containerPort to the server's port, and recreate the pod"
    else:
        cause = (
            f"Pod {name} declares port {number}/{port.protocol.upper()} with hostNetwork, which "
            f"maps no ports, but {listens_on(ip, number, evidence)}"
        )
        remedy = Remedy("Use the port on which its server listens; see", kubectl("logs", pod))
    return replace(_about(port, cause, remedy), kind=closed.kind, node=closed.node)


def other_host_port(exchange: Exchange, node: str, evidence: Evidence) -> Finding | None:
    """Explain a port that is a host port only for another address, protocol or node."""
    numbered = [each for each in evidence.derived(host_ports) if each.port == exchange.port]
    matching = [each for each in numbered if each.protocol == exchange.protocol]
    number = exchange.port
    if any(each.node == node and each.covers(exchange.address) for each in matching):
        return None
    for port in matching:
        if port.node == node:
            cause = (
                f"Pod {label(port.pod)} has the host port {number} only for the hostIP "
                f"{port.host_ip}, and not for {exchange.address}"
            )
            return _about(port, cause, "Remove hostIP, and recreate the pod")
    if placed := [each for each in matching if each.node]:
        first = placed[0]
        cause = (
            f"Host port {number} is open only on {listed(each.node for each in placed)}, "
            f"where pod {label(first.pod)} runs, and not on {node}"
        )
        remedy = (
            f"Connect to {first.node}:{number}, or use a NodePort Service, which all nodes serve"
        )
        return _about(first, cause, remedy)
    if matching:
        return why_not_ready(matching[0].pod, evidence)
    for port in numbered:
        if port.node == node:
            offered = port.protocol.upper()
            cause = (
                f"Pod {label(port.pod)} has the host port {number} for {offered} only, "
                f"not {exchange.protocol.upper()}"
            )
            return _about(port, cause, f"Use {offered}, or correct the port's protocol in the pod")
    return None


def _about(port: HostPort, cause: str, remedy: str) -> Finding:
    return Finding(FindingKind.HOST_PORT, Depth.SERVICE, cause, remedy, subject("Pod", port.pod))
