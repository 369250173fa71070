"""Decides whether a field of a kustomization leaves every connection as it is.

A field, a patch or a form that is not understood counts as one that changes connections.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of
from podwire.emulator.reach.inputs.model import WORKLOAD_KINDS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

    # The keys that lead to a value, without the positions in lists.
    FieldPath = tuple[str, ...]

PATCH_FIELDS: Final = ("patches", "patchesJson6902", "patchesStrategicMerge")
# The labels and annotations that Kubernetes, a pod network or a mesh may interpret.
_INTERPRETED: Final = re.compile(
    r"(?<!app\.)kubernetes\.io/|k8s\.io/|helm\.sh/hook|topology"
    r"|antrea|calico|cilium|consul|istio|kuma|linkerd|metallb|podwire"
)
_POD: Final = r"spec/(jobTemplate/spec/)?(template/spec/)?"
_CONTAINER: Final = rf"{_POD}(containers|initContainers)/"
# The fields that a patch may change, with everything below them.
_PATCHABLE: Final = re.compile(
    rf"({_CONTAINER}(args|command|env|envFrom|image|imagePullPolicy|resources|volumeMounts)"
    rf"|({_CONTAINER}|{_POD})securityContext"
    rf"|{_POD}(imagePullSecrets|terminationGracePeriodSeconds|volumes)"
    r"|spec/(minReadySeconds|revisionHistoryLimit|schedule|strategy|updateStrategy)"
    r"|(data|stringData)/(?!Corefile)[^/]+)(/.*)?"
)
# The fields by which a strategic merge patch names its object and containers.
_MERGE_KEY: Final = re.compile(rf"apiVersion|kind|metadata/(name|namespace)|{_CONTAINER}name")
_SELECTOR_FIELD: Final = re.compile(r"[sS]elector|^match")
_WORD: Final = re.compile(r"[\w./-]+")


class Context(NamedTuple):
    """The input of which a kustomization is a part."""

    # None if some objects are not known yet, such as those of standard input.
    objects: Sequence[Object] | None
    # Whether the kustomization includes all of them.
    includes_all: bool
    # Whether the result depends on the number of replicas, as that of an outage does.
    counts_replicas: bool


def is_harmless(field: str, value: Any, context: Context) -> bool:
    """Check a field; the ``value`` of one of ``PATCH_FIELDS`` is the list of its parsed patches."""
    if field == "commonAnnotations":
        return isinstance(value, dict) and not any(_INTERPRETED.search(str(key)) for key in value)
    if field == "commonLabels":
        return _are_harmless_labels({"pairs": value, "includeSelectors": True}, context)
    if not isinstance(value, list):
        return False
    if field == "labels":
        return all(_are_harmless_labels(entry, context) for entry in value)
    if field in PATCH_FIELDS:
        return all(_is_harmless_patch(patch, context) for patch in value)
    if field == "configMapGenerator":
        return "Corefile" not in str(value)
    return field == "buildMetadata" or (field == "replicas" and not context.counts_replicas)


def _leaves(value: Any, path: FieldPath = ()) -> Iterator[tuple[FieldPath, Any]]:
    """Yield the scalars and empty collections in a value, each with its path."""
    if isinstance(value, dict) and value:
        for key, below in value.items():
            yield from _leaves(below, (*path, str(key)))
    elif isinstance(value, list) and value:
        for below in value:
            yield from _leaves(below, path)
    else:
        yield path, value


def _is_harmless_patch(patch: Any, context: Context) -> bool:
    if isinstance(patch, list):
        return all(_is_harmless_operation(operation, context) for operation in patch)
    changed = (path for path, _ in _leaves(patch) if not _MERGE_KEY.fullmatch("/".join(path)))
    return all(_is_patchable(path, context) for path in changed)


def _is_harmless_operation(operation: Any, context: Context) -> bool:
    """Check one operation of a JSON patch."""
    if dig(operation, "op") not in ("add", "remove", "replace"):
        return False
    steps = str(operation.get("path")).split("/")[1:]
    keys = (step.replace("~1", "/") for step in steps if step != "-" and not step.isdigit())
    return _is_patchable(tuple(keys), context)


def _is_patchable(path: FieldPath, context: Context) -> bool:
    if path == ("spec", "replicas"):
        return not context.counts_replicas
    if path[-3:-1] == ("metadata", "annotations"):
        return path[-1] != "$patch" and not _INTERPRETED.search(path[-1])
    return _PATCHABLE.fullmatch("/".join(path)) is not None


def _are_harmless_labels(entry: Any, context: Context) -> bool:
    """Return whether every selector matches the same pods after the labels are added."""
    pairs, objects = dig(entry, "pairs"), context.objects
    if not isinstance(pairs, dict) or objects is None or entry.get("fields"):
        return False
    selected = _words_of_selectors(objects)
    if any(key in selected or _INTERPRETED.search(key) for key in map(str, pairs)):
        return False
    if not entry.get("includeSelectors"):
        return True
    return context.includes_all and all(_selects_only_within(obj, objects) for obj in objects)


def _words_of_selectors(objects: Sequence[Object]) -> set[str]:
    """Return the keys and values of all selectors, also of those that are expressions."""
    words: set[str] = set()
    for path, value in _leaves(list(objects)):
        if any(map(_SELECTOR_FIELD.search, path)):
            words.update(_WORD.findall(f"{path[-1]} {value}"))
    return words


def _selects_only_within(obj: Object, objects: Sequence[Object]) -> bool:
    """Return whether the selectors that kustomize extends mean pods that get the labels too."""
    selectors: list[Any] = []
    if obj["kind"] == "Service":
        selectors.append(dig(obj, "spec", "selector"))
    elif obj["kind"] == "NetworkPolicy":
        peers: list[Any] = [obj.get("spec")]
        for rule in (*items(obj, "spec", "ingress"), *items(obj, "spec", "egress")):
            peers += [*items(rule, "from"), *items(rule, "to")]
        for peer in peers:
            if (labels := dig(peer, "podSelector", "matchLabels")) is not None:
                if peer.get("namespaceSelector") is not None:
                    return False
                selectors.append(labels)
    elif obj["kind"] not in WORKLOAD_KINDS:
        # kustomize does not label the pods of a custom workload.
        return dig(obj, "spec", "template") is None
    neighbors = [each for each in objects if selectors and namespace_of(each) == namespace_of(obj)]
    return all(any(_selects(selector, each) for each in neighbors) for selector in selectors)


def _selects(selector: Any, obj: Object) -> bool:
    spec = dig(obj, "spec", "jobTemplate", "spec") or obj.get("spec")
    labels = dig(obj if obj["kind"] == "Pod" else dig(spec, "template"), "metadata", "labels")
    if not selector or not isinstance(selector, dict):
        return False
    return all(dig(labels, key) == value for key, value in selector.items())
