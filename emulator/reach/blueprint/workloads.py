"""Finds the workloads of the input, and the controllers that keep their pods; pure.

The input's controllers are not stored as they are.  Each is rebuilt around the pods that the input
has for it, so that it adopts exactly those, and replaces them when they are evicted.
"""

from __future__ import annotations

import re
import zlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.daemonset.core import target_node
from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.agents.controllers.shared.core.template import HASH_LABEL
from podwire.emulator.kube.apimachinery.labels import has_labels
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import controller_of, is_deleting, labels_of
from podwire.emulator.kube.client.pod_references import KINDS
from podwire.emulator.reach.inputs.model import group_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.reach.inputs.model import Document

    # Returns the stand-in for a pod or a template, with only ``metadata`` and ``spec``.
    Replace = Callable[[Object], Object]

# More pods of one template behave alike; three can be in three zones.
MAX_REPLICAS: Final = 3
# Keeps a controller from adopting the pods of others, where their labels cannot.
OWNER_LABEL: Final = "podwire.dev/owner"
_CONTROLLERS: Final = {
    each.kind: each for each in KINDS.values() if each.kind not in ("Pod", "Service")
}
# The loader turns these into Deployments.
_ALIASES: Final = {"Rollout": "Deployment", "DeploymentConfig": "Deployment"}
# The end of a ReplicaSet's generated name, which older pods do not have as a label.
_HASH: Final = re.compile("[4-9bcdf]{8,10}")
# Controllers set these labels, to other values than those in a dump.
_GENERATED: Final = re.compile(
    r"(batch\.kubernetes\.io/)?controller-uid|controller-revision-hash|pod-template-generation|"
    r"statefulset\.kubernetes\.io/pod-name|apps\.kubernetes\.io/pod-index|.*/job-completion-index"
)


@dataclass
class Workload:
    """A top owner, with its object if the input has it, and its pods by their controller."""

    namespace: str
    kind: str
    name: str
    origin: str
    source: Object | None = None
    groups: dict[tuple[str, str], list[Object]] = field(default_factory=dict)
    # The nodes that its new pods prefer.
    preferred: Sequence[str] = ()

    @property
    def label(self) -> str:
        """The name in reports: ``deployment/web``."""
        return f"{self.kind.lower()}/{self.name}"

    @property
    def pods(self) -> list[Object]:
        """Its pods in the input."""
        return [pod for group in self.groups.values() for pod in group]

    @property
    def spec(self) -> Object:
        """The spec that contains the pod template; empty without a source."""
        spec: Object = dig(self.source, "spec") or {}
        return dig(spec, "jobTemplate", "spec") or spec

    @property
    def templates(self) -> list[Object]:
        """Its pods in the input, or else its template."""
        return self.pods or [{"metadata": {}, "spec": {}, **self.spec["template"]}]

    @property
    def asked(self) -> int:
        """The number of pods that the input asks for."""
        return int(self.spec.get("replicas", 1))

    @property
    def replicas(self) -> int:
        """The number of pods that it gets, unless it is a DaemonSet."""
        return len(self.pods) or min(max(self.asked, 1), MAX_REPLICAS)


def find_workloads(documents: Sequence[Document]) -> list[Workload]:
    """Return the workloads, sorted; finished and terminating pods are left out."""
    owners = {
        (namespace_of(each.object), each.object["kind"], name_of(each.object)): each
        for each in documents
        if each.object["kind"] in (*_CONTROLLERS, "CronJob")
        and group_of(each.object) in ("", "apps", "batch")
    }
    found: dict[tuple[str, str, str], Workload] = {}

    def workload_of(key: tuple[str, str, str], member: Document) -> Workload:
        parent = _parent(key, owners[key].object if key in owners else None, member.object)
        key = (key[0], *parent) if parent else key
        return found.setdefault(key, Workload(*key, owners.get(key, member).origin))

    # Of the revisions of an absent Deployment, the largest one provides the template.
    for key, each in sorted(
        owners.items(), key=lambda e: dig(e[1].object, "spec", "replicas") or 0
    ):
        workload = workload_of(key, each)
        top = owners.get((workload.namespace, workload.kind, workload.name), each)
        workload.source = top.object
    for each in documents:
        pod = each.object
        if pod["kind"] == "Pod" and not is_finished(pod) and not is_deleting(pod):
            owner = _owner(pod)
            workload_of((namespace_of(pod), *owner), each).groups.setdefault(owner, []).append(pod)
    return [each for _, each in sorted(found.items()) if each.pods or "template" in each.spec]


def _controller_of(obj: Object) -> tuple[str, str] | None:
    """Return the kind and name of an object's controller, unless a trimmed dump lacks them."""
    owner = controller_of(obj) or {}
    return (owner["kind"], owner["name"]) if owner.get("kind") and owner.get("name") else None


def _owner(pod: Object) -> tuple[str, str]:
    """Return the kind and name of a pod's controller; those of the pod if it has none."""
    if (owner := _controller_of(pod)) and owner[0] != "Node":
        return owner
    # Tools that tidy dumps remove the references.
    stem, revision = name_of(pod).rpartition("-")[0], labels_of(pod).get(HASH_LABEL)
    return ("ReplicaSet", stem) if stem.endswith(f"-{revision}") else ("Pod", name_of(pod))


def _parent(key: tuple[str, str, str], obj: Object | None, pod: Object) -> tuple[str, str] | None:
    """Return the owner of a controller; if ``obj`` is absent, its generated name shows that."""
    _, kind, name = key
    if obj is not None:
        above, name = _controller_of(obj) or ("", "")
        above = _ALIASES.get(above, above)
        return (above, name) if above in ("Deployment", "CronJob") else None
    stem, _, suffix = name.rpartition("-")
    hashes = (value for label, value in labels_of(pod).items() if label.endswith(HASH_LABEL))
    if kind == "ReplicaSet" and (suffix in hashes or _HASH.fullmatch(suffix)):
        return "Deployment", stem
    return ("CronJob", stem) if kind == "Job" and re.fullmatch(r"\d{8,}", suffix) else None


def new_object(
    kind: str, namespace: str, name: str, labels: Mapping[str, str], spec: Object
) -> Object:
    """Return a pod or a controller."""
    metadata = {"name": name, "namespace": namespace, "labels": dict(labels)}
    version = _CONTROLLERS[kind].api_version if kind in _CONTROLLERS else "v1"
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}


def from_template(
    workload: Workload, replace: Replace, taken: set[tuple[str, str]], others: Sequence[Object]
) -> Object:
    """Return the controller of a workload without pods; ``taken`` are the names of Jobs."""
    kind, name, given = workload.kind, workload.name, workload.spec
    template = replace(_without_generated(workload.templates[0]))
    labels = labels_of(template)
    if kind in ("Job", "CronJob"):
        while kind == "CronJob" and (workload.namespace, name) in taken:
            name += "-1"
        template["metadata"]["labels"] = {k: v for k, v in labels.items() if "job-name" not in k}
        return _controller("Job", workload, name, template, None, 1)
    selector: Object = given.get("selector") or dict(labels)
    is_plain = not selector.keys() & {"matchLabels", "matchExpressions"}
    selector = {"matchLabels": selector} if is_plain else selector
    is_contested = any(has_labels(labels_of(e), selector.get("matchLabels", {})) for e in others)
    # The hash in the selectors of its ReplicaSets protects them; a Deployment adopts those, though.
    if is_contested and (kind != "Deployment" or any(HASH_LABEL in labels_of(e) for e in others)):
        mark = _mark(kind, name)
        selector = {**selector, "matchLabels": selector.get("matchLabels", {}) | mark}
        template["metadata"]["labels"] |= mark
    return _controller(kind, workload, name, template, selector, workload.replicas)


def _mark(kind: str, name: str) -> dict[str, str]:
    return {OWNER_LABEL: f"{zlib.crc32(f'{kind}/{name}'.encode()):x}"}


def around_pods(
    workload: Workload, replace: Replace, pin: Callable[[Object], Object], others: Sequence[Object]
) -> Iterator[Object]:
    """Yield the pods of the input and their controllers; ``others`` are the namespace's pods."""
    members: list[Object] = []
    sets: list[Object] = []
    # A Deployment's selector has no hash, and must not match the ReplicaSets of another one.
    common = {k: v for k, v in _shared_labels(workload.pods).items() if k != HASH_LABEL}
    is_marked = workload.kind == "Deployment" and _is_contested(common, workload.pods, others)
    marked = _mark(workload.kind, workload.name) if is_marked else {}
    for (kind, name), group in workload.groups.items():
        pods = {name_of(pod): pin(pod) for pod in group}
        yield from pods.values()
        own = _in_sequence(name, group) if kind == "StatefulSet" else group
        if kind == "DaemonSet":  # its controller deletes all but one pod for each node
            own = [pod for node, pod in {target_node(e): e for e in group}.items() if node]
        if kind not in _CONTROLLERS or not own:
            continue
        template = replace(_template_of(own[0], kind, workload))
        shared = _shared_labels(own)
        names = {name_of(pod) for pod in own}
        shared |= marked
        if _is_contested(shared, own, others):
            shared |= _mark(kind, name)
        for each in (template, *(pods[each] for each in sorted(names))):
            each["metadata"]["labels"] |= shared
        members += (pods[each] for each in names)
        made = _controller(kind, workload, name, template, {"matchLabels": shared}, len(own))
        if kind == "StatefulSet":
            made["spec"]["ordinals"] = {"start": int(name_of(own[0]).rpartition("-")[2])}
            made["spec"]["serviceName"] = own[0]["spec"].get("subdomain", "")
        elif kind == "DaemonSet":
            _only_on(
                template["spec"],
                {pods[name_of(e)]["spec"].get("nodeName") or target_node(e) for e in own},
            )
        sets.append(made)
    yield from sets
    if workload.kind == "Deployment" and sets:
        yield _deployment(workload, sets, members)


def _is_contested(
    selector: Mapping[str, str], own: Sequence[Object], pods: Sequence[Object]
) -> bool:
    """Whether a selector is empty, or matches more of the pods than a controller's own."""
    return not selector or sum(selector.items() <= labels_of(e).items() for e in pods) > len(own)


def _deployment(workload: Workload, sets: Sequence[Object], pods: Sequence[Object]) -> Object:
    """Return the Deployment above ReplicaSets; in the middle of a rollout, it is paused."""
    template = sets[-1]["spec"]["template"]
    labels = {k: v for k, v in labels_of(template).items() if k != HASH_LABEL} or labels_of(
        template
    )
    shared = {k: v for k, v in _shared_labels(pods).items() if k in labels}
    template = {**template, "metadata": {**template["metadata"], "labels": labels}}
    selector = {"matchLabels": shared or labels}
    made = _controller("Deployment", workload, workload.name, template, selector, len(pods))
    if len(sets) > 1 or sets[0]["kind"] != "ReplicaSet":
        made["spec"] |= {"paused": True, "strategy": {"type": "Recreate"}}
    return made


def _controller(
    kind: str, workload: Workload, name: str, template: Object, selector: Object | None, count: int
) -> Object:
    spec: Object = {"template": template, "selector": selector, "replicas": count}
    if kind == "Job":
        template["spec"]["restartPolicy"] = "OnFailure"
        spec = {"template": template, "parallelism": count, "backoffLimit": 1_000_000}
        spec |= {"selector": selector, "manualSelector": True} if selector else {}
    elif kind == "ReplicationController":
        spec["selector"] = dig(selector, "matchLabels")
    elif kind == "DaemonSet":
        del spec["replicas"]
    elif kind == "StatefulSet":
        spec |= {
            key: workload.spec[key] for key in ("serviceName", "ordinals") if key in workload.spec
        }
        spec["podManagementPolicy"] = "Parallel"
    if kind in ("DaemonSet", "StatefulSet") and workload.pods:
        spec["updateStrategy"] = {"type": "OnDelete"}  # the pods have another revision's hash
    # A Deployment adopts ReplicaSets by their labels.
    return new_object(kind, workload.namespace, name, labels_of(template), spec)


def _without_generated(template: Object) -> Object:
    labels = {k: v for k, v in labels_of(template).items() if not _GENERATED.fullmatch(k)}
    return {"metadata": {**template["metadata"], "labels": labels}, "spec": template["spec"]}


def _template_of(pod: Object, kind: str, workload: Workload) -> Object:
    """Return the template for a pod's replacement, which has its injected labels and sidecars."""
    template = _without_generated(pod)
    spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
    if node := dig(workload.spec, "template", "spec", "nodeName"):
        spec["nodeName"] = node
    if kind == "StatefulSet":
        spec.pop("hostname", None)
    return {**template, "spec": spec}


def _shared_labels(pods: Sequence[Object]) -> dict[str, str]:
    first = labels_of(_without_generated(pods[0]))
    return {k: v for k, v in first.items() if all(labels_of(pod).get(k) == v for pod in pods)}


def _in_sequence(name: str, pods: Iterable[Object]) -> list[Object]:
    """Return a StatefulSet's pods up to the first gap, which its controller would fill."""
    matches = ((re.fullmatch(rf"{re.escape(name)}-(\d+)", name_of(pod)), pod) for pod in pods)
    numbered = sorted(((int(m[1]), pod) for m, pod in matches if m), key=lambda each: each[0])
    return [pod for at, (number, pod) in enumerate(numbered) if number == numbered[0][0] + at]


def _only_on(spec: Object, nodes: Iterable[str]) -> None:
    """Make a DaemonSet's template fit exactly these nodes."""
    fields = ({"key": "metadata.name", "operator": "In", "values": [e]} for e in sorted(nodes))
    terms = [{"matchFields": [each]} for each in fields]
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
    spec |= {"affinity": {"nodeAffinity": required}, "tolerations": [{"operator": "Exists"}]}
    spec.pop("nodeSelector", None)
