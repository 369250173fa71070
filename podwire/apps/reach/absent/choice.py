"""Chooses the stand-ins for an input, or for both inputs of a diff; pure."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.outlines import NAMESPACE_NAME, OF_NAMESPACE
from podwire.apps.reach.absent.backends import (
    has_typo,
    is_near_miss,
    selector_of,
    selects,
    target_ports,
)
from podwire.apps.reach.absent.labels import OTHER, find_labels
from podwire.apps.reach.absent.model import Choice, StandIn
from podwire.apps.reach.absent.population import MAX_STAND_INS, Population, Side
from podwire.apps.reach.absent.witnesses import add_witnesses, find_pod
from podwire.apps.reach.core.ranges import one_port, union
from podwire.apps.reach.core.services import API_SERVER, service_name
from podwire.diagnosis.core.views.objects import ports_of, protocol_of
from podwire.emulator.kube.apimachinery.labels import has_labels
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.reach.absent.model import Pod, PortName
    from podwire.apps.reach.absent.population import Member
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.labels import Selector
    from podwire.emulator.kube.apimachinery.objects import Object

# The other half is left for the witnesses of changes, and for peers.
MAX_BACKENDS: Final = MAX_STAND_INS // 2


def choose(inputs: Inputs, base: Inputs | None = None) -> Choice:
    """Return the stand-ins; if there are too many, those of the earlier steps remain."""
    sides = [Side(inputs)] if base is None else [Side(base), Side(inputs)]
    population = Population(sides)
    peers = _peers(sides)

    population.add("peer", {NAMESPACE_NAME: OTHER})
    without_pods = _without_pods(sides)
    _add_backends(population, without_pods)
    if base is not None:
        add_witnesses(population)
        _add_to_relabeled_namespaces(population, peers)
    _add_other_pods(population, peers)
    for peer in peers:
        if not population.has_match(peer) and (labels := find_pod(population, peer.requirements)):
            population.add("peer", labels, population.named_ports_for(peer))

    names: set[str] = set()
    for side in sides:
        names.update(pod.name for pod in side.pods.values())
        names.update(map(_name, side.services))
    stand_ins = []
    for name in sorted(population.stand_ins):
        stand_ins.append(_finished(population.stand_ins[name], sides, without_pods))
    return Choice(tuple(stand_ins), frozenset(names - {"", API_SERVER}), population.is_complete)


def _name(service: Object) -> str:
    return service_name(namespace_of(service), name_of(service))


def _peers(sides: Sequence[Side]) -> list[Selector]:
    """Return the distinct peers; first those that say most about their namespace."""
    peers: set[Selector] = set()
    for side in sides:
        peers.update(rule.peer for rule in side.rules.all if rule.peer is not None)

    def order(peer: Selector) -> tuple[int, int, Selector]:
        about_namespace = [term for term in peer.requirements if term.key.startswith(OF_NAMESPACE)]
        # The stand-in of a narrow peer must not pass for that of a wider one, which comes first.
        return -len(about_namespace), len(peer.requirements), peer

    return sorted(peers, key=order)


def _without_pods(sides: Sequence[Side]) -> list[Object]:
    """Return the Services whose pods are absent from all sides."""
    candidates, with_pods = [], set()
    for side in sides:
        for service in filter(selector_of, side.services):
            pods = side.pods.values()
            has_pods = _has_pods(service, side)
            if has_pods or any(is_near_miss(service, pod, side.services) for pod in pods):
                with_pods.add(_name(service))
            else:
                candidates.append(service)

    absent = []
    for service in candidates:
        # The other side may have the pods without the Service.
        has_pods = any(_has_pods(service, side) for side in sides)
        if not has_pods and _name(service) not in with_pods:
            absent.append(service)
    return absent


def _has_pods(service: Object, side: Side) -> bool:
    required = [*selector_of(service).items(), (NAMESPACE_NAME, namespace_of(service))]
    return any(selects(service, pod) for pod in side.by_label.candidates(required))


def _add_backends(population: Population, services: Sequence[Object]) -> None:
    """Add a pod for each selector; that of a narrow one also serves the wider ones."""
    added: list[tuple[str, Mapping[str, str]]] = []
    for service in sorted(services, key=lambda service: -len(selector_of(service))):
        namespace, labels = namespace_of(service), selector_of(service)
        if any(other == namespace and has_labels(own, labels) for other, own in added):
            continue
        if len(added) == MAX_BACKENDS:
            population.is_complete = False
            return
        added.append((namespace, labels))
        # A named target port is assumed to have the number of the Service's port.
        named_ports: dict[PortName, int] = {}
        for other in services:
            if namespace_of(other) == namespace and has_labels(labels, selector_of(other)):
                for port in ports_of(other):
                    if isinstance(target := port.get("targetPort"), str):
                        named_ports.setdefault((protocol_of(port), target), port["port"])
        population.add("backend", {**labels, NAMESPACE_NAME: namespace}, named_ports)


def _add_to_relabeled_namespaces(population: Population, peers: Sequence[Selector]) -> None:
    """Add a pod for each peer that a namespace gains or loses through its labels."""
    before, after = (side.namespaces for side in population.sides)
    for name in sorted(before.keys() & after.keys()):
        if before[name] == after[name]:
            continue
        for peer in peers:
            of_pod = tuple(t for t in peer.requirements if not t.key.startswith(OF_NAMESPACE))
            labels = find_labels(of_pod)
            if labels is None:
                continue
            if peer.matches(labels | before[name]) != peer.matches(labels | after[name]):
                named_ports = population.named_ports_for(peer)
                population.add("peer", labels | {NAMESPACE_NAME: name}, named_ports)


def _add_other_pods(population: Population, peers: Sequence[Selector]) -> None:
    """Add a pod without labels to each namespace in which a peer treats it specially."""
    elsewhere = [peer.matches({NAMESPACE_NAME: OTHER}) for peer in peers]
    for name in population.known_namespaces:
        for side in population.sides:
            labels = side.namespaces.get(name)
            if labels and [peer.matches(labels) for peer in peers] != elsewhere:
                population.add("peer", {NAMESPACE_NAME: name})


def _finished(member: Member, sides: Sequence[Side], services: Sequence[Object]) -> StandIn:
    """Return a stand-in with only the named ports that matter, and with what selects it."""
    assert member.role is not None
    restricted: set[str] = set()
    port_names: set[PortName] = set()
    for side, pod in zip(sides, member.versions, strict=True):
        assert pod is not None
        restricted |= side.rules.restricted(pod)
        port_names |= _port_names(pod, side, is_peer=member.role == "peer")
    assert pod is not None

    served = [service for service in services if member.role == "backend" and selects(service, pod)]
    declared = []
    for service in served:
        for protocol, target in target_ports(service):
            if isinstance(target, str):
                port_names.add((protocol, target))
            else:
                declared.append(one_port(protocol, target))
    named_ports = {name: pod.named_ports[name] for name in sorted(port_names)}
    pod = replace(pod, named_ports=named_ports, declared=union(declared))
    is_namespace_known = any(pod.namespace in side.namespaces for side in sides)
    stand_in = StandIn(pod, member.role, sets_namespace_labels=not is_namespace_known)
    if member.role == "peer":
        return replace(stand_in, needs_policy=bool(restricted), resembles=_meant(pod, sides[-1]))
    return replace(stand_in, restricted=frozenset(restricted), serves=frozenset(map(_name, served)))


def _port_names(pod: Pod, side: Side, *, is_peer: bool) -> set[PortName]:
    """Return the names that rules look up among the ports of a pod."""
    names: set[PortName] = set()
    for rule in side.rules.all:
        if not rule.port_names:
            continue
        if rule.scope.direction == "egress":
            if rule.has_peer(pod):
                names.update(rule.port_names)
        elif not is_peer and rule.subject.matches(pod.labels):
            names.update(rule.port_names)
    return names


def _meant(stand_in: Pod, side: Side) -> str:
    """Return the workload of which a stand-in's labels are a misspelling, or ""."""
    for pod in side.pods.values():
        is_near = stand_in.namespace in (pod.namespace, OTHER)
        if is_near and has_typo(stand_in.own_labels, pod.own_labels):
            return pod.name
    return ""
