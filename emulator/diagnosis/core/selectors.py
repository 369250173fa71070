"""Finds pods and workloads by their labels, without reading all of them."""

from __future__ import annotations

from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.typos import spellings
from podwire.emulator.kube.apimachinery.labels import from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.diagnosis.core.evidence import Entries, Evidence, Object

WORKLOADS: Final = ("Deployment", "StatefulSet", "DaemonSet")
WITH_PODS: Final = ("Pod", *WORKLOADS, "CronJob")
ANY_NAMESPACE: Final = "*"
# A selector that matches nothing is compared with this many pods.
MAX_CANDIDATES: Final = 16


def pod_labels(obj: Object) -> Object:
    """Return the labels of a pod, or those that a workload gives its pods."""
    owner = dig(obj, "spec", "jobTemplate") or obj
    return dig(dig(owner, "spec", "template") or owner, "metadata", "labels") or {}


def keys_of(kind: str, namespace: str, labels: Object) -> list[tuple[str, ...]]:
    """Return the keys under which an object with these labels is indexed."""
    return [(kind, namespace), *((kind, namespace, *each) for each in labels.items())]


def _by_label(evidence: Evidence) -> Entries:
    for kind in WITH_PODS:
        for obj in evidence.all(kind):
            for namespace in (namespace_of(obj), ANY_NAMESPACE):
                yield from ((key, obj) for key in keys_of(kind, namespace, pod_labels(obj)))


def narrowest_keys(
    kind: str, namespace: str, selector: Object, evidence: Evidence
) -> list[tuple[str, ...]]:
    """Return keys of which each object that a LabelSelector matches has one, and few others do."""
    parsed = from_label_selector(selector)
    terms = [each for each in parsed.requirements if each.operator == "in"] if parsed else []
    return min(
        ([(kind, namespace, term.key, value) for value in term.values] for term in terms),
        key=lambda keys: sum(len(evidence.find(_by_label, key)) for key in keys),
        default=[(kind, namespace)],
    )


def selected(kind: str, namespace: str, selector: Object, evidence: Evidence) -> Iterator[Object]:
    """Yield the pods that a LabelSelector matches, or the workloads whose pods it would match."""
    if parsed := from_label_selector(selector):
        for key in narrowest_keys(kind, namespace, selector, evidence):
            yield from (e for e in evidence.find(_by_label, key) if parsed.matches(pod_labels(e)))


def _by_spelling(evidence: Evidence) -> Entries:
    for pod in evidence.all("Pod"):
        for value in pod_labels(pod).values():
            yield from (((namespace_of(pod), each), pod) for each in spellings(value))


def candidates(namespace: str, values: Iterable[str], evidence: Evidence) -> list[Object]:
    """Return a few pods of a namespace, first those with a label like the rarest of the values."""
    keys = ((namespace, each) for value in values for each in spellings(value))
    groups = sorted((evidence.find(_by_spelling, key) for key in keys), key=len)
    return [*islice(chain(*groups, evidence.find(_by_label, ("Pod", namespace))), MAX_CANDIDATES)]
