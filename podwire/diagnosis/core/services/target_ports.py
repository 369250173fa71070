"""Explains a Service that sends connections to a port on which its endpoints do not listen."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.diagnosis.core.services.images import missing_image
from podwire.diagnosis.core.services.listeners import (
    listens_on,
    owner_of,
    why_closed,
)
from podwire.diagnosis.core.services.membership import why_endpoint
from podwire.diagnosis.core.services.pod_duplicates import duplicate_at
from podwire.diagnosis.core.services.port_remedies import set_protocol, set_target_port
from podwire.diagnosis.core.services.selector_mistakes import (
    correct_selector,
    guess_by_name,
)
from podwire.diagnosis.core.services.sockets import is_closed, listeners_at, open_ports
from podwire.diagnosis.core.views.objects import (
    about_service,
    endpoints_of,
    kubectl,
    label,
    protocol_of,
    selected_pods,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.views.objects import Endpoint


def port_problem(service: Object, port: Object, evidence: Evidence) -> Finding | None:
    """Explain, without a probe, why a Service's port has no endpoints or one that is closed."""
    for endpoint in endpoints_of(service, port, evidence):
        if _is_certainly_closed(endpoint, protocol_of(port), evidence):
            return why_endpoint_closed(service, port, endpoint, evidence)
    return why_no_endpoints(service, evidence, port)


def _is_certainly_closed(endpoint: Endpoint, protocol: str, evidence: Evidence) -> bool:
    """Return whether the reported sockets prove that an endpoint refuses connections."""
    # Nodes report only TCP and UDP sockets.
    if protocol == "sctp" or not is_closed(endpoint.ip, endpoint.port, protocol, evidence):
        return False
    # The sockets may be another pod's.
    if duplicate_at(endpoint.ip, evidence):
        return False
    # A sidecar's rules can send the connection to another port.
    if evidence.owners[endpoint.ip].namespace["redirects"]:
        return False
    if listeners_at(endpoint.ip, evidence):
        return True
    # A pod without any listener may have sockets that its node does not report.
    pod = evidence.pods_by_address.get(endpoint.ip)
    return bool(pod and missing_image(pod, endpoint.port))


def why_endpoint_closed(
    service: Object, port: Object, endpoint: Endpoint, evidence: Evidence
) -> Finding:
    """Return the reason why nothing listens at an endpoint of a Service's port."""
    protocol = protocol_of(port)
    of_server = why_closed(endpoint.ip, endpoint.port, protocol, evidence)
    if of_server.kind != FindingKind.NO_LISTENER:
        return of_server

    # Nothing is wrong with the server, so the Service is to blame.
    if selector := service["spec"].get("selector"):
        settings = f"selector {format_labels(selector)}, targetPort {port.get('targetPort')}"
    else:
        settings = "no selector"
    cause = (
        f"Service {label(service)} ({settings}) sends to {protocol.upper()} port {endpoint.port}, "
        f"but {listens_on(endpoint.ip, endpoint.port, evidence)}"
    )
    endpoints = endpoints_of(service, port, evidence)
    closed = [other for other in endpoints if is_closed(other.ip, other.port, protocol, evidence)]
    if len(closed) == len(endpoints):
        remedy = _remedy_for_all_endpoints(service, port, endpoint, evidence)
        return about_service(FindingKind.TARGET_PORT, service, cause, remedy)

    cause += f"; the port is closed on {len(closed)} of {len(endpoints)} endpoints"
    open_ips = [other.ip for other in endpoints if other not in closed]
    if membership := why_endpoint(service, endpoint.ip, open_ips, evidence):
        cause += f"; {membership.reason}"
        return about_service(FindingKind.ENDPOINT_CLOSED, service, cause, membership.remedy)
    action = "Narrow the selector" if selector else "Change the endpoints"
    describe = kubectl("describe", service, "service")
    remedy = Remedy(f"{action} to exclude {owner_of(endpoint.ip, evidence)}; see", describe)
    return about_service(FindingKind.ENDPOINT_CLOSED, service, cause, remedy)


def _remedy_for_all_endpoints(
    service: Object, port: Object, endpoint: Endpoint, evidence: Evidence
) -> str:
    """Return the remedy for a port that is closed everywhere: its protocol, selector or number."""
    other_protocol = "udp" if protocol_of(port) == "tcp" else "tcp"
    if endpoint.port in open_ports(endpoint.ip, other_protocol, evidence):
        return set_protocol(service, port, other_protocol)
    pod = _pod_at(endpoint.ip, service, evidence)
    if service["spec"].get("selector") and (guesses := guess_by_name(service, evidence)):
        if guesses[0].pod not in selected_pods(service, evidence):
            return correct_selector(service, guesses, evidence)
        if pod and not listeners_at(endpoint.ip, evidence):
            return Remedy(
                "If the server is still starting, wait; a readinessProbe of its port would keep "
                "clients away until then. Otherwise, read its log",
                kubectl("logs", pod, ""),
            )
    return set_target_port(service, port, pod, evidence)


def _pod_at(ip: str, service: Object, evidence: Evidence) -> Object:
    """Return the pod behind an endpoint of a Service; it is empty if there is none."""
    if pod := evidence.pods_by_address.get(ip):
        return pod
    # That table lacks the pods with hostNetwork, because they share their node's address.
    for pod in selected_pods(service, evidence):
        if dig(pod, "status", "podIP") == ip:
            return pod
    return {}
