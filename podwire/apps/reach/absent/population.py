"""The pods of one or two inputs, and the stand-ins that have been chosen so far; pure."""

from __future__ import annotations

import itertools
from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.networkpolicy.core.outlines import NAMESPACE_NAME, OF_NAMESPACE
from podwire.apps.reach.absent.labels import OTHER
from podwire.apps.reach.absent.model import Pod, flat_namespace, pod_of, stand_in_name
from podwire.apps.reach.absent.rules import Rules
from podwire.apps.reach.blueprint.dns import find_dns
from podwire.apps.reach.blueprint.workloads import find_workloads
from podwire.apps.reach.core.ranges import partition, port_of, ports
from podwire.emulator.kube.apimachinery.label_index import ObjectsByLabel
from podwire.emulator.kube.apimachinery.labels import Requirement
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.apps.reach.absent.labels import Terms
    from podwire.apps.reach.absent.model import PortName, Role
    from podwire.apps.reach.blueprint.workloads import Workload
    from podwire.apps.reach.core.ranges import Ranges
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.labels import Selector

# Each stand-in costs about as much time as a workload.
MAX_STAND_INS: Final = 100
# The port names that no pod of the input declares get numbers from here on.
FIRST_ASSUMED_PORT: Final = 61001


class Side:
    """What the choice needs of one input."""

    def __init__(self, inputs: Inputs) -> None:
        objects = [document.object for document in inputs.documents]
        self.rules = Rules(objects)
        self.services = inputs.of_kind("Service", "")
        workloads = find_workloads(inputs.documents)
        added_dns = find_dns(self.services, workloads, config_maps=()).added
        if added_dns:
            workloads.append(added_dns)

        # The flat labels of each namespace that has anything that matters to packets.
        names = {workload.namespace for workload in workloads}
        names.update(map(namespace_of, (*self.services, *inputs.of_kind("NetworkPolicy"))))
        self.namespaces = {name: flat_namespace(name, {}) for name in sorted(names)}
        for given in inputs.of_kind("Namespace", ""):
            self.namespaces[name_of(given)] = flat_namespace(name_of(given), labels_of(given))

        # By their workload and their position in it.
        self.pods: dict[tuple[str, int], Pod] = {}
        for workload in workloads:
            name = "" if workload is added_dns else f"{workload.namespace}/{workload.label}"
            variants = itertools.product(workload.templates, _generated_labels(workload))
            for index, (template, generated) in enumerate(variants):
                inherited = generated | self.namespaces[workload.namespace]
                self.pods[name, index] = pod_of(name, template, inherited)
        self.by_label = ObjectsByLabel((pod, pod.labels) for pod in self.pods.values())

    def matching(self, selector: Selector) -> Iterator[Pod]:
        """Yield the pods that a selector matches, in their order."""
        for pod in self.by_label.candidates(selector.required_labels()):
            if selector.matches(pod.labels):
                yield pod


def _generated_labels(workload: Workload) -> list[dict[str, str]]:
    """Return the labels that the controller adds to each kind of a template's pods."""
    if workload.pods:
        return [{}]
    if workload.kind in ("Job", "CronJob"):
        return [dict.fromkeys(("job-name", "batch.kubernetes.io/job-name"), workload.name)]
    if workload.kind != "StatefulSet":
        return [{}]
    first = (workload.spec.get("ordinals") or {}).get("start") or 0
    return [
        {
            "statefulset.kubernetes.io/pod-name": f"{workload.name}-{ordinal}",
            "apps.kubernetes.io/pod-index": str(ordinal),
        }
        for ordinal in range(first, first + workload.replicas)
    ]


class Member(NamedTuple):
    """A pod as each side has it, or None; only a stand-in has a ``role``."""

    versions: tuple[Pod | None, ...]
    role: Role | None = None

    def matches(self, selector: Selector) -> list[bool]:
        """Return for each side whether it has the pod, and a selector matches it there."""
        return [pod is not None and selector.matches(pod.labels) for pod in self.versions]


class Population:
    """The members of the cluster; the ``sides`` are the base, if there is one, and the input."""

    def __init__(self, sides: Sequence[Side]) -> None:
        self.sides = sides
        self.members: list[Member] = []
        for key in sorted({key for side in sides for key in side.pods}):
            self.members.append(Member(tuple(side.pods.get(key) for side in sides)))
        # The namespaces whose labels are settled: by an input, or by the first stand-in in them.
        self.namespaces: dict[str, dict[str, str]] = {}
        for side in sides:
            self.namespaces |= side.namespaces
        self.known_namespaces = sorted(self.namespaces)
        # The input's pods come before the base's, so that their numbers win a tie.
        real_pods = [pod for side in reversed(sides) for pod in side.pods.values()]
        self._named_ports = _invented_ports(sides) | _usual_ports(real_pods)
        self.stand_ins: dict[str, Member] = {}
        self.is_complete = True

    def has_match(self, selector: Selector) -> bool:
        """Return whether a selector matches a member on any side."""
        if any(any(side.matching(selector)) for side in self.sides):
            return True
        return any(any(member.matches(selector)) for member in self.stand_ins.values())

    def named_ports_for(self, selector: Selector | None) -> dict[PortName, int]:
        """Return the named ports that are assumed for an absent pod which a selector matches.

        A name has the number that the selector's real pods give it, or else any real pods.
        """
        similar: list[Pod] = []
        if selector:
            for side in reversed(self.sides):
                similar += side.matching(selector)
        return self._named_ports | _usual_ports(similar)

    def add(
        self, role: Role, labels: Mapping[str, str], named: Mapping[PortName, int] | None = None
    ) -> None:
        """Add a stand-in with flat labels, unless it exists or there are too many."""
        namespace = labels[NAMESPACE_NAME]
        labels = {**labels, **self.namespaces.get(namespace, {})}
        name = stand_in_name(role, labels, is_namespace_known=namespace in self.known_namespaces)
        if name in self.stand_ins:
            return
        if len(self.stand_ins) == MAX_STAND_INS:
            self.is_complete = False
            return
        pod = Pod(name, labels, {**self._named_ports, **(named or {})})
        if namespace != OTHER:
            self.namespaces.setdefault(namespace, flat_namespace(namespace, pod.namespace_labels))
        own = {key: value for key, value in labels.items() if not key.startswith(OF_NAMESPACE)}
        versions = []
        for side in self.sides:
            inherited = side.namespaces.get(namespace)
            versions.append(replace(pod, labels=own | inherited) if inherited else pod)
        self.stand_ins[name] = Member(tuple(versions), role)
        self.members.append(self.stand_ins[name])

    def places(self, terms: Terms) -> Iterator[Place]:
        """Yield the namespaces in which a pod may meet the terms, first a new one."""
        taken = tuple(self.namespaces)
        is_new = (
            Requirement(NAMESPACE_NAME, "exists", ()),
            Requirement(NAMESPACE_NAME, "notin", taken),
        )
        if all(_allows_new_name(term, self.namespaces) for term in terms):
            yield Place({}, is_new)
        for labels in list(self.namespaces.values()):
            place = Place(labels, ())
            if place.remaining(terms) is not None:
                yield place


def _allows_new_name(term: Requirement, namespaces: Mapping[str, object]) -> bool:
    if term.key != NAMESPACE_NAME or term.operator != "in":
        return True
    return any(name not in namespaces for name in term.values)


class Place(NamedTuple):
    """A namespace with settled flat ``labels``, or else any new one that meets the ``terms``."""

    labels: Mapping[str, str]
    terms: Terms

    def remaining(self, terms: Terms) -> Terms | None:
        """Return the terms that this namespace leaves open; None if it fails one of them."""
        if not self.labels:
            return terms
        remaining = []
        for term in terms:
            if not term.key.startswith(OF_NAMESPACE):
                remaining.append(term)
            elif not term.matches(self.labels):
                return None
        return tuple(remaining)


def _usual_ports(pods: Sequence[Pod]) -> dict[PortName, int]:
    """Give each port name of some pods its most common number; of several, the first."""
    counts: Counter[tuple[PortName, int]] = Counter()
    for pod in pods:
        counts.update(pod.named_ports.items())
    usual: dict[PortName, int] = {}
    for (name, number), _ in counts.most_common():
        usual.setdefault(name, number)
    return usual


def _invented_ports(sides: Sequence[Side]) -> dict[PortName, int]:
    """Give each port name a distinct number that as few rules as possible mention."""
    names: set[PortName] = set()
    mentioned: set[Ranges] = set()
    for side in sides:
        for rule in side.rules.all:
            names.update(rule.port_names)
            mentioned.add(rule.numbers)

    assumed: dict[PortName, int] = {}
    for protocol in sorted({protocol for protocol, _ in names}):
        preferred = ports(protocol, FIRST_ASSUMED_PORT)
        ranked = []
        for part in partition(ports(protocol), [*mentioned, preferred]):
            mentions = sum(numbers.has(part.first) for numbers in mentioned)
            ranked.append((mentions, not preferred.has(part.first), part))
        spans = itertools.chain.from_iterable(part.spans() for *_, part in sorted(ranked))
        free = itertools.chain.from_iterable(range(first, last + 1) for first, last in spans)
        of_protocol = sorted(name for name in names if name[0] == protocol)
        for name, number in zip(of_protocol, free, strict=False):
            assumed[name] = port_of(number)[1]
    return assumed
