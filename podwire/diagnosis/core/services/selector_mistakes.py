"""Explains a Service whose selector matches no pod, and guesses which selector was meant.

There are two kinds of guesses for the Service ``web`` with the selector ``app=wbe``:

- by name: the pods of the workload ``web``, or those with ``app=web``;
- by similarity: the pods whose labels have a value like ``wbe``.

The remedy sets the selector only if all guesses agree, and their pods serve the Service's ports.
Pods with an unrelated value, such as ``role=primary`` for ``role=replica``, are only mentioned.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.services.sockets import serves
from podwire.diagnosis.core.views.objects import about_service, label, patch, ports_of
from podwire.diagnosis.core.views.selectors import (
    ANY_NAMESPACE,
    WORKLOADS,
    candidates,
    pod_labels,
    selected,
)
from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.typos import similar
from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding

# A pod scores these points for each value of the selector that resembles one of its labels, and one
# more point if that label matches exactly.
_POINTS_PER_SIMILAR_VALUE: Final = 2


class Guess(NamedTuple):
    """A selector that may have been meant, and a pod that it matches."""

    selector: Object
    pod: Object


def why_no_pod_matches(service: Object, evidence: Evidence) -> Finding:
    """Explain a Service whose selector matches no pod in its namespace."""
    selector, namespace = service["spec"]["selector"], namespace_of(service)
    selects = f"Service {label(service)} selects {format_labels(selector)}"

    for pod in selected("Pod", ANY_NAMESPACE, {"matchLabels": selector}, evidence):
        if is_finished(pod):
            continue
        pod_namespace = namespace_of(pod)
        cause = (
            f"{selects}, but namespace {namespace} has no such pod; "
            f"{name_of(pod)} has these labels in namespace {pod_namespace}"
        )
        remedy = f"Create the Service in namespace {pod_namespace}, or the pods in {namespace}"
        return about_service(FindingKind.SELECTOR_NAMESPACE, service, cause, remedy)

    cause = f"{selects}, but no pod matches"
    by_name = guess_by_name(service, evidence)
    guesses = by_name or _guess_by_similarity(service, evidence)
    if guesses:
        example = guesses[0].pod
        cause += f"; {name_of(example)} has {format_labels(pod_labels(example))}"
    if not by_name and any(_has_unrelated_value(guess, selector) for guess in guesses):
        guesses = []
    remedy = correct_selector(service, guesses, evidence)
    return about_service(FindingKind.SELECTOR_MISMATCH, service, cause, remedy)


def guess_by_name(service: Object, evidence: Evidence) -> list[Guess]:
    """Return at most one guess: servers whose workload or label has the Service's name."""
    name, namespace = name_of(service), namespace_of(service)
    selectors = []
    for kind in WORKLOADS:
        workload = evidence.get(kind, name, namespace)
        if labels := dig(workload, "spec", "selector", "matchLabels"):
            selectors.append(labels)
    selectors += [{key: name} for key in service["spec"]["selector"]]

    for selector in selectors:
        pod = next(selected("Pod", namespace, {"matchLabels": selector}, evidence), None)
        if pod and _serves_all_ports(pod, service, evidence):
            return [Guess(selector, pod)]
    return []


def _guess_by_similarity(service: Object, evidence: Evidence) -> list[Guess]:
    """Return the pods that the selector misses most narrowly, with their corresponding labels."""
    selector = service["spec"]["selector"]
    guesses_by_score: dict[int, list[Guess]] = {}
    for pod in candidates(namespace_of(service), selector.values(), evidence):
        labels = _corresponding_labels(pod, selector)
        similar_values = [value for value in selector.values() if similar(value, labels.values())]
        if not similar_values or is_finished(pod):
            continue
        exact_matches = labels.items() & selector.items()
        score = _POINTS_PER_SIMILAR_VALUE * len(similar_values) + len(exact_matches)
        guesses_by_score.setdefault(score, []).append(Guess(labels, pod))
    if not guesses_by_score:
        return []
    return guesses_by_score[max(guesses_by_score)]


def _has_unrelated_value(guess: Guess, selector: Object) -> bool:
    """Return whether a guess has a value that is no misspelling of one in the selector."""
    return not all(similar(value, selector.values()) for value in guess.selector.values())


def _corresponding_labels(pod: Object, selector: Object) -> Object:
    """Return the labels of a pod that have a key or a value of the selector."""
    labels = {}
    for key, value in pod_labels(pod).items():
        if key in selector or value in selector.values():
            labels[key] = value
    return labels


def correct_selector(service: Object, guesses: list[Guess], evidence: Evidence) -> str:
    """Return the remedy for a wrong selector; its command sets one only if that is certain."""
    if guesses and _are_conclusive(guesses, service, evidence):
        command = patch(service, "service", ("spec", "selector"), guesses[0].selector)
        return Remedy("Correct the selector", command)
    list_pods = Command("kubectl get pods", ("-n", namespace_of(service), "--show-labels"))
    return Remedy("Start a pod with these labels, or correct the selector; compare", list_pods)


def _are_conclusive(guesses: list[Guess], service: Object, evidence: Evidence) -> bool:
    """Return whether all guesses have the same selector, and pods that would serve the Service."""
    if any(guess.selector != guesses[0].selector for guess in guesses):
        return False
    return all(_serves_all_ports(guess.pod, service, evidence) for guess in guesses)


def _serves_all_ports(pod: Object, service: Object, evidence: Evidence) -> bool:
    return all(serves(pod, port, evidence) for port in ports_of(service))
