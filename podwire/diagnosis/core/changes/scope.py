"""Collects the objects, names, addresses and network namespaces that a failure involves."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Depth, FindingKind, Subject
from podwire.diagnosis.core.packets.journey import ROOT, journey_of, place_of
from podwire.diagnosis.core.services.addresses import frontend_of, is_outside, services_at
from podwire.diagnosis.core.views.objects import (
    external_addresses,
    machine_of,
    selected_pods,
    selected_workloads,
    subject,
)
from podwire.diagnosis.core.views.places import place_with
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.diagnosis.core.views.selectors import WORKLOADS
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_messages import Step

# Replicas have the same settings, so a few of them represent a Service's pods.
MAX_PODS_PER_SERVICE: Final = 16
_OF_SCHEDULING: Final = (FindingKind.POD_UNSCHEDULABLE, FindingKind.NO_MATCHING_NODE)
_OF_RULES: Final = (FindingKind.RULE_CONFLICT, FindingKind.MISROUTED, FindingKind.REDIRECT_LOOP)
# The fields of a pod's spec, at any depth, that name other objects: their kind and the name's key.
_REFERENCES: Final = {
    "configMap": ("ConfigMap", "name"),
    "configMapRef": ("ConfigMap", "name"),
    "configMapKeyRef": ("ConfigMap", "name"),
    "secret": ("Secret", "secretName"),
    "secretRef": ("Secret", "name"),
    "secretKeyRef": ("Secret", "name"),
    "persistentVolumeClaim": ("PersistentVolumeClaim", "claimName"),
}


@dataclass
class Scope:
    """What a failure involves."""

    # The pods and Services on the path, and whatever they are made from or belong to.
    subjects: set[Subject] = field(default_factory=set)
    pods: list[Object] = field(default_factory=list)
    services: list[Object] = field(default_factory=list)
    # What the client asked for, even if nothing has it any more: host names and Services' names.
    hosts: set[str] = field(default_factory=set)
    addresses: set[str] = field(default_factory=set)
    ports: set[int] = field(default_factory=set)
    # The devices that the packets passed in each network namespace, by machine and namespace.
    places: dict[tuple[str, str], set[str]] = field(default_factory=dict)
    # Where the packets ended.
    ends: set[tuple[str, str]] = field(default_factory=set)
    # Whether packets are lost, a lookup fails, the client uses an external address, or a pod finds
    # no node.
    needs_network: bool = False
    needs_dns: bool = False
    needs_balancer: bool = False
    needs_scheduler: bool = False
    # Whether the rules of an HTTP proxy send the request to a wrong place.
    is_misrouted: bool = False

    @property
    def machines(self) -> set[str]:
        """The machines on the path."""
        return {machine for machine, _ in self.places}


def scope_of(finding: Finding, attempt: Attempt | None, evidence: Evidence) -> Scope:
    """Return the scope of a finding, and of the attempt that it explains, if there is one."""
    scope = Scope()
    _add_subject(scope, finding, evidence)
    if attempt is not None:
        for tier in (attempt, *attempt.tiers):
            _add_attempt(scope, tier, evidence)
    return scope


def _add_subject(scope: Scope, finding: Finding, evidence: Evidence) -> None:
    about = finding.subject
    scope.subjects.add(about)
    scope.needs_dns = finding.kind.startswith("dns-")
    scope.needs_scheduler = finding.kind in _OF_SCHEDULING
    scope.is_misrouted = finding.kind in _OF_RULES
    obj = evidence.get(*about)
    if obj and about.kind == "Service":
        _add_service(scope, obj, evidence)
    elif obj and about.kind == "Pod":
        _add_pod(scope, obj, evidence)
    elif obj and about.kind in WORKLOADS:
        scope.subjects.update(references_of(dig(obj, "spec", "template"), about.namespace))
    if finding.depth < Depth.WORKLOAD:
        scope.needs_network = finding.depth >= Depth.CONFIGURATION and not scope.needs_dns
        for machine in filter(None, (finding.node, finding.peer)):
            scope.places.setdefault((machine, ROOT), set())
            scope.ends.add((machine, ROOT))
            scope.subjects.add(Subject("Node", machine))


def _add_attempt(scope: Scope, attempt: Attempt, evidence: Evidence) -> None:
    client, target = attempt.client, attempt.destination
    if pod := evidence.get("Pod", client.pod, client.namespace):
        _add_pod(scope, pod, evidence)
    scope.hosts.add(target.host)
    scope.subjects.add(Subject(target.kind, target.name, target.namespace))
    name, _, domain = target.host.partition(".")
    named = Subject("Service", name, domain.partition(".")[0] or client.namespace)
    scope.subjects.add(named)
    if service := evidence.get(*named):
        _add_service(scope, service, evidence)

    has_lookup_failed = bool(attempt.lookup and attempt.lookup.error)
    scope.needs_dns |= has_lookup_failed
    for exchange in (*attempt.exchanges, *attempt.losses):
        if exchange.purpose != "lookup" or exchange.failed:
            _add_exchange(scope, exchange, evidence)
            scope.needs_balancer |= is_outside(client, evidence)


def _add_exchange(scope: Scope, exchange: Exchange, evidence: Evidence) -> None:
    scope.addresses.update(filter(None, (exchange.address, exchange.endpoint)))
    scope.ports.add(exchange.port)
    scope.needs_dns |= exchange.purpose == "lookup"
    frontend = frontend_of(exchange, evidence)
    for service in [frontend.service] if frontend else services_at(exchange.address, evidence):
        _add_service(scope, service, evidence)
        scope.needs_balancer |= exchange.address in external_addresses(service)
    receiver, _ = exchange.receiver
    if pod := evidence.pods_by_address.get(receiver):
        _add_pod(scope, pod, evidence)
    if not exchange.failed:
        return

    journey = journey_of(exchange)
    for step in journey.steps:
        _add_step(scope, step)
    if journey.end is None:
        return
    scope.ends.add(place_of(journey.end))
    if exchange.result != "refused":
        scope.needs_network = True
        # The packet did not get there, perhaps because of a change there.
        if place := place_with(evidence, receiver):
            scope.places.setdefault((place.node, ROOT), set())
            scope.places.setdefault((place.node, place.state["name"]), set())


def _add_step(scope: Scope, step: Step) -> None:
    scope.places.setdefault(place_of(step), set()).update((step["device"], step["in_device"]))
    scope.subjects.add(Subject("Node", step["node"]))
    for header in filter(None, (step["header"], step["outer"])):
        scope.addresses.update((header["src"], header["dst"]))
    if step["next_hop"]:
        scope.addresses.add(step["next_hop"])


def _add_service(scope: Scope, service: Object, evidence: Evidence) -> None:
    if any(known is service for known in scope.services):
        return
    scope.services.append(service)
    scope.subjects.add(subject("Service", service))
    for pod in selected_pods(service, evidence)[:MAX_PODS_PER_SERVICE]:
        _add_pod(scope, pod, evidence)
    for kind, workload in selected_workloads(service, evidence):
        scope.subjects.add(subject(kind, workload))


def _add_pod(scope: Scope, pod: Object, evidence: Evidence) -> None:
    if any(known is pod for known in scope.pods):
        return
    scope.pods.append(pod)
    scope.subjects.update(sources_of(pod))
    scope.subjects.add(Subject("Namespace", namespace_of(pod)))
    if node := pod["spec"].get("nodeName"):
        scope.subjects.update((Subject("Node", node), Subject("Node", machine_of(node, evidence))))


def sources_of(pod: Object) -> set[Subject]:
    """Return the objects that decide what a pod runs: itself, its workload, and what it mounts."""
    sources = {subject("Pod", pod), *references_of(pod, namespace_of(pod))}
    owner = workload_of(pod)
    return sources | {owner} if owner.kind in WORKLOADS else sources


def references_of(pod: Object | None, namespace: str) -> Iterator[Subject]:
    """Yield the objects that a pod, or the template of one, names in its spec."""
    spec = dig(pod, "spec") or {}
    yield Subject("ServiceAccount", spec.get("serviceAccountName", "default"), namespace)
    for key in ("volumes", "containers", "initContainers"):
        yield from _references_in(spec.get(key), namespace)


def _references_in(value: object, namespace: str) -> Iterator[Subject]:
    if isinstance(value, list):
        for item in value:
            yield from _references_in(item, namespace)
    elif isinstance(value, dict):
        for key, inner in value.items():
            if key in _REFERENCES and isinstance(inner, dict):
                kind, name_key = _REFERENCES[key]
                yield Subject(kind, inner.get(name_key) or inner.get("name", ""), namespace)
            else:
                yield from _references_in(inner, namespace)
