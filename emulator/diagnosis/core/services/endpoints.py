"""Explains why a Service has no endpoints."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.commands import Command, suggest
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
    has_finished,
    kubectl,
    label,
    last_warning,
    listed,
    ports_of,
    protocol_of,
    quoted,
    selected_pods,
    show,
    similar,
    slices_of,
    subject,
)
from podwire.emulator.diagnosis.core.selectors import (
    ANY_NAMESPACE,
    WORKLOADS,
    selected,
)
from podwire.emulator.diagnosis.core.services.listeners import set_in_slice, set_target_port
from podwire.emulator.diagnosis.core.services.other_family import endpoints_of_other_family
from podwire.emulator.diagnosis.core.services.pods import TRANSIENT, why_not_ready
from podwire.emulator.diagnosis.core.services.selection import (
    correct_selector,
    namesakes,
    near_misses,
)
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object


def why_no_endpoints(
    service: Object, evidence: Evidence, port: Object | None = None
) -> Finding | None:
    """Return the reason why a Service, or one of its ports, has no endpoints; None if it has."""
    if service["spec"].get("type") == "ExternalName" or endpoints_of(service, port, evidence):
        return None
    if not service["spec"].get("selector"):
        return _no_selector(service, port, evidence)
    pods = selected_pods(service, evidence)
    active = [pod for pod in pods if not has_finished(pod)]
    if not any("deletionTimestamp" not in pod["metadata"] for pod in active):
        if found := _no_replicas(service, evidence):
            return found
        if not pods:
            return _no_match(service, evidence)
    pods = active or pods
    reasons = [why_not_ready(pod, evidence) for pod in pods]
    ready = [pod for pod, reason in zip(pods, reasons, strict=True) if reason is None]
    if ready:
        return _unknown_port_name(service, port, ready, evidence) or about_service(
            FindingKind.ENDPOINTS_STALE,
            service,
            f"Service {label(service)} has no endpoints although pod {label(ready[0])} is ready: "
            "the EndpointSlice controller has not added it yet",
            f"Try again; if this persists, check the control plane with: {suggest('status')}",
        )
    first = min(filter(None, reasons), key=lambda each: each.kind in TRANSIENT)
    effect = f"Service {label(service)} has no endpoints"
    count = f" (none of its {len(pods)} pods is ready)" if len(pods) > 1 else ""
    return with_effect(causing(first, effect + count), effect)


def _pairs(labels: Object) -> str:
    return ",".join(f"{key}={value}" for key, value in labels.items())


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
            remedy = set_in_slice(slices[0], "Give it the Service's", ("ports",), [same])
        return about_service(FindingKind.ENDPOINTS_PORT_NAME, service, cause, remedy)
    if piece := next((each for each in slices if items(each, "endpoints")), None):
        cause = (
            f"Service {name} has no selector, and each endpoint of its EndpointSlice "
            f"{name_of(piece)} has conditions.ready false"
        )
        path = "endpoints", 0, "conditions", "ready"
        remedy = set_in_slice(piece, "If its server works, mark an endpoint as ready", path, True)
        return about_service(FindingKind.ENDPOINTS_NOT_READY, service, cause, remedy)
    if found := endpoints_of_other_family(service, evidence):
        return found
    cause = f"Service {name} has no selector and no endpoints"
    see = Command("kubectl get endpointslices", ("-n", namespace_of(service), "--show-labels"))
    remedy = (
        f"Add a selector, or an EndpointSlice with {SERVICE_NAME}={name_of(service)}; see: {see}"
    )
    return about_service(FindingKind.NO_SELECTOR, service, cause, remedy)


def _port_text(port: Object) -> str:
    return f"the name '{port.get('name', '')}' and the protocol {protocol_of(port).upper()}"


def _no_replicas(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why the workload whose pods the Service would select has none."""
    effect = f"Service {label(service)} has no endpoints"
    selector = {"matchLabels": service["spec"]["selector"]}
    found = [
        why_no_pods(kind, workload, evidence)
        for kind in WORKLOADS
        for workload in selected(kind, namespace_of(service), selector, evidence)
    ]
    if not found:
        return None
    first = min(found, key=lambda each: each.kind == FindingKind.SCALED_TO_ZERO)
    return with_effect(causing(first, effect), effect)


def why_no_pods(kind: str, workload: Object, evidence: Evidence) -> Finding:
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
    cause = f"Service {label(service)} selects {_pairs(selector)}, but "
    others = selected("Pod", ANY_NAMESPACE, {"matchLabels": selector}, evidence)
    if other := next((pod for pod in others if not has_finished(pod)), None):
        there = namespace_of(other)
        cause += f"namespace {namespace} has no such pod; "
        cause += f"{name_of(other)} has these labels in namespace {there}"
        remedy = f"Create the Service in namespace {there}, or the pods in {namespace}"
        return about_service(FindingKind.SELECTOR_NAMESPACE, service, cause, remedy)
    cause += "no pod matches"
    meant = namesakes(service, evidence) or near_misses(service, evidence)
    if meant:
        labels, pod = meant[0]
        lacks = [key for key in selector if key not in labels and not similar(key, labels)]
        cause += f"; {name_of(pod)} has {_pairs(labels)}"
        cause += f" and no label {listed(lacks)}" if lacks else ""
    remedy = correct_selector(service, meant, evidence)
    return about_service(FindingKind.SELECTOR_MISMATCH, service, cause, remedy)


def _unknown_port_name(
    service: Object, port: Object | None, pods: list[Object], evidence: Evidence
) -> Finding | None:
    ports = items(service, "spec", "ports") if port is None else [port]
    for each in ports:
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
            remedy = set_target_port(service, each, pods[0], evidence)
            return about_service(FindingKind.TARGET_PORT_NAME, service, cause, remedy)
    return None
