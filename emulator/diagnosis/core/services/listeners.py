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
    patch,
    port_key,
    ports_of,
    protocol_of,
    selected_pods,
    show,
    slices_of,
    subject,
)
from podwire.emulator.diagnosis.core.services.pods import LOAD_IMAGE, why_not_ready
from podwire.emulator.diagnosis.core.services.selection import (
    correct_selector,
    namesakes,
)
from podwire.emulator.diagnosis.core.services.sockets import (
    is_closed,
    listeners_at,
    open_ports,
    server_ports,
)
from podwire.emulator.host.oci.core.references import STAND_IN_DIGEST
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.objects import Endpoint
    from podwire.emulator.kube.counterfactuals import Path


# A failing probe or gate does not close a port.
_ONLY_UNREADY: Final = (FindingKind.POD_PROBE, FindingKind.POD_PROBE_FAMILY, FindingKind.POD_GATE)


def _owner(ip: str, evidence: Evidence) -> str:
    pod = evidence.pods_by_address.get(ip)
    return f"pod {label(pod)}" if pod else evidence.owners[ip].node


def _other_protocol(ip: str, port: int, protocol: str, evidence: Evidence) -> str:
    """Return the other one of TCP and UDP if the port is open for it, otherwise ""."""
    other = "udp" if protocol == "tcp" else "tcp"
    return other if port in open_ports(ip, other, evidence) else ""


def _listens_on(ip: str, port: int, protocol: str, evidence: Evidence) -> str:
    if other := _other_protocol(ip, port, protocol, evidence):
        return f"listens on port {port} for {other.upper()} only"
    ports = open_ports(ip, protocol, evidence)
    return f"listens on {listed(ports)}" if ports else f"listens on no {protocol.upper()} port"


def why_closed(ip: str, port: int, protocol: str, evidence: Evidence) -> Finding:
    """Return the reason why a port is closed, for which ``is_closed`` is true."""
    if found := server_problem(ip, port, protocol, evidence):
        return found
    cause = (
        f"Nothing listens on {protocol.upper()} port {port} of {_owner(ip, evidence)} ({ip}); "
        f"it {_listens_on(ip, port, protocol, evidence)}"
    )
    ports = open_ports(ip, protocol, evidence) if ip in evidence.pods_by_address else []
    remedy = f"Start a server on port {port}" + (
        f", or use port {ports[0]}" if len(ports) == 1 else ""
    )
    return _about_owner(FindingKind.NO_LISTENER, ip, cause, remedy, evidence)


def _about_owner(
    kind: FindingKind, ip: str, cause: str, remedy: str, evidence: Evidence
) -> Finding:
    pod, node = evidence.pods_by_address.get(ip), evidence.owners[ip].node
    about = subject("Pod", pod) if pod else Subject("Node", node)
    return Finding(kind, Depth.WORKLOAD, cause, remedy, about, node=node)


def server_problem(ip: str, port: int, protocol: str, evidence: Evidence) -> Finding | None:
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
        remedy = f"{LOAD_IMAGE} and recreate the pod, or use a built-in image"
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
    if found := server_problem(ip, number, protocol, evidence):
        return found
    name, owner = label(service), _owner(ip, evidence)
    listens = f"{owner} {_listens_on(ip, number, protocol, evidence)}"
    endpoints = endpoints_of(service, port, evidence)
    closed = [each for each in endpoints if is_closed(each.ip, each.port, protocol, evidence)]
    selector = ",".join(map("=".join, (service["spec"].get("selector") or {}).items()))
    by = f"selector {selector}" if selector else "manual endpoints"
    if 0 < len(closed) < len(endpoints):
        cause = (
            f"{len(closed)} of {len(endpoints)} endpoints of Service {name} ({by}) "
            f"{'does' if len(closed) == 1 else 'do'} not listen on port {number}: {listens}"
        )
        action = "Narrow the selector" if selector else "Change the endpoints"
        remedy = f"{action} to exclude {owner}; see: {kubectl('describe', service, 'service')}"
        return about_service(FindingKind.ENDPOINT_CLOSED, service, cause, remedy)
    field = f"targetPort {port.get('targetPort')}" if selector else f"port {number}"
    cause = (
        f"Service {name} ({by}, {field}) sends to {protocol.upper()} port {number}, but {listens}"
    )
    pod = evidence.pods_by_address.get(ip)
    if other := _other_protocol(ip, number, protocol, evidence):
        remedy = set_protocol(service, port, other)
    elif selector and (meant := namesakes(service, evidence)):
        remedy = correct_selector(service, meant, evidence)
    else:
        remedy = set_target_port(service, port, pod or _host_pod(service, ip, evidence), evidence)
    return about_service(FindingKind.TARGET_PORT, service, cause, remedy)


def _host_pod(service: Object, ip: str, evidence: Evidence) -> Object:
    pods = selected_pods(service, evidence)
    return next((each for each in pods if dig(each, "status", "podIP") == ip), {})


def set_protocol(service: Object, port: Object, protocol: str) -> str:
    """Return the remedy for a Service's port whose server uses another protocol."""
    ports, name = ports_of(service), protocol.upper()
    if any((each["port"], protocol_of(each)) == (port["port"], protocol) for each in ports):
        return f"Start a server for it, or remove the port; see: {show(service, 'service')}"
    path = "spec", "ports", ports.index(port), "protocol"
    return f"Set the port's protocol to {name}: {patch(service, 'service', path, name)}"


def set_target_port(service: Object, port: Object, pod: Object, evidence: Evidence) -> str:
    """Return the remedy for a Service's port that leads to no server of a pod."""
    numbers, slices = server_ports(service, port, pod, evidence), slices_of(service, evidence)
    if len(numbers) == 1 and service["spec"].get("selector"):
        path = "spec", "ports", ports_of(service).index(port), "targetPort"
        return f"Set targetPort to {numbers[0]}: {patch(service, 'service', path, numbers[0])}"
    if len(numbers) == len(slices) == 1:
        at = [*map(port_key, items(slices[0], "ports"))].index(port_key(port))
        action = f"Set the port of its endpoints to {numbers[0]}"
        return set_in_slice(slices[0], action, ("ports", at, "port"), numbers[0])
    see = kubectl("describe", service, "service")
    return f"Start a server on that port, or send to the port of the right server; see: {see}"


def set_in_slice(piece: Object, action: str, path: Path, value: object) -> str:
    """Return a remedy that sets a field of an EndpointSlice, unless it mirrors an Endpoints."""
    for owner in items(piece, "metadata", "ownerReferences"):
        if owner["kind"] == "Endpoints":
            source = {"metadata": piece["metadata"] | {"name": owner["name"]}}
            return f"{action}; see: {show(source, 'endpoints')}"
    return f"{action}: {patch(piece, 'endpointslice', path, value)}"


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
