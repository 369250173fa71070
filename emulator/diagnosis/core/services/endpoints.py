"""Explains why a Service has no endpoints."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    causing,
    with_effect,
)
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    condition,
    container_ports,
    endpoints_of,
    has_finished,
    kubectl,
    label,
    last_warning,
    listed,
    protocol_of,
    quoted,
    selected_pods,
    selects,
    similar,
    slices_of,
    subject,
)
from podwire.emulator.diagnosis.core.services.other_family import endpoints_of_other_family
from podwire.emulator.diagnosis.core.services.pods import TRANSIENT, why_not_ready
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

WORKLOADS: Final = ("Deployment", "StatefulSet", "DaemonSet")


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
        return _unknown_port_name(service, port, ready) or about_service(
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
        names = listed(f"'{p.get('name', '')}'" for each in slices for p in items(each, "ports"))
        cause = (
            f"Port {port['port']} of Service {name} has the name '{port.get('name', '')}', "
            f"but its manually created endpoints have {names or 'no ports'}"
        )
        remedy = "Give the port the same name in the Service and in its endpoints"
        return about_service(FindingKind.ENDPOINTS_PORT_NAME, service, cause, remedy)
    if any(items(each, "endpoints") for each in slices):
        cause = f"Service {name} has no selector, and none of its manual endpoints is marked ready"
        remedy = "Mark an endpoint as ready"
        return about_service(FindingKind.ENDPOINTS_NOT_READY, service, cause, remedy)
    if found := endpoints_of_other_family(service, evidence):
        return found
    cause = f"Service {name} has no selector and no endpoints"
    remedy = f"Add a selector, or create an EndpointSlice: {kubectl('edit', service, 'service')}"
    return about_service(FindingKind.NO_SELECTOR, service, cause, remedy)


def _no_replicas(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why the workload whose pods the Service would select has none."""
    effect = f"Service {label(service)} has no endpoints"
    found = [
        why_no_pods(kind, workload, evidence)
        for kind in WORKLOADS
        for workload in evidence.all(kind)
        if namespace_of(workload) == namespace_of(service)
        and selects(service["spec"]["selector"], dig(workload, "spec", "template", "metadata"))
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
    name, wanted = label(service), _pairs(selector)
    pods = [pod for pod in evidence.all("Pod") if not has_finished(pod)]
    if other := next((pod for pod in pods if selects(selector, pod["metadata"])), None):
        there = namespace_of(other)
        cause = (
            f"Service {name} selects {wanted}, but namespace {namespace} has no such pod; "
            f"{name_of(other)} has these labels in namespace {there}"
        )
        remedy = f"Create the Service in namespace {there}, or the pods in {namespace}"
        return about_service(FindingKind.SELECTOR_NAMESPACE, service, cause, remedy)
    near = [(*_nearest(selector, p), p) for p in pods if namespace_of(p) == namespace]
    score, labels, pod = max(near, key=lambda each: each[0], default=(0, {}, service))
    cause = f"Service {name} selects {wanted}, but no pod matches"
    if not score:
        show = Command("kubectl get pods", ("-n", namespace, "--show-labels"))
        remedy = f"Start a pod with these labels, or correct the selector; compare: {show}"
        return about_service(FindingKind.SELECTOR_MISMATCH, service, cause, remedy)
    lacks = [key for key in selector if key not in labels and not similar(key, labels)]
    cause += f"; {name_of(pod)} has {_pairs(labels)}"
    cause += f" and no label {listed(lacks)}" if lacks else ""
    remedy = f"Correct the selector: {kubectl('set selector', service, 'service', _pairs(labels))}"
    return about_service(FindingKind.SELECTOR_MISMATCH, service, cause, remedy)


def _nearest(selector: Object, pod: Object) -> tuple[int, Object]:
    """Return how nearly a pod matches a selector (0: not at all), and its corresponding labels."""
    labels = pod["metadata"].get("labels") or {}
    score, found = 0, {}
    for key, value in selector.items():
        same_value = [each for each in labels if labels[each] == value and each not in selector]
        if labels.get(key) == value:
            score += 3
        elif key in labels:
            score += 2 if similar(value, [labels[key]]) else 0
        elif same_value:
            key = similar(key, same_value) or same_value[0]
            score += 2
        else:
            continue
        found[key] = labels[key]
    return score, found


def _unknown_port_name(service: Object, port: Object | None, pods: list[Object]) -> Finding | None:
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
            remedy = f"Correct the targetPort: {kubectl('edit', service, 'service')}"
            return about_service(FindingKind.TARGET_PORT_NAME, service, cause, remedy)
    return None
