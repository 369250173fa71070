"""Explains why a Service has no endpoints.

With a selector, the explanation follows the chain by which a Service gets its endpoints: a workload
creates pods, the selector matches them, they become ready, and the control plane lists them in an
EndpointSlice.  Without a selector, the user writes the EndpointSlices, so the mistake is in those.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.model.finding import FindingKind, causing, with_effect
from podwire.diagnosis.core.services.pods import TRANSIENT, is_ready, why_not_ready
from podwire.diagnosis.core.services.port_remedies import set_in_slice, set_target_port
from podwire.diagnosis.core.services.selector_mistakes import why_no_pod_matches
from podwire.diagnosis.core.services.workloads import why_no_pods
from podwire.diagnosis.core.views.objects import (
    SERVICE_NAME,
    about_service,
    container_ports,
    endpoints_of,
    label,
    listed,
    patch,
    ports_of,
    protocol_of,
    selected_pods,
    show,
    slices_of,
)
from podwire.emulator.base.commands import Command, advise, suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.kube.client.meta import service_versions

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding


def why_no_endpoints(
    service: Object, evidence: Evidence, port: Object | None = None
) -> Finding | None:
    """Return the reason why a Service, or one of its ports, has no endpoints; None if it has."""
    if service["spec"].get("type") == "ExternalName" or endpoints_of(service, port, evidence):
        return None
    if not service["spec"].get("selector"):
        return _why_no_manual_endpoints(service, port, evidence)

    pods = selected_pods(service, evidence)
    unfinished = [pod for pod in pods if not is_finished(pod)]
    # This includes a Service without pods.  One whose last pods are leaving has the same cause.
    are_all_leaving = all("deletionTimestamp" in pod["metadata"] for pod in unfinished)
    if are_all_leaving and (workload_problem := why_no_pods(service, evidence)):
        return _leaving_no_endpoints(workload_problem, service)
    if not pods:
        return why_no_pod_matches(service, evidence)
    if ready := list(filter(is_ready, unfinished)):
        return _why_not_listed(service, port, ready, evidence)
    return _leaving_no_endpoints(_why_none_is_ready(unfinished or pods, evidence), service)


def _leaving_no_endpoints(finding: Finding, service: Object) -> Finding:
    """Add to a finding about a pod or a workload that the Service therefore has no endpoints."""
    effect = f"Service {label(service)} has no endpoints"
    return with_effect(causing(finding, effect), effect)


def _why_none_is_ready(pods: list[Object], evidence: Evidence) -> Finding:
    """Return the problem of the first pod that has a lasting one, or else of the first pod."""
    problems = filter(None, (why_not_ready(pod, evidence) for pod in pods))
    return min(problems, key=lambda problem: problem.kind in TRANSIENT)


def _why_not_listed(
    service: Object, port: Object | None, ready_pods: list[Object], evidence: Evidence
) -> Finding:
    """Explain why ready pods that a Service selects are not its endpoints."""
    ports = [port] if port else ports_of(service)
    for candidate in ports:
        if finding := _unknown_target_port(service, candidate, ready_pods, evidence):
            return finding
    pod = ready_pods[0]
    cause = f"Pod {label(pod)} is ready, but not yet an endpoint of Service {label(service)}"
    remedy = advise(
        Remedy("Try again; if this persists, check the control plane with", suggest("status")),
        in_browser="Try again; if this persists, check the control plane on the map",
    )
    return about_service(FindingKind.ENDPOINTS_STALE, service, cause, remedy)


def _unknown_target_port(
    service: Object, port: Object, pods: list[Object], evidence: Evidence
) -> Finding | None:
    """Explain a targetPort with a name that none of the pods declares."""
    target, protocol = port.get("targetPort"), protocol_of(port)
    if not isinstance(target, str):
        return None
    declared = []
    for pod in pods:
        for container_port in container_ports(pod):
            if protocol_of(container_port) != protocol:
                continue
            if container_port.get("name") == target:
                return None
            name = container_port.get("name", "unnamed")
            declared.append(f"{name} ({container_port['containerPort']})")
    cause = (
        f"Service {label(service)} has the targetPort '{target}', but pod {name_of(pods[0])} has "
        f"no {protocol.upper()} port with that name; it declares {listed(declared) or 'none'}"
    )
    remedy = set_target_port(service, port, pods[0], evidence)
    return about_service(FindingKind.TARGET_PORT_NAME, service, cause, remedy)


def _why_no_manual_endpoints(service: Object, port: Object | None, evidence: Evidence) -> Finding:
    """Explain why a Service without a selector has no endpoints."""
    if port is not None and endpoints_of(service, None, evidence):
        return _port_name_mismatch(service, port, evidence)
    for endpoint_slice in slices_of(service, evidence):
        if items(endpoint_slice, "endpoints"):
            return _no_ready_endpoint(service, endpoint_slice)
    for version in service_versions(service):
        if version not in evidence.versions:
            continue
        if endpoints_of(service, None, evidence.of_version(version)):
            return _endpoints_of_other_version(service, evidence.version)

    cause = f"Service {label(service)} has no selector and no endpoints"
    options = ("-n", namespace_of(service), "--show-labels")
    remedy = Remedy(
        f"Add a selector, or an EndpointSlice with {SERVICE_NAME}={name_of(service)}; see",
        Command("kubectl get endpointslices", options),
    )
    return about_service(FindingKind.NO_SELECTOR, service, cause, remedy)


def _port_name_mismatch(service: Object, port: Object, evidence: Evidence) -> Finding:
    """Explain endpoints whose ports differ from a Service's port in their name or protocol."""
    slices = slices_of(service, evidence)
    slice_ports = []
    for endpoint_slice in slices:
        slice_ports += items(endpoint_slice, "ports")
    cause = (
        f"Port {port['port']} of Service {label(service)} has {_describe_port(port)}, but the "
        "ports of its manually created endpoints have "
        f"{listed(map(_describe_port, slice_ports)) or 'none'}"
    )
    if len(slice_ports) == len(slices) == len(ports_of(service)) == 1:
        corrected = slice_ports[0] | {"name": port.get("name", ""), "protocol": port["protocol"]}
        remedy = set_in_slice(
            slices[0], advice="Give it the Service's", path=("ports",), value=[corrected]
        )
    else:
        remedy = Remedy(
            "Use the same name and protocol in both; see", show(slices[0], "endpointslice")
        )
    return about_service(FindingKind.ENDPOINTS_PORT_NAME, service, cause, remedy)


def _describe_port(port: Object) -> str:
    return f"the name '{port.get('name', '')}' and the protocol {protocol_of(port).upper()}"


def _no_ready_endpoint(service: Object, endpoint_slice: Object) -> Finding:
    """Explain an EndpointSlice whose endpoints are all marked as not ready."""
    cause = (
        f"Service {label(service)} has no selector, and each endpoint of its EndpointSlice "
        f"{name_of(endpoint_slice)} has conditions.ready false"
    )
    remedy = set_in_slice(
        endpoint_slice,
        advice="If its server works, mark an endpoint as ready",
        path=("endpoints", 0, "conditions", "ready"),
        value=True,
    )
    return about_service(FindingKind.ENDPOINTS_NOT_READY, service, cause, remedy)


def _endpoints_of_other_version(service: Object, version: int) -> Finding:
    """Explain a dual-stack Service that has endpoints, but none of this IP version."""
    cause = f"Service {label(service)} has no selector and no IPv{version} endpoints"
    if label(service) == "kubernetes":
        cause += ": the API server publishes only the cluster's primary family"
        command = patch(service, "service", ("spec", "ipFamilyPolicy"), "SingleStack")
        remedy: str = Remedy("Restore its single family", command)
    else:
        remedy = f"Create an EndpointSlice of addressType IPv{version} for it"
    return about_service(FindingKind.ENDPOINTS_FAMILY, service, cause, remedy)
