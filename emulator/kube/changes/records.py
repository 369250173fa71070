"""The journal's record of one write to an object."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, NotRequired, TypedDict

from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_OWN_METADATA: Final = ("name", "namespace", "labels", "annotations")
# Programs maintain these.  The first one also repeats the whole object, including a Secret's data.
_GENERATED_ANNOTATIONS: Final = (
    "kubectl.kubernetes.io/last-applied-configuration",
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
)


class ObjectKey(NamedTuple):
    """What identifies an object in all versions of its API; the core group is ""."""

    group: str
    kind: str
    namespace: str
    name: str


class ObjectChange(TypedDict):
    """The creation, update or deletion of an object."""

    # The Unix time of the write.
    time: float
    # The name of the user or service account.
    actor: str
    # The object's ``settings_of``; None before a creation and after a deletion.
    before: Object | None
    after: Object | None
    # True if the old values cannot be restored: they are secret or too large, or the API server
    # would reject them today.
    is_partial: bool
    # True for the deletion of an object that a controller replaces, such as a Deployment's pod.
    is_replaced: bool
    # The addresses and node ports that a Service had before the write, and that ``before`` lacks:
    # those of its load balancer, and those that ``with_recreatable_objects`` has removed.
    held: list[str | int]
    # Not sent by the journal: its reader adds the ``prerequisites`` of a deleted object.
    needs: NotRequired[list[Object]]


def settings_of(obj: Object) -> Object:
    """Return the part of an object that users write; it shares its values with ``obj``."""
    metadata = {key: obj["metadata"][key] for key in _OWN_METADATA if obj["metadata"].get(key)}
    annotations = {
        key: value
        for key, value in metadata.pop("annotations", {}).items()
        if key not in _GENERATED_ANNOTATIONS
    }
    if annotations:
        metadata["annotations"] = annotations
    settings = {key: value for key, value in obj.items() if key != "status"}
    return {**settings, "metadata": metadata}


def object_of(change: ObjectChange) -> Object:
    """Return the changed object after the change, or before its deletion."""
    obj = change["after"] or change["before"]
    assert obj is not None
    return obj


def key_of(obj: Object) -> ObjectKey:
    """Return the key of an object that has its ``apiVersion`` and ``kind``."""
    group = obj["apiVersion"].rpartition("/")[0]
    return ObjectKey(group, obj["kind"], namespace_of(obj), name_of(obj))
