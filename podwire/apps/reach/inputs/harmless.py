"""Decides whether a field of a kustomization leaves every connection as it is.

A field, a patch or a form that is not understood counts as one that changes connections.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.apps.reach.inputs.model import WORKLOAD_KINDS
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

    # The keys that lead to a value, without the positions in lists.
    FieldPath = tuple[str, ...]

PATCH_FIELDS: Final = ("patches", "patchesJson6902", "patchesStrategicMerge")
_PRODUCTS: Final = (
    r"helm\.sh/hook|topology|antrea|calico|cilium|consul|istio|kuma|linkerd|metallb|podwire"
)
# The labels that Kubernetes, a pod network or a mesh may interpret.
_INTERPRETED_LABEL: Final = re.compile(rf"(?<!app\.)kubernetes\.io/|k8s\.io/|{_PRODUCTS}")
# Of Kubernetes' annotations, only those of kustomize, accounts and the network matter.
_INTERPRETED_ANNOTATION: Final = re.compile(
    r"(config|endpoints?|endpointslice|ingressclass|networking)\.(kubernetes|k8s)\.io/"
    r"|kubernetes\.io/(ingress\.class|load-balancer-source-ranges|service-account)"
    rf"|^\$patch$|{_PRODUCTS}"
)
_POD: Final = r"spec/(jobTemplate/spec/)?(template/spec/)?"
_CONTAINER: Final = rf"{_POD}(containers|initContainers)/"
# The fields that a patch may change, with everything below them.
_PATCHABLE: Final = re.compile(
    rf"({_CONTAINER}(args|command|env|envFrom|image|imagePullPolicy|resources|volumeMounts)"
    rf"|{_CONTAINER}((liveness|readiness|startup)Probe|lifecycle|resizePolicy|volumeDevices)"
    rf"|{_CONTAINER}(stdin|stdinOnce|terminationMessage(Path|Policy)|tty|workingDir)"
    rf"|{_POD}(activeDeadlineSeconds|enableServiceLinks|preemptionPolicy|priorityClassName)"
    rf"|{_POD}(readinessGates|resourceClaims|restartPolicy|runtimeClassName|shareProcessNamespace)"
    r"|spec/(jobTemplate/spec/)?(backoffLimit|podFailurePolicy|ttlSecondsAfterFinished)"
    r"|spec/(concurrencyPolicy|(failed|successful)JobsHistoryLimit|timeZone)"
    r"|spec/((progress|starting)DeadlineSeconds|podManagementPolicy|volumeClaimTemplates)"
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


def obstacles(field: str, value: Any, context: Context) -> list[str]:
    """Return the keys in a field that may change a connection; "" stands for the whole field.

    The ``value`` of one of ``PATCH_FIELDS`` is the list of its parsed patches.
    """
    if field == "commonAnnotations" and isinstance(value, dict):
        return [key for key in map(str, value) if _INTERPRETED_ANNOTATION.search(key)]
    if field == "commonLabels":
        return _label_obstacles({"pairs": value, "includeSelectors": True}, context)
    if not isinstance(value, list):
        return [""]
    if field == "labels":
        return [key for entry in value for key in _label_obstacles(entry, context)]
    if field in PATCH_FIELDS:
        paths = (path for patch in value for path in _changed_paths(patch))
        return [".".join(path) for path in paths if not _is_patchable(path, context)]
    if field == "configMapGenerator":
        return ["Corefile"] if "Corefile" in str(value) else []
    is_harmless = field == "buildMetadata" or (field == "replicas" and not context.counts_replicas)
    return [] if is_harmless else [""]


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


def _changed_paths(patch: Any) -> list[FieldPath]:
    if isinstance(patch, list):
        return list(map(_path_of_operation, patch))
    return [path for path, _ in _leaves(patch) if not _MERGE_KEY.fullmatch("/".join(path))]


def _path_of_operation(operation: Any) -> FieldPath:
    """Return what one operation of a JSON patch changes; the empty path is the whole object."""
    if dig(operation, "op") not in ("add", "remove", "replace"):
        return ()
    steps = str(operation.get("path")).split("/")[1:]
    return tuple(step.replace("~1", "/") for step in steps if step != "-" and not step.isdigit())


def _is_patchable(path: FieldPath, context: Context) -> bool:
    if path == ("spec", "replicas"):
        return not context.counts_replicas
    if path[-3:-1] == ("metadata", "annotations"):
        return not _INTERPRETED_ANNOTATION.search(path[-1])
    return _PATCHABLE.fullmatch("/".join(path)) is not None


def _label_obstacles(entry: Any, context: Context) -> list[str]:
    """Return the added labels because of which a selector may match other pods."""
    pairs, objects = dig(entry, "pairs"), context.objects
    if not isinstance(pairs, dict) or objects is None or entry.get("fields"):
        return [""]
    keys = list(map(str, pairs))
    if entry.get("includeSelectors") and not (
        context.includes_all and all(_selects_only_within(obj, objects) for obj in objects)
    ):
        return keys
    selected = _words_of_selectors(objects)
    return [key for key in keys if key in selected or _INTERPRETED_LABEL.search(key)]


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
