"""Builds the controllers that keep the stand-ins of a workload running; pure.

The input's controllers are not stored as they are.  A workload without pods in the input gets a
controller ``from_template``.  One with pods, as in a dump, gets controllers ``around_pods``, which
adopt exactly those pods and replace them when they are evicted.

Controllers adopt pods by labels, and the labels of a dump do not always tell two owners apart.
Where a selector would match the pods of another owner, it and its pods get the OWNER_LABEL.
"""

from __future__ import annotations

import re
import zlib
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.daemonset.core import target_node
from podwire.agents.controllers.shared.core.template import HASH_LABEL
from podwire.apps.reach.blueprint.nodes import REQUIRED, node_name_term
from podwire.apps.reach.blueprint.objects import only_keys, without_key
from podwire.apps.reach.blueprint.workloads import CONTROLLERS
from podwire.emulator.kube.apimachinery.labels import has_labels
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

    from podwire.apps.reach.blueprint.workloads import Workload
    from podwire.emulator.kube.apimachinery.objects import Object

    # Returns the stand-in for a pod or a template.
    StandIn = Callable[[Object], Object]

OWNER_LABEL: Final = "podwire.dev/owner"
# Controllers set these labels, to other values than those in a dump.
_GENERATED: Final = re.compile(
    r"(batch\.kubernetes\.io/)?controller-uid|controller-revision-hash|pod-template-generation|"
    r"statefulset\.kubernetes\.io/pod-name|apps\.kubernetes\.io/pod-index|.*/job-completion-index"
)
# A Job must replace its pods however often they are evicted.
_BACKOFF_LIMIT: Final = 1_000_000


def new_object(
    kind: str, namespace: str, name: str, labels: Mapping[str, str], spec: Object
) -> Object:
    """Return a pod or a controller."""
    metadata = {"name": name, "namespace": namespace, "labels": dict(labels)}
    version = CONTROLLERS[kind].api_version if kind in CONTROLLERS else "v1"
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}


# Workloads without pods in the input


def from_template(
    workload: Workload,
    new_template: StandIn,
    jobs: Collection[tuple[str, str]],
    namespace_pods: Sequence[Object],
) -> Object:
    """Return the controller of a workload that has no pods in the input.

    ``jobs`` are the namespaces and names of the input's Jobs.  ``namespace_pods`` are the input's
    pods in the workload's namespace, which the controller must not adopt.
    """
    kind, name = workload.kind, workload.name
    template = new_template(_without_generated(workload.templates[0]))
    if kind in ("Job", "CronJob"):
        return _job(workload, template, jobs)
    selector: Object = workload.spec.get("selector") or dict(labels_of(template))
    if not selector.keys() & {"matchLabels", "matchExpressions"}:
        selector = {"matchLabels": selector}
    match_labels = selector.get("matchLabels", {})
    could_adopt = any(has_labels(labels_of(pod), match_labels) for pod in namespace_pods)
    if could_adopt and kind == "Deployment":
        # The hash in the selectors of its ReplicaSets keeps them from adopting pods.  But the
        # Deployment itself could adopt the ReplicaSet of other pods.
        could_adopt = any(HASH_LABEL in labels_of(pod) for pod in namespace_pods)
    if could_adopt:
        mark = _owner_mark(kind, name)
        selector = {**selector, "matchLabels": match_labels | mark}
        template["metadata"]["labels"] |= mark
    return _controller(kind, workload, name, template, selector, workload.replicas)


def _job(workload: Workload, template: Object, jobs: Collection[tuple[str, str]]) -> Object:
    """Return a Job with one pod; that of a CronJob gets a name that no Job of the input has."""
    name = workload.name
    if workload.kind == "CronJob":
        while (workload.namespace, name) in jobs:
            name += "-1"
    labels = {key: value for key, value in labels_of(template).items() if "job-name" not in key}
    template["metadata"]["labels"] = labels
    return _controller("Job", workload, name, template, selector=None, count=1)


def _owner_mark(kind: str, name: str) -> dict[str, str]:
    checksum = zlib.crc32(f"{kind}/{name}".encode())
    return {OWNER_LABEL: f"{checksum:x}"}


# Workloads with pods in the input


def around_pods(
    workload: Workload, new_template: StandIn, new_pod: StandIn, namespace_pods: Sequence[Object]
) -> list[Object]:
    """Return the stand-ins of a workload's pods, followed by the controllers that adopt them.

    ``namespace_pods`` are all of the input's pods in the workload's namespace.
    """
    deployment_mark = {}
    if workload.kind == "Deployment":
        # A Deployment's selector has no hash, and must not match the ReplicaSets of another one.
        common = without_key(_shared_labels(workload.pods), HASH_LABEL)
        if _is_contested(common, workload.pods, namespace_pods):
            deployment_mark = _owner_mark(workload.kind, workload.name)

    pods: list[Object] = []
    adopted_pods: list[Object] = []
    controllers: list[Object] = []
    for (kind, name), group in workload.groups.items():
        stand_ins = {name_of(pod): new_pod(pod) for pod in group}
        pods += stand_ins.values()
        adoptable = _adoptable(kind, name, group)
        if not adoptable:
            continue
        adopted = [stand_ins[name_of(pod)] for pod in adoptable]
        adopted_pods += adopted

        template = new_template(_template_of(adoptable[0], kind, workload))
        labels = _shared_labels(adoptable) | deployment_mark
        if _is_contested(labels, adoptable, namespace_pods):
            labels |= _owner_mark(kind, name)
        for obj in (template, *adopted):
            obj["metadata"]["labels"] |= labels
        selector = {"matchLabels": labels}
        controller = _controller(kind, workload, name, template, selector, len(adopted))
        if kind == "StatefulSet":
            first_ordinal = int(name_of(adoptable[0]).rpartition("-")[2])
            controller["spec"]["ordinals"] = {"start": first_ordinal}
            controller["spec"]["serviceName"] = adoptable[0]["spec"].get("subdomain", "")
        elif kind == "DaemonSet":
            nodes = set()
            for given, stand_in in zip(adoptable, adopted, strict=True):
                nodes.add(stand_in["spec"].get("nodeName") or target_node(given))
            _only_on(template["spec"], nodes)
        controllers.append(controller)

    if workload.kind == "Deployment" and controllers:
        controllers.append(_deployment(workload, controllers, adopted_pods))
    return [*pods, *controllers]


def _adoptable(kind: str, name: str, pods: Sequence[Object]) -> Sequence[Object]:
    """Return those of its pods that a controller can own without creating or deleting any."""
    if kind not in CONTROLLERS:
        return ()
    if kind == "StatefulSet":
        return _in_sequence(name, pods)
    if kind == "DaemonSet":
        # Its controller deletes all but one pod for each node.
        by_node = {target_node(pod): pod for pod in pods}
        return [pod for node, pod in by_node.items() if node]
    return pods


def _in_sequence(name: str, pods: Iterable[Object]) -> list[Object]:
    """Return a StatefulSet's pods up to the first gap, which its controller would fill."""
    numbered = []
    for pod in pods:
        if match := re.fullmatch(rf"{re.escape(name)}-(\d+)", name_of(pod)):
            numbered.append((int(match[1]), pod))
    numbered.sort(key=lambda pair: pair[0])
    sequence = []
    for position, (ordinal, pod) in enumerate(numbered):
        if ordinal == numbered[0][0] + position:
            sequence.append(pod)
    return sequence


def _is_contested(
    selector: Mapping[str, str], own: Sequence[Object], namespace_pods: Sequence[Object]
) -> bool:
    """Return whether a selector is empty, or matches more pods than a controller's own."""
    if not selector:
        return True
    matching = [pod for pod in namespace_pods if selector.items() <= labels_of(pod).items()]
    return len(matching) > len(own)


def _deployment(workload: Workload, revisions: Sequence[Object], pods: Sequence[Object]) -> Object:
    """Return the Deployment above ReplicaSets; in the middle of a rollout, it is paused."""
    template = revisions[-1]["spec"]["template"]
    labels = without_key(labels_of(template), HASH_LABEL) or labels_of(template)
    template = {**template, "metadata": {**template["metadata"], "labels": labels}}
    selector = {"matchLabels": only_keys(_shared_labels(pods), labels) or labels}
    deployment = _controller("Deployment", workload, workload.name, template, selector, len(pods))
    if len(revisions) > 1 or revisions[0]["kind"] != "ReplicaSet":
        deployment["spec"] |= {"paused": True, "strategy": {"type": "Recreate"}}
    return deployment


def _template_of(pod: Object, kind: str, workload: Workload) -> Object:
    """Return the template for a pod's replacement, which has its injected labels and sidecars."""
    spec = without_key(pod["spec"], "nodeName")
    if node := dig(workload.spec, "template", "spec", "nodeName"):
        spec["nodeName"] = node
    if kind == "StatefulSet":
        spec.pop("hostname", None)
    return {**_without_generated(pod), "spec": spec}


def _shared_labels(pods: Sequence[Object]) -> dict[str, str]:
    """Return the labels that all pods have, except the generated ones."""
    shared = {}
    for key, value in labels_of(_without_generated(pods[0])).items():
        if all(labels_of(pod).get(key) == value for pod in pods):
            shared[key] = value
    return shared


def _only_on(spec: Object, nodes: Iterable[str]) -> None:
    """Make a DaemonSet's template fit exactly these nodes."""
    terms = [{"matchFields": [node_name_term("In", node)]} for node in sorted(nodes)]
    spec["affinity"] = {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}
    spec["tolerations"] = [{"operator": "Exists"}]
    spec.pop("nodeSelector", None)


# Both


def _controller(
    kind: str, workload: Workload, name: str, template: Object, selector: Object | None, count: int
) -> Object:
    """Return a controller of any kind that keeps ``count`` pods of a template running."""
    spec: Object = {"template": template, "selector": selector, "replicas": count}
    if kind == "Job":
        template["spec"]["restartPolicy"] = "OnFailure"
        spec = {"template": template, "parallelism": count, "backoffLimit": _BACKOFF_LIMIT}
        if selector:
            spec |= {"selector": selector, "manualSelector": True}
    elif kind == "ReplicationController":
        spec["selector"] = dig(selector, "matchLabels")
    elif kind == "DaemonSet":
        del spec["replicas"]
    elif kind == "StatefulSet":
        for key in ("serviceName", "ordinals"):
            if key in workload.spec:
                spec[key] = workload.spec[key]
        spec["podManagementPolicy"] = "Parallel"
    if kind in ("DaemonSet", "StatefulSet") and workload.pods:
        spec["updateStrategy"] = {"type": "OnDelete"}  # the pods have another revision's hash
    # A Deployment adopts ReplicaSets by their labels.
    return new_object(kind, workload.namespace, name, labels_of(template), spec)


def _without_generated(template: Object) -> Object:
    """Return a pod or a template without the labels that controllers generate."""
    labels = {}
    for key, value in labels_of(template).items():
        if not _GENERATED.fullmatch(key):
            labels[key] = value
    return {"metadata": {**template["metadata"], "labels": labels}, "spec": template["spec"]}
