"""Finds the pods that a Service's wrong selector was meant to match."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.commands import Command
from podwire.emulator.diagnosis.core.objects import has_finished, patch, ports_of, similar
from podwire.emulator.diagnosis.core.selectors import WORKLOADS, candidates, pod_labels, selected
from podwire.emulator.diagnosis.core.services.sockets import serves
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

    # Selectors, each with a pod that it matches.
    Meant = list[tuple[Object, Object]]


def namesakes(service: Object, evidence: Evidence) -> Meant:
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


def near_misses(service: Object, evidence: Evidence) -> Meant:
    """Return the pods that a Service's selector misses most narrowly."""
    selector = service["spec"]["selector"]
    pods = candidates(namespace_of(service), selector.values(), evidence)
    near = [(*_nearest(selector, each), each) for each in pods if not has_finished(each)]
    best = max((score for score, _, _ in near), default=0)
    return [(labels, pod) for score, labels, pod in near if score == best > 0]


def _nearest(selector: Object, pod: Object) -> tuple[int, Object]:
    """Return how nearly a pod matches a selector (0: not at all), and its corresponding labels."""
    labels = pod_labels(pod)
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


def correct_selector(service: Object, meant: Meant, evidence: Evidence) -> str:
    """Return a remedy; it sets the selector only if all these pods have it and serve the ports."""
    if meant and all(
        labels == meant[0][0] and all(serves(pod, each, evidence) for each in ports_of(service))
        for labels, pod in meant
    ):
        return (
            f"Correct the selector: {patch(service, 'service', ('spec', 'selector'), meant[0][0])}"
        )
    show = Command("kubectl get pods", ("-n", namespace_of(service), "--show-labels"))
    return f"Start a pod with these labels, or correct the selector; compare: {show}"
