"""Finds pods and workloads by their labels, without reading all of them.

A cluster can have thousands of Services and pods, so matching each selector against each pod would
be too slow.  Instead, an index lists each object under one key for its namespace and one for each
of its labels.  The pod ``shop/web-1`` with ``app=web`` is found under::

    ("Pod", "shop")    ("Pod", "shop", "app", "web")    ("Pod", "*")    ("Pod", "*", "app", "web")

A selector is then matched only against the objects that have its rarest label.  A workload is
indexed by the labels that it gives its pods, so it is found even while it has no pods.
"""

from __future__ import annotations

from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.typos import spellings
from podwire.emulator.kube.apimachinery.labels import from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.diagnosis.core.model.evidence import Entries, Evidence, Object

WORKLOADS: Final = ("Deployment", "StatefulSet", "DaemonSet")
# The kinds that are indexed: pods, and the objects that create pods.
WITH_PODS: Final = ("Pod", *WORKLOADS, "CronJob")
ANY_NAMESPACE: Final = "*"
# A selector or a name that matches nothing is compared with this many objects to find a typo.
MAX_CANDIDATES: Final = 16

# A kind and a namespace, optionally followed by the key and the value of a label.
IndexKey = tuple[str, ...]


def pod_template(obj: Object | None) -> Object:
    """Return a pod itself, or the template of a workload's or a CronJob's pods."""
    workload = dig(obj, "spec", "jobTemplate") or obj
    return dig(workload, "spec", "template") or workload or {}


def pod_labels(obj: Object) -> Object:
    """Return the labels of a pod, or those that a workload or a CronJob gives its pods."""
    return dig(pod_template(obj), "metadata", "labels") or {}


def keys_of(kind: str, namespace: str, labels: Object) -> list[IndexKey]:
    """Return the keys under which an object with these labels is indexed."""
    label_keys = [(kind, namespace, key, value) for key, value in labels.items()]
    return [(kind, namespace), *label_keys]


def _index_labels(evidence: Evidence) -> Entries:
    """Index pods and workloads by ``keys_of``, in their own namespace and in ``ANY_NAMESPACE``."""
    for kind in WITH_PODS:
        for obj in evidence.all(kind):
            labels = pod_labels(obj)
            for namespace in (namespace_of(obj), ANY_NAMESPACE):
                for key in keys_of(kind, namespace, labels):
                    yield key, obj


def narrowest_keys(
    kind: str, namespace: str, selector: Object, evidence: Evidence
) -> list[IndexKey]:
    """Return index keys that list all objects which a LabelSelector matches, and few others.

    They are those of the selector's rarest term that requires a value.  Without such a term, the
    only key is that of the whole namespace.
    """
    parsed = from_label_selector(selector)
    terms = parsed.requirements if parsed else ()
    keys_by_term: list[list[IndexKey]] = []
    for term in terms:
        if term.operator == "in":
            keys_by_term.append([(kind, namespace, term.key, value) for value in term.values])
    if not keys_by_term:
        return [(kind, namespace)]
    return min(keys_by_term, key=lambda keys: _count_objects(keys, evidence))


def _count_objects(keys: list[IndexKey], evidence: Evidence) -> int:
    return sum(len(evidence.find(_index_labels, key)) for key in keys)


def selected(kind: str, namespace: str, selector: Object, evidence: Evidence) -> Iterator[Object]:
    """Yield the pods that a LabelSelector matches, or the workloads whose pods it would match."""
    parsed = from_label_selector(selector)
    if not parsed:
        return
    for key in narrowest_keys(kind, namespace, selector, evidence):
        for obj in evidence.find(_index_labels, key):
            if parsed.matches(pod_labels(obj)):
                yield obj


def _index_spellings(evidence: Evidence) -> Entries:
    """Index the pods by their namespace and each spelling of the values of their labels."""
    for pod in evidence.all("Pod"):
        namespace = namespace_of(pod)
        for value in pod_labels(pod).values():
            for spelling in spellings(value):
                yield (namespace, spelling), pod


def candidates(namespace: str, values: Iterable[str], evidence: Evidence) -> list[Object]:
    """Return a few pods for which a selector with these values may be meant; some may repeat.

    Pods with a label within one typo of a value come first, and among them those whose label is
    the rarest.  The other pods of the namespace follow.
    """
    groups = []
    for value in values:
        for spelling in spellings(value):
            groups.append(evidence.find(_index_spellings, (namespace, spelling)))
    groups.sort(key=len)
    groups.append(evidence.find(_index_labels, ("Pod", namespace)))
    return list(islice(chain(*groups), MAX_CANDIDATES))
