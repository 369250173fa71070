"""Finds the workloads of the input, and the pods that belong to each; pure.

A workload is the top owner of some pods: a Deployment, and not its ReplicaSets.  Manifests have
only that owner.  A dump may have only the pods, and the owner then follows from their references
and from generated names: the ReplicaSet ``web-5d4f8b7c9`` belongs to the Deployment ``web``.
"""

from __future__ import annotations

import itertools
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.agents.controllers.shared.core.template import HASH_LABEL
from podwire.apps.reach.inputs.model import group_of, is_exported
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import controller_of, is_deleting, labels_of
from podwire.emulator.kube.client.pod_references import KINDS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.reach.inputs.model import Document
    from podwire.emulator.kube.apimachinery.objects import Object

# More pods of one template behave alike; three can be in three zones.
MAX_REPLICAS: Final = 3
# The kinds that own pods directly or through a ReplicaSet, by their names.
CONTROLLERS: Final = {
    kind.kind: kind for kind in KINDS.values() if kind.kind not in ("Pod", "Service")
}
# The loader turns these into Deployments.
_ALIASES: Final = {"Rollout": "Deployment", "DeploymentConfig": "Deployment"}
# The end of a ReplicaSet's generated name, which older pods do not have as a label.
_HASH: Final = re.compile("[4-9bcdf]{8,10}")
# The end of the name of a CronJob's Job: the scheduled time in minutes.
_TIMESTAMP: Final = re.compile(r"\d{8,}")


class _Key(NamedTuple):
    namespace: str
    kind: str
    name: str


@dataclass
class Workload:
    """A top owner of pods; ``source`` is its object, if the input has it."""

    namespace: str
    kind: str
    name: str
    # Where the input defines it, for messages.
    origin: str
    source: Object | None = None
    # Its pods in the input, by the kind and name of their controller.
    groups: dict[tuple[str, str], list[Object]] = field(default_factory=dict)
    # The nodes that its new pods prefer.
    preferred: Sequence[str] = ()

    @property
    def label(self) -> str:
        """The name in reports: ``deployment/web``."""
        return f"{self.kind.lower()}/{self.name}"

    @property
    def full_name(self) -> str:
        """The label with the namespace: ``shop/deployment/web``."""
        return f"{self.namespace}/{self.label}"

    @property
    def is_dumped(self) -> bool:
        """Whether it comes from a running cluster, and not from a manifest."""
        return any(map(is_exported, self.pods or [self.source or {}]))

    @property
    def pods(self) -> list[Object]:
        """Its pods in the input."""
        return list(itertools.chain.from_iterable(self.groups.values()))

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
    def requested(self) -> int:
        """The number of pods that the input requests."""
        return int(self.spec.get("replicas", 1))

    @property
    def is_idle(self) -> bool:
        """Whether the input requests no pod of it, and has none."""
        is_suspended = dig(self.source, "spec", "suspend")
        return not self.pods and bool(is_suspended or not self.requested)

    @property
    def replicas(self) -> int:
        """The number of pods that it gets, unless it is a DaemonSet."""
        return len(self.pods) or min(max(self.requested, 1), MAX_REPLICAS)


def find_workloads(documents: Sequence[Document]) -> list[Workload]:
    """Return the workloads, sorted; finished and terminating pods are left out."""
    controllers = _controllers(documents)
    workloads: dict[_Key, Workload] = {}

    # A dump may have the ReplicaSets of a Deployment, but not the Deployment itself.  Each of them
    # then overwrites the source in this order, so that the one with the most replicas remains.
    for key in sorted(controllers, key=lambda key: _replicas(controllers[key].object)):
        top = _top_owner(key, controllers[key], controllers)
        source = controllers.get(top, controllers[key])
        workload = workloads.setdefault(top, Workload(*top, origin=source.origin))
        workload.source = source.object

    for document in documents:
        pod = document.object
        if pod["kind"] != "Pod" or is_finished(pod) or is_deleting(pod):
            continue
        kind, name = _owner(pod)
        top = _top_owner(_Key(namespace_of(pod), kind, name), document, controllers)
        origin = controllers.get(top, document).origin
        workload = workloads.setdefault(top, Workload(*top, origin=origin))
        workload.groups.setdefault((kind, name), []).append(pod)

    ordered = [workloads[key] for key in sorted(workloads)]
    return [workload for workload in ordered if workload.pods or "template" in workload.spec]


def _controllers(documents: Sequence[Document]) -> dict[_Key, Document]:
    """Return the input's objects that own pods, directly or through another controller."""
    controllers = {}
    for document in documents:
        obj = document.object
        is_controller = obj["kind"] in CONTROLLERS or obj["kind"] == "CronJob"
        if is_controller and group_of(obj) in ("", "apps", "batch"):
            controllers[_Key(namespace_of(obj), obj["kind"], name_of(obj))] = document
    return controllers


def _replicas(controller: Object) -> int:
    replicas: int = dig(controller, "spec", "replicas") or 0
    return replicas


def _top_owner(key: _Key, member: Document, controllers: Mapping[_Key, Document]) -> _Key:
    """Return the workload of the controller ``key``, which ``member`` is or belongs to."""
    if key in controllers:
        return _declared_parent(key, controllers[key].object) or key
    return _parent_by_name(key, member.object) or key


def _controller_of(obj: Object) -> tuple[str, str] | None:
    """Return the kind and name of an object's controller, unless a trimmed dump lacks them."""
    owner = controller_of(obj) or {}
    if owner.get("kind") and owner.get("name"):
        return owner["kind"], owner["name"]
    return None


def _owner(pod: Object) -> tuple[str, str]:
    """Return the kind and name of a pod's controller; those of the pod if it has none."""
    owner = _controller_of(pod)
    # A static pod is owned by its Node.
    if owner and owner[0] != "Node":
        return owner
    # Tools that tidy dumps remove the references, but a ReplicaSet's pod is NAME-HASH-RANDOM.
    stem, revision = name_of(pod).rpartition("-")[0], labels_of(pod).get(HASH_LABEL)
    if stem.endswith(f"-{revision}"):
        return "ReplicaSet", stem
    return "Pod", name_of(pod)


def _declared_parent(key: _Key, controller: Object) -> _Key | None:
    """Return the Deployment or CronJob that a controller names as its owner."""
    kind, name = _controller_of(controller) or ("", "")
    kind = _ALIASES.get(kind, kind)
    if kind in ("Deployment", "CronJob"):
        return _Key(key.namespace, kind, name)
    return None


def _parent_by_name(key: _Key, pod: Object) -> _Key | None:
    """Return the Deployment or CronJob that has generated the name of a pod's absent controller."""
    stem, _, suffix = key.name.rpartition("-")
    if key.kind == "ReplicaSet":
        hashes = [value for label, value in labels_of(pod).items() if label.endswith(HASH_LABEL)]
        if suffix in hashes or _HASH.fullmatch(suffix):
            return _Key(key.namespace, "Deployment", stem)
    if key.kind == "Job" and _TIMESTAMP.fullmatch(suffix):
        return _Key(key.namespace, "CronJob", stem)
    return None
