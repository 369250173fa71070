"""Explains why a pod or a machine does not accept connections on a port."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.emulator.diagnosis.core.families import ANY_ADDRESS, version_of
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject, causing
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    endpoints_of,
    label,
    listed,
    ports_of,
    protocol_of,
    subject,
)
from podwire.emulator.diagnosis.core.services.pods import (
    LOAD_IMAGE,
    container_statuses,
    why_not_ready,
)
from podwire.emulator.diagnosis.core.services.sockets import is_closed, listeners_at, wrong_family
from podwire.emulator.host.oci.core.references import STAND_IN_DIGEST
from podwire.emulator.kube.apimachinery.objects import items, name_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object


# A failing probe or gate does not close a port.
_ONLY_UNREADY: Final = (FindingKind.POD_PROBE, FindingKind.POD_PROBE_FAMILY, FindingKind.POD_GATE)


def owner_of(ip: str, evidence: Evidence) -> str:
    """Name the pod or the machine that has an address."""
    pod = evidence.pods_by_address.get(ip)
    return f"pod {label(pod)}" if pod else evidence.owners[ip].node


def listens_on(ip: str, port: int, evidence: Evidence) -> str:
    """Describe the open ports of an address; first ``port``, if another protocol has it."""
    found = sorted(
        (e["port"] != port, e["protocol"], e["port"]) for e in listeners_at(ip, evidence)
    )
    shown = listed(f"{number}/{protocol.upper()}" for _, protocol, number in found)
    return f"{owner_of(ip, evidence)} listens on {shown or 'no port'}"


def why_closed(ip: str, port: int, protocol: str, evidence: Evidence) -> Finding:
    """Return the reason why a port is closed, for which ``is_closed`` is true."""
    bound = [
        e for e in listeners_at(ip, evidence) if (e["protocol"], e["port"]) == (protocol, port)
    ]
    pod, node = evidence.pods_by_address.get(ip), evidence.owners[ip].node
    owner, what = owner_of(ip, evidence), f"{protocol.upper()} port {port}"
    so = f"port {port} is closed on its IPv{version_of(ip)} address {ip}"
    if wrong := wrong_family(ip, port, bound):
        kind, remedy = FindingKind.LISTENER_FAMILY, wrong[1]
        cause = f"The server in {owner} {wrong[0]}"
    elif bound:
        kind = FindingKind.LISTENER_ADDRESS
        cause = f"The server in {owner} listens on {listed(e['address'] for e in bound)} only"
        remedy = f"Bind the server to {ANY_ADDRESS[version_of(ip)]}"
    elif pod and (image := missing_image(pod, port)):
        kind, so = FindingKind.STAND_IN, f"nothing listens on {what}"
        cause = f"Pod {label(pod)} runs a stand-in for the unavailable image {image}"
        remedy = f"{LOAD_IMAGE} and recreate the pod, or use a built-in image"
    elif pod and (problem := why_not_ready(pod, evidence)) and problem.kind not in _ONLY_UNREADY:
        return problem
    else:
        kind, so = FindingKind.NO_LISTENER, ""
        cause = f"Nothing listens on {what} of {owner} ({ip}); {listens_on(ip, port, evidence)}"
        remedy = f"Start a server on port {port}, or use an open port"
    about = subject("Pod", pod) if pod else Subject("Node", node)
    return causing(Finding(kind, Depth.WORKLOAD, cause, remedy, about, node=node), so)


def missing_image(pod: Object, port: int) -> str:
    """Return the image of a running stand-in that might have served the port; empty if none."""
    stand_ins = {
        each["name"]
        for each in container_statuses(pod)
        if each.get("imageID", "").endswith(STAND_IN_DIGEST) and "running" in each.get("state", {})
    }
    containers = [*items(pod, "spec", "containers"), *items(pod, "spec", "initContainers")]
    declaring = [
        c for c in containers if any(e["containerPort"] == port for e in items(c, "ports"))
    ]
    return next((e["image"] for e in declaring or containers if e["name"] in stand_ins), "")


def headless_port(service: Object, exchange: Exchange, evidence: Evidence) -> Finding | None:
    """Explain that a client used the port of a headless Service instead of its targetPort."""
    ip, number, protocol = exchange.address, exchange.port, exchange.protocol
    ports = (e for e in ports_of(service) if (e["port"], protocol_of(e)) == (number, protocol))
    targets = (
        e.port for port in ports for e in endpoints_of(service, port, evidence) if e.ip == ip
    )
    target = next((each for each in targets if not is_closed(ip, each, protocol, evidence)), None)
    if target is None or not is_headless(service):
        return None
    cause = f"Service {label(service)} is headless"
    so = f"it does not map port {number} to its targetPort; {listens_on(ip, target, evidence)}"
    remedy = f"Connect to {name_of(service)}:{target}, or give the Service a ClusterIP"
    return causing(about_service(FindingKind.HEADLESS_PORT, service, cause, remedy), so)
