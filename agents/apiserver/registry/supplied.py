"""The objects that come with a cluster in place of those that its user would install; pure.

Such an object gives way to the user's own of the same name, so that a pod network's manifest or
chart installs as it does where nothing is installed.  Any other change by a user makes it theirs.

Nothing is stored to mark it.  The cluster's own programs write no managedFields, and a user's
write to one of these names always does.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of, sub
from podwire.emulator.kube.apimachinery.patch.lastapplied import ANNOTATION as LAST_APPLIED

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType

# The product in Helm's User-Agent.
HELM: Final = "Helm"
# A value of the header Kubectl-Command.
_APPLY: Final = "kubectl apply"
# What users edit in the kinds that have no generation.
_CONTENT: Final = ("data", "rules", "subjects")


def is_managed_by_user(stored: Object) -> bool:
    """Return whether an object has a field manager; the cluster's own programs name none."""
    return bool(dig(stored, "metadata", "managedFields"))


class SuppliedObjects:
    """Recognizes the supplied objects, which are of built-in kinds."""

    def __init__(self, manifests: Iterable[Mapping[str, Any]] = ()) -> None:
        self._manifests = {(x["kind"], namespace_of(x), name_of(x)): x for x in manifests}

    def has_name(self, resource: ResourceType, namespace: str, name: str) -> bool:
        """Return whether the cluster comes with an object of this name."""
        return (resource.kind, namespace, name) in self._manifests and bool(resource.schema)

    def claim(self, resource: ResourceType, new: Object) -> None:
        """Make sure that what a user writes under such a name has managedFields, in place.

        It has none if the client resets them, or if the manifest has only a name.
        """
        if self.has_name(resource, namespace_of(new), name_of(new)) and not is_managed_by_user(new):
            entry = {"manager": "unknown", "operation": "Update", "apiVersion": new["apiVersion"]}
            new["metadata"]["managedFields"] = [entry | {"fieldsType": "FieldsV1", "fieldsV1": {}}]

    def gives_way(self, resource: ResourceType, stored: Object) -> bool:
        """Return whether a stored object is still the one that was supplied."""
        namespace, name, metadata = namespace_of(stored), name_of(stored), stored["metadata"]
        if not self.has_name(resource, namespace, name):
            return False
        if is_managed_by_user(stored) or metadata.get("deletionTimestamp"):
            return False
        # Users can reset managedFields, and objects stored before 0.7.0 may have none.
        manifest = self._manifests[resource.kind, namespace, name]
        is_same = all(stored.get(key) == manifest.get(key) for key in _CONTENT)
        return is_same and metadata.get("generation", 1) == 1


def as_shown(supplied: Object, program: str, command: str) -> Object | None:
    """Return a supplied object as a client that reads it by name sees it; None if it does not.

    Installers read first: Helm refuses an object that no release owns, and kubectl warns about one
    that it has not applied.
    """
    if program == HELM:
        return None
    if command != _APPLY:
        return supplied
    metadata = supplied["metadata"]
    annotations = {**(metadata.get("annotations") or {}), LAST_APPLIED: ""}
    return {**supplied, "metadata": {**metadata, "annotations": annotations}}


def applied_manifest(patch: bytes, command: str) -> Object | None:
    """Return what client-side apply would have created instead of a patch; None for others."""
    if command not in ("", _APPLY):
        return None
    try:
        text = dig(json.loads(patch), "metadata", "annotations", LAST_APPLIED)
        manifest: Object = json.loads(text)
        sub(manifest["metadata"], "annotations")[LAST_APPLIED] = text
    except ValueError, TypeError, KeyError, AttributeError:
        return None
    return manifest


def is_replacement(manifest: Object, supplied: Object, program: str) -> bool:
    """Return whether an applied manifest stands alone, and is not an edit of the supplied object.

    An edit is an exported copy, or omits what the daemon needs.
    """
    metadata = manifest["metadata"]
    if name_of(manifest) != name_of(supplied):
        return False
    if program == HELM:
        return True
    if metadata.get("uid") or metadata.get("resourceVersion"):
        return False
    return {*_essentials(supplied)} <= {*_essentials(manifest)}


def _essentials(obj: Object) -> Iterator[str]:
    """Name the parts of an object that a daemon cannot do without."""
    yield from (key for key in _CONTENT if key in obj)
    yield from (f"data.{key}" for key in obj.get("data") or ())
    pod = dig(obj, "spec", "template", "spec")
    if dig(pod, "hostNetwork"):
        yield "hostNetwork"
    if any(dig(volume, "configMap") for volume in items(pod, "volumes")):
        yield "volumes.configMap"
