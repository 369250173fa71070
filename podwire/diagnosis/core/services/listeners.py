"""Explains why a pod or a machine does not accept connections on a port."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    causing,
)
from podwire.diagnosis.core.services.images import missing_image, stand_in_remedy
from podwire.diagnosis.core.services.pod_duplicates import duplicate_at
from podwire.diagnosis.core.services.pods import why_not_ready
from podwire.diagnosis.core.services.sockets import (
    bound_to,
    is_closed,
    listed_ports,
    listeners_at,
    wrong_address,
    wrong_family,
)
from podwire.diagnosis.core.views.objects import (
    about_service,
    endpoints_of,
    label,
    ports_of,
    protocol_of,
    subject,
)
from podwire.emulator.kube.apimachinery.objects import name_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import Listener

# A failing probe or readiness gate makes a pod unready, but does not close a port.
_ONLY_UNREADY: Final = (FindingKind.POD_PROBE, FindingKind.POD_PROBE_FAMILY, FindingKind.POD_GATE)


def owner_of(ip: str, evidence: Evidence) -> str:
    """Name the pod or the machine that has an address: "pod web-1" or "node-0"."""
    if pod := evidence.pods_by_address.get(ip):
        return f"pod {label(pod)}"
    return evidence.owners[ip].node


def listens_on(ip: str, port: int, evidence: Evidence) -> str:
    """Describe the open ports of an address in a clause; ``port`` is listed first if it is open."""
    ports = listed_ports(listeners_at(ip, evidence), port)
    return f"{owner_of(ip, evidence)} listens on {ports or 'no port'}"


def why_closed(ip: str, port: int, protocol: str, evidence: Evidence) -> Finding:
    """Return the reason why a port is closed; call it only if ``is_closed`` is true."""
    if duplicate := duplicate_at(ip, evidence):
        return duplicate  # the sockets may be those of the other pod
    if bound := bound_to(port, protocol, listeners_at(ip, evidence)):
        return _bound_elsewhere(ip, port, bound, evidence)

    port_text = f"{protocol.upper()} port {port}"
    if pod := evidence.pods_by_address.get(ip):
        if image := missing_image(pod, port):
            cause = f"Pod {label(pod)} runs a stand-in for the unavailable image {image}"
            stand_in = _about_owner(FindingKind.STAND_IN, ip, cause, stand_in_remedy(), evidence)
            return causing(stand_in, f"nothing listens on {port_text}")
        pod_problem = why_not_ready(pod, evidence)
        if pod_problem and pod_problem.kind not in _ONLY_UNREADY:
            return pod_problem

    owner = owner_of(ip, evidence)
    cause = f"Nothing listens on {port_text} of {owner} ({ip}); {listens_on(ip, port, evidence)}"
    remedy = f"Start a server on port {port}, or use an open port"
    return _about_owner(FindingKind.NO_LISTENER, ip, cause, remedy, evidence)


def _bound_elsewhere(ip: str, port: int, bound: list[Listener], evidence: Evidence) -> Finding:
    """Explain a port whose sockets are bound to other addresses than ``ip``."""
    server = f"The server in {owner_of(ip, evidence)}"
    version = version_of(ip)
    other_family = wrong_family(ip, port, bound)
    kind = FindingKind.LISTENER_FAMILY if other_family else FindingKind.LISTENER_ADDRESS
    mismatch = other_family or wrong_address(ip, bound)
    assert mismatch is not None, "the port is closed"
    finding = _about_owner(kind, ip, f"{server} {mismatch.predicate}", mismatch.remedy, evidence)
    return causing(finding, f"port {port} is closed on its IPv{version} address {ip}")


def _about_owner(
    kind: FindingKind, ip: str, cause: str, remedy: str, evidence: Evidence
) -> Finding:
    """Return a finding about the pod or the node that has an address."""
    pod = evidence.pods_by_address.get(ip)
    node = evidence.owners[ip].node
    about = subject("Pod", pod) if pod else Subject("Node", node)
    return Finding(kind, Depth.WORKLOAD, cause, remedy, about, node=node)


def headless_port(
    service: Object, ip: str, port: int, protocol: str, evidence: Evidence
) -> Finding | None:
    """Explain that a client used the port of a headless Service instead of its targetPort.

    The name of such a Service resolves to its pods, so nothing translates the port.
    """
    if not is_headless(service):
        return None
    target_port = _open_target_port(service, ip, port, protocol, evidence)
    if target_port is None:
        return None
    finding = about_service(
        FindingKind.HEADLESS_PORT,
        service,
        cause=f"Service {label(service)} is headless",
        remedy=f"Connect to {name_of(service)}:{target_port}, or give the Service a ClusterIP",
    )
    open_ports = listens_on(ip, target_port, evidence)
    consequence = f"it does not map port {port} to its targetPort; {open_ports}"
    return causing(finding, consequence)


def _open_target_port(
    service: Object, ip: str, number: int, protocol: str, evidence: Evidence
) -> int | None:
    """Return the open port of the addressed pod to which the Service maps the probed port."""
    for port in ports_of(service):
        if (port["port"], protocol_of(port)) != (number, protocol):
            continue
        for endpoint in endpoints_of(service, port, evidence):
            if endpoint.ip == ip and not is_closed(ip, endpoint.port, protocol, evidence):
                return endpoint.port
    return None
