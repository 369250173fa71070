"""Binding: assigns a pod to a node, as ``pods/binding`` does; it is not stored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.apimachinery.resources import CREATE_ONLY, ResourceType, Subresource

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="Binding",
    plural="bindings",
    verbs=CREATE_ONLY,
    schema="core.v1.Binding",
)


def validate(binding: Object) -> list[FieldError]:
    """Check what does not depend on the pod."""
    found = [] if name_of(binding) else [fe.required("metadata.name")]
    if (kind := dig(binding, "target", "kind")) and kind != "Node":
        found.append(fe.not_supported("target.kind", kind, ("Node", "<empty>")))
    if not dig(binding, "target", "name"):
        found.append(fe.required("target.name"))
    return found


def _obstacle(pod: Object) -> str:
    if pod["metadata"].get("deletionTimestamp"):
        return "is being deleted, cannot be assigned to a host"
    if node := dig(pod, "spec", "nodeName"):
        return f'is already assigned to node "{node}"'
    return "has non-empty .spec.schedulingGates" if dig(pod, "spec", "schedulingGates") else ""


def _store(binding: Object, pod: Object) -> Object:
    """Return the pod on its node since the Binding's creation; raises StatusError 409."""
    if why := _obstacle(pod):
        raise errors.conflict("pods/binding", "", name_of(pod), f"pod {name_of(pod)} {why}")
    metadata = dict(pod["metadata"])
    if annotations := binding["metadata"].get("annotations"):
        metadata["annotations"] = {**(metadata.get("annotations") or {}), **annotations}
    condition = {
        "type": "PodScheduled",
        "status": "True",
        "lastProbeTime": None,
        "lastTransitionTime": binding["metadata"]["creationTimestamp"],
    }
    others = [c for c in items(pod, "status", "conditions") if c.get("type") != "PodScheduled"]
    return {
        **pod,
        "metadata": metadata,
        "spec": {**pod["spec"], "nodeName": binding["target"]["name"]},
        "status": {**(pod.get("status") or {}), "conditions": [*others, condition]},
    }


SUBRESOURCE: Final = Subresource.with_body("binding", CREATE_ONLY, KIND, store=_store)
