"""Explains why an endpoint does not accept connections."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.families import ANY_ADDRESS, version_of
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject, causing
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    endpoints_of,
    is_headless,
    kubectl,
    label,
    listed,
    protocol_of,
    subject,
)
from podwire.emulator.diagnosis.core.services.pods import why_not_ready
from podwire.emulator.host.oci.core.references import STAND_IN_DIGEST
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.objects import Endpoint
    from podwire.emulator.host.control.node_state import Listener


# A failing probe or gate does not close a port.
_ONLY_UNREADY: Final = (FindingKind.POD_PROBE, FindingKind.POD_PROBE_FAMILY, FindingKind.POD_GATE)


def listeners_at(ip: str, evidence: Evidence) -> list[Listener]:
    """Return the listeners in the network namespace that has an address."""
    owner = evidence.owners.get(ip)
    return owner.namespace["listeners"] if owner else []


def is_closed(ip: str, port: int, protocol: str, evidence: Evidence) -> bool:
    """Whether a pod or machine has the address, and no socket that accepts the port."""
    return ip in evidence.owners and not any(
        (each["protocol"], each["port"]) == (protocol, port) and _accepts(each, ip)
        for each in listeners_at(ip, evidence)
    )


def _accepts(listener: Listener, ip: str) -> bool:
    if listener["address"] == "::":
        return version_of(ip) == 6 or not listener.get("v6only")
    return listener["address"] in (ip, ANY_ADDRESS[version_of(ip)])


def _open_ports(ip: str, protocol: str, evidence: Evidence) -> list[int]:
    ports = {each["port"] for each in listeners_at(ip, evidence) if each["protocol"] == protocol}
    return sorted(ports)


def _owner(ip: str, evidence: Evidence) -> str:
    pod = evidence.pods_by_address.get(ip)
    return f"pod {label(pod)}" if pod else evidence.owners[ip].node


def _other_protocol(ip: str, port: int, protocol: str, evidence: Evidence) -> str:
    """Return the other one of TCP and UDP if the port is open for it, otherwise ""."""
    other = "udp" if protocol == "tcp" else "tcp"
    return other if port in _open_ports(ip, other, evidence) else ""


def _listens_on(ip: str, port: int, protocol: str, evidence: Evidence) -> str:
    if other := _other_protocol(ip, port, protocol, evidence):
        return f"listens on port {port} for {other.upper()} only"
    ports = _open_ports(ip, protocol, evidence)
    return f"listens on {listed(ports)}" if ports else f"listens on no {protocol.upper()} port"


def why_closed(ip: str, port: int, protocol: str, evidence: Evidence) -> Finding:
    """Return the reason why a port is closed, for which ``is_closed`` is true."""
    if found := _server_problem(ip, port, protocol, evidence):
        return found
    cause = (
        f"Nothing listens on {protocol.upper()} port {port} of {_owner(ip, evidence)} ({ip}); "
        f"it {_listens_on(ip, port, protocol, evidence)}"
    )
    ports = [each for each in _open_ports(ip, protocol, evidence) if each != port]
    remedy = f"Start a server on port {port}" + (f", or use port {ports[0]}" if ports else "")
    return _about_owner(FindingKind.NO_LISTENER, ip, cause, remedy, evidence)


def _about_owner(
    kind: FindingKind, ip: str, cause: str, remedy: str, evidence: Evidence
) -> Finding:
    pod, node = evidence.pods_by_address.get(ip), evidence.owners[ip].node
    about = subject("Pod", pod) if pod else Subject("Node", node)
    return Finding(kind, Depth.WORKLOAD, cause, remedy, about, node=node)


def _server_problem(ip: str, port: int, protocol: str, evidence: Evidence) -> Finding | None:
    """Explain a closed port for which the client and the Service are not responsible."""
    bound = [
        each["address"]
        for each in listeners_at(ip, evidence)
        if (each["protocol"], each["port"]) == (protocol, port)
    ]
    version = version_of(ip)
    other = 4 if version == 6 else 6
    pod, server = evidence.pods_by_address.get(ip), f"The server in {_owner(ip, evidence)}"
    if ANY_ADDRESS[other] in bound:
        kind = FindingKind.LISTENER_FAMILY
        cause = f"{server} listens on {ANY_ADDRESS[other]} for IPv{other} only"
        so = f"port {port} is closed on its IPv{version} address {ip}"
        remedy = f"Make the server also listen on {join_host_port(ANY_ADDRESS[version], port)}"
    elif bound:
        kind, cause = FindingKind.LISTENER_ADDRESS, f"{server} listens on {listed(bound)} only"
        so = f"port {port} is closed on its address {ip}"
        remedy = f"Bind the server to {ANY_ADDRESS[version]}"
    elif pod and (image := missing_image(pod, port)):
        kind = FindingKind.STAND_IN
        cause = f"Pod {label(pod)} runs a stand-in for the unavailable image {image}"
        so = f"nothing listens on {protocol.upper()} port {port}"
        remedy = (
            "Load the image with 'podwire images load', set 'images: {source: local}' in the "
            "cluster file and recreate the pod, or use a built-in image"
        )
    else:
        problem = why_not_ready(pod, evidence) if pod else None
        return None if problem and problem.kind in _ONLY_UNREADY else problem
    return causing(_about_owner(kind, ip, cause, remedy, evidence), so)


def missing_image(pod: Object, port: int) -> str:
    """Return the image of a running stand-in that might have served the port; empty if none."""
    status, spec = pod["status"], pod["spec"]
    stand_ins = {
        each["name"]
        for each in (*status.get("containerStatuses", ()), *status.get("initContainerStatuses", ()))
        if each.get("imageID", "").endswith(STAND_IN_DIGEST) and "running" in each.get("state", {})
    }
    if not stand_ins:
        return ""
    containers = [*spec["containers"], *spec.get("initContainers", ())]
    declaring = [each for each in containers if port in _declared_ports(each)]
    images = (each["image"] for each in declaring or containers if each["name"] in stand_ins)
    return next(images, "")


def _declared_ports(container: Object) -> list[int]:
    return [each.get("containerPort") for each in container.get("ports") or ()]


def why_endpoint_closed(
    service: Object, port: Object, endpoint: Endpoint, evidence: Evidence
) -> Finding:
    """Return the reason why nothing listens at an endpoint of a Service's port."""
    ip, number, protocol = endpoint.ip, endpoint.port, protocol_of(port)
    if found := _server_problem(ip, number, protocol, evidence):
        return found
    name, listens = label(service), _listens_on(ip, number, protocol, evidence)
    endpoints = endpoints_of(service, port, evidence)
    closed = [each for each in endpoints if is_closed(each.ip, each.port, protocol, evidence)]
    edit = kubectl("edit", service, "service")
    is_manual = not service["spec"].get("selector")
    if 0 < len(closed) < len(endpoints):
        cause = (
            f"{len(closed)} of {len(endpoints)} endpoints of Service {name} "
            f"{'does' if len(closed) == 1 else 'do'} not listen on port {number}: "
            f"{_owner(ip, evidence)} {listens}"
        )
        remedy = f"Narrow the selector so that it excludes {_owner(ip, evidence)}: {edit}"
        remedy = f"Remove {ip} from the Service's endpoints" if is_manual else remedy
        return about_service(FindingKind.ENDPOINT_CLOSED, service, cause, remedy)
    cause = f"Service {name} sends to {protocol.upper()} port {number}, but "
    cause += f"{_owner(ip, evidence)} {listens}"
    ports = _open_ports(ip, protocol, evidence)
    if _other_protocol(ip, number, protocol, evidence):
        remedy = f"Correct the protocol of the Service's port: {edit}"
    elif not ports:
        remedy = f"Start a server on port {number} in {_owner(ip, evidence)}"
    elif is_manual:
        remedy = f"Set the port of the Service's endpoints to {ports[0]}"
    elif isinstance(port.get("targetPort"), str):
        remedy = f"Set the containerPort named '{port['targetPort']}' to {ports[0]}"
    else:
        remedy = f"Set targetPort to {ports[0]}: {edit}"
    return about_service(FindingKind.TARGET_PORT, service, cause, remedy)


def headless_port(service: Object, ip: str, port: Object, evidence: Evidence) -> Finding | None:
    """Explain that a client used the port of a headless Service instead of its targetPort."""
    endpoint = next((each for each in endpoints_of(service, port, evidence) if each.ip == ip), None)
    if not is_headless(service) or endpoint is None or endpoint.port == port["port"]:
        return None
    if is_closed(ip, endpoint.port, protocol_of(port), evidence):
        return None
    cause = f"Service {label(service)} is headless"
    so = (
        f"it does not map port {port['port']} to its targetPort; {_owner(ip, evidence)} listens "
        f"on {endpoint.port}"
    )
    remedy = f"Connect to {name_of(service)}:{endpoint.port}, or give the Service a ClusterIP"
    return causing(about_service(FindingKind.HEADLESS_PORT, service, cause, remedy), so)
