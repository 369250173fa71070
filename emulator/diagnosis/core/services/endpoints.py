"""Explains why a Service has no endpoints, or ones that do not listen, and corrects its fields."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.base.text.typos import similar
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    causing,
    with_effect,
)
from podwire.emulator.diagnosis.core.objects import (
    SERVICE_NAME,
    about_service,
    condition,
    container_ports,
    endpoints_of,
    kubectl,
    label,
    last_warning,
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
from podwire.emulator.diagnosis.core.selectors import (
    ANY_NAMESPACE,
    WORKLOADS,
    candidates,
    pod_labels,
    selected,
)
from podwire.emulator.diagnosis.core.services.listeners import (
    listens_on,
    missing_image,
    owner_of,
    why_closed,
)
from podwire.emulator.diagnosis.core.services.pods import TRANSIENT, is_ready, why_not_ready
from podwire.emulator.diagnosis.core.services.sockets import (
    is_closed,
    listeners_at,
    open_ports,
    server_ports,
    serves,
)
from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.meta import service_versions

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.objects import Endpoint
    from podwire.emulator.kube.counterfactuals import Path

    # Selectors, each with a pod that it matches.
    Meant = list[tuple[Object, Object]]


def why_no_endpoints(
    service: Object, evidence: Evidence, port: Object | None = None
) -> Finding | None:
    """Return the reason why a Service, or one of its ports, has no endpoints; None if it has."""
    if service["spec"].get("type") == "ExternalName" or endpoints_of(service, port, evidence):
        return None
    if not service["spec"].get("selector"):
        return _no_selector(service, port, evidence)
    pods, effect = selected_pods(service, evidence), f"Service {label(service)} has no endpoints"
    active = [pod for pod in pods if not is_finished(pod)]
    has_pods = any("deletionTimestamp" not in pod["metadata"] for pod in active)
    selector = {"matchLabels": service["spec"]["selector"]}
    reasons = [
        _why_no_pods(kind, workload, evidence)
        for kind in (() if has_pods else WORKLOADS)
        for workload in selected(kind, namespace_of(service), selector, evidence)
    ]
    if reasons:
        first = min(reasons, key=lambda each: each.kind == FindingKind.SCALED_TO_ZERO)
    elif not pods:
        return _no_match(service, evidence)
    elif ready := [*filter(is_ready, active)]:
        return _not_listed(service, port, ready, evidence)
    else:
        problems = filter(None, (why_not_ready(pod, evidence) for pod in active or pods))
        first = min(problems, key=lambda each: each.kind in TRANSIENT)
    return with_effect(causing(first, effect), effect)


def _no_selector(service: Object, port: Object | None, evidence: Evidence) -> Finding:
    name, slices = label(service), slices_of(service, evidence)
    if port is not None and endpoints_of(service, None, evidence):
        offered = [each for piece in slices for each in items(piece, "ports")]
        cause = (
            f"Port {port['port']} of Service {name} has {_port_text(port)}, but the ports of its "
            f"manually created endpoints have {listed(map(_port_text, offered)) or 'none'}"
        )
        remedy = f"Use the same name and protocol in both; see: {show(slices[0], 'endpointslice')}"
        if len(offered) == len(slices) == len(ports_of(service)) == 1:
            same = offered[0] | {"name": port.get("name", ""), "protocol": port["protocol"]}
            remedy = _set_in_slice(slices[0], "Give it the Service's", ("ports",), [same])
        return about_service(FindingKind.ENDPOINTS_PORT_NAME, service, cause, remedy)
    if piece := next((each for each in slices if items(each, "endpoints")), None):
        cause = (
            f"Service {name} has no selector, and each endpoint of its EndpointSlice "
            f"{name_of(piece)} has conditions.ready false"
        )
        path = "endpoints", 0, "conditions", "ready"
        remedy = _set_in_slice(piece, "If its server works, mark an endpoint as ready", path, True)
        return about_service(FindingKind.ENDPOINTS_NOT_READY, service, cause, remedy)
    others = (e for e in service_versions(service) if e in evidence.versions)
    if any(endpoints_of(service, None, evidence.of_version(each)) for each in others):
        cause = f"Service {name} has no selector and no IPv{evidence.version} endpoints"
        remedy = f"Create an EndpointSlice of addressType IPv{evidence.version} for it"
        if name == "kubernetes":
            cause += ": the API server publishes only the cluster's primary family"
            command = patch(service, "service", ("spec", "ipFamilyPolicy"), "SingleStack")
            remedy = f"Restore its single family: {command}"
        return about_service(FindingKind.ENDPOINTS_FAMILY, service, cause, remedy)
    cause = f"Service {name} has no selector and no endpoints"
    see = Command("kubectl get endpointslices", ("-n", namespace_of(service), "--show-labels"))
    remedy = (
        f"Add a selector, or an EndpointSlice with {SERVICE_NAME}={name_of(service)}; see: {see}"
    )
    return about_service(FindingKind.NO_SELECTOR, service, cause, remedy)


def _port_text(port: Object) -> str:
    return f"the name '{port.get('name', '')}' and the protocol {protocol_of(port).upper()}"


def _why_no_pods(kind: str, workload: Object, evidence: Evidence) -> Finding:
    """Return the reason why a Deployment, StatefulSet or DaemonSet has no pods."""
    resource, status = kind.lower(), workload.get("status") or {}
    describe = kubectl("describe", workload, resource)
    failure = condition(workload, "ReplicaFailure").get("message") or last_warning(
        workload, evidence, "FailedCreate"
    )
    if workload["spec"].get("replicas") == 0:
        name, text = FindingKind.SCALED_TO_ZERO, "is scaled to 0 replicas"
        remedy = f"Scale it up: {kubectl('scale', workload, resource, '--replicas=1')}"
    elif failure:
        why = quoted(failure.rpartition("is forbidden: ")[2])
        name, text = FindingKind.PODS_NOT_CREATED, f"cannot create pods: {why}"
        remedy = f"Correct what rejects its pods; see: {describe}"
    elif workload["spec"].get("paused"):
        name, text = FindingKind.ROLLOUT_PAUSED, "is paused and has created no pods"
        remedy = f"Resume it: {kubectl('rollout resume', workload, resource)}"
    elif status.get("desiredNumberScheduled") == 0 and status.get("observedGeneration"):
        name, text = FindingKind.NO_MATCHING_NODE, "matches no node"
        remedy = f"Correct its node selector or tolerations; see: {describe}"
    else:
        name, text = FindingKind.POD_STARTING, "has not created its pods yet"
        remedy = f"Wait for it: {kubectl('rollout status', workload, resource)}"
    cause = f"{kind} {label(workload)} {text}"
    return Finding(name, Depth.WORKLOAD, cause, remedy, subject(kind, workload))


def _no_match(service: Object, evidence: Evidence) -> Finding:
    selector, namespace = service["spec"]["selector"], namespace_of(service)
    cause = f"Service {label(service)} selects {format_labels(selector)}, but "
    others = selected("Pod", ANY_NAMESPACE, {"matchLabels": selector}, evidence)
    if other := next((pod for pod in others if not is_finished(pod)), None):
        there = namespace_of(other)
        cause += f"namespace {namespace} has no such pod; "
        cause += f"{name_of(other)} has these labels in namespace {there}"
        remedy = f"Create the Service in namespace {there}, or the pods in {namespace}"
        return about_service(FindingKind.SELECTOR_NAMESPACE, service, cause, remedy)
    cause += "no pod matches"
    if meant := _namesakes(service, evidence) or _near_misses(service, evidence):
        cause += f"; {name_of(meant[0][1])} has {format_labels(pod_labels(meant[0][1]))}"
    remedy = _correct_selector(service, meant, evidence)
    return about_service(FindingKind.SELECTOR_MISMATCH, service, cause, remedy)


def _not_listed(
    service: Object, port: Object | None, pods: list[Object], evidence: Evidence
) -> Finding:
    """Explain why ready pods that a Service selects are not its endpoints."""
    for each in [port] if port else ports_of(service):
        target = each.get("targetPort")
        declared = [
            p for pod in pods for p in container_ports(pod) if protocol_of(p) == protocol_of(each)
        ]
        if isinstance(target, str) and all(p.get("name") != target for p in declared):
            has = listed(f"{p.get('name', 'unnamed')} ({p['containerPort']})" for p in declared)
            cause = (
                f"Service {label(service)} has the targetPort '{target}', but pod "
                f"{name_of(pods[0])} has no {protocol_of(each).upper()} port with that name; "
                f"it declares {has or 'none'}"
            )
            remedy = _set_target_port(service, each, pods[0], evidence)
            return about_service(FindingKind.TARGET_PORT_NAME, service, cause, remedy)
    cause = f"Pod {label(pods[0])} is ready, but not yet an endpoint of Service {label(service)}"
    remedy = f"Try again; if this persists, check the control plane with: {suggest('status')}"
    return about_service(FindingKind.ENDPOINTS_STALE, service, cause, remedy)


def port_problem(service: Object, port: Object, evidence: Evidence) -> Finding | None:
    """Explain why a Service's port has no endpoints, or one on which surely nothing listens."""
    protocol = protocol_of(port)
    for each in endpoints_of(service, port, evidence) if protocol != "sctp" else ():
        pod = evidence.pods_by_address.get(each.ip)
        # The sockets of a real container are not visible.
        is_visible = listeners_at(each.ip, evidence) or (pod and missing_image(pod, each.port))
        is_refused = is_visible and is_closed(each.ip, each.port, protocol, evidence)
        if is_refused and not evidence.owners[each.ip].namespace["redirects"]:
            return why_endpoint_closed(service, port, each, evidence)
    return why_no_endpoints(service, evidence, port)


def why_endpoint_closed(
    service: Object, port: Object, endpoint: Endpoint, evidence: Evidence
) -> Finding:
    """Return the reason why nothing listens at an endpoint of a Service's port."""
    ip, number, protocol = endpoint.ip, endpoint.port, protocol_of(port)
    if (found := why_closed(ip, number, protocol, evidence)).kind != FindingKind.NO_LISTENER:
        return found
    selector = service["spec"].get("selector") and format_labels(service["spec"]["selector"])
    by = f"selector {selector}, targetPort {port.get('targetPort')}" if selector else "no selector"
    cause = (
        f"Service {label(service)} ({by}) sends to {protocol.upper()} port {number}, "
        f"but {listens_on(ip, number, evidence)}"
    )
    endpoints = endpoints_of(service, port, evidence)
    closed = sum(is_closed(each.ip, each.port, protocol, evidence) for each in endpoints)
    kind, other = FindingKind.TARGET_PORT, "udp" if protocol == "tcp" else "tcp"
    if closed < len(endpoints):
        kind = FindingKind.ENDPOINT_CLOSED
        cause += f"; the port is closed on {closed} of {len(endpoints)} endpoints"
        action = "Narrow the selector" if selector else "Change the endpoints"
        see = kubectl("describe", service, "service")
        remedy = f"{action} to exclude {owner_of(ip, evidence)}; see: {see}"
    elif number in open_ports(ip, other, evidence):
        remedy = set_protocol(service, port, other)
    elif selector and (meant := _namesakes(service, evidence)):
        remedy = _correct_selector(service, meant, evidence)
    else:
        pods = (e for e in selected_pods(service, evidence) if dig(e, "status", "podIP") == ip)
        pod = evidence.pods_by_address.get(ip) or next(pods, {})
        remedy = _set_target_port(service, port, pod, evidence)
    return about_service(kind, service, cause, remedy)


def _namesakes(service: Object, evidence: Evidence) -> Meant:
    """Return the servers whose workload has the Service's name, or whose label has that value."""
    name, namespace = name_of(service), namespace_of(service)
    workloads = (evidence.get(kind, name, namespace) for kind in WORKLOADS)
    selectors = [dig(each, "spec", "selector", "matchLabels") for each in workloads]
    selectors += ({key: name} for key in service["spec"]["selector"])
    for labels in filter(None, selectors):
        pod = next(selected("Pod", namespace, {"matchLabels": labels}, evidence), None)
        if pod and all(serves(pod, each, evidence) for each in ports_of(service)):
            return [(labels, pod)]
    return []


def _near_misses(service: Object, evidence: Evidence) -> Meant:
    """Return the pods that a selector misses most narrowly, with their corresponding labels."""
    selector, near = service["spec"]["selector"], []
    for pod in candidates(namespace_of(service), selector.values(), evidence):
        labels = {
            k: v for k, v in pod_labels(pod).items() if k in selector or v in selector.values()
        }
        alike = sum(bool(similar(each, labels.values())) for each in selector.values())
        if alike and not is_finished(pod):
            near.append((2 * alike + len(labels.items() & selector.items()), labels, pod))
    best = max((score for score, _, _ in near), default=0)
    return [(labels, pod) for score, labels, pod in near if score == best]


def _correct_selector(service: Object, meant: Meant, evidence: Evidence) -> str:
    """Return a remedy; it sets the selector only if all these pods have it and serve the ports."""
    if meant and all(
        labels == meant[0][0] and all(serves(pod, each, evidence) for each in ports_of(service))
        for labels, pod in meant
    ):
        command = patch(service, "service", ("spec", "selector"), meant[0][0])
        return f"Correct the selector: {command}"
    see = Command("kubectl get pods", ("-n", namespace_of(service), "--show-labels"))
    return f"Start a pod with these labels, or correct the selector; compare: {see}"


def set_protocol(service: Object, port: Object, protocol: str) -> str:
    """Return the remedy for a Service's port whose server uses another protocol."""
    ports, name = ports_of(service), protocol.upper()
    if any((each["port"], protocol_of(each)) == (port["port"], protocol) for each in ports):
        return f"Start a server for it, or remove the port; see: {show(service, 'service')}"
    path = "spec", "ports", ports.index(port), "protocol"
    return f"Set the port's protocol to {name}: {patch(service, 'service', path, name)}"


def _set_target_port(service: Object, port: Object, pod: Object, evidence: Evidence) -> str:
    """Return the remedy for a Service's port that leads to no server of a pod."""
    numbers, slices = server_ports(service, port, pod, evidence), slices_of(service, evidence)
    if len(numbers) == 1 and service["spec"].get("selector"):
        path = "spec", "ports", ports_of(service).index(port), "targetPort"
        return f"Set targetPort to {numbers[0]}: {patch(service, 'service', path, numbers[0])}"
    if len(numbers) == len(slices) == 1:
        at = [*map(port_key, items(slices[0], "ports"))].index(port_key(port))
        action = f"Set the port of its endpoints to {numbers[0]}"
        return _set_in_slice(slices[0], action, ("ports", at, "port"), numbers[0])
    see = kubectl("describe", service, "service")
    return f"Start a server on that port, or send to the port of the right server; see: {see}"


def _set_in_slice(piece: Object, action: str, path: Path, value: object) -> str:
    """Return a remedy that sets a field of an EndpointSlice, unless it mirrors an Endpoints."""
    for owner in items(piece, "metadata", "ownerReferences"):
        if owner["kind"] == "Endpoints":
            source = {"metadata": piece["metadata"] | {"name": owner["name"]}}
            return f"{action}; see: {show(source, 'endpoints')}"
    return f"{action}: {patch(piece, 'endpointslice', path, value)}"
