"""The migration between client-side and server-side apply, as upstream does it for kubectl.

``kubectl apply`` leaves what it applied in an annotation.  ``kubectl apply --server-side`` may
change those fields without a conflict, as they are the same user's, and the annotation follows, so
that the migration is reversible (apimachinery/pkg/util/managedfields/internal/lastapplied*.go).
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig, sub
from podwire.emulator.kube.apimachinery.patch import typed
from podwire.emulator.kube.apimachinery.patch.fieldset import difference, union
from podwire.emulator.kube.apimachinery.patch.fieldtypes import misfit

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.patch.fieldset import Fields
    from podwire.emulator.kube.apimachinery.patch.fieldtypes import FieldType
    from podwire.emulator.kube.apimachinery.resources import ResourceType

ANNOTATION: Final = "kubectl.kubernetes.io/last-applied-configuration"
# The only field manager to which the migration applies.
KUBECTL: Final = "kubectl"


def client_side_fields(resource: ResourceType, live: Object, type_: FieldType) -> Fields:
    """The fields that client-side apply set last and that are unchanged since."""
    try:
        applied = json.loads(dig(live, "metadata", "annotations", ANNOTATION) or "null")
    except ValueError, RecursionError:
        return {}
    if not isinstance(applied, dict) or applied.get("apiVersion") != resource.group_version:
        return {}
    if misfit(applied, type_):
        return {}
    differing = union(*typed.compare(live, applied, type_, is_applied=True))
    return difference(typed.applied_fields(applied, type_), differing)


def follow(out: Object, manifest: Object) -> None:
    """Write the manifest of a server-side apply into the annotation, if there is one, in place."""
    if not dig(out, "metadata", "annotations", ANNOTATION):
        return
    meta = dict(manifest.get("metadata") or {})
    if meta.get("annotations"):
        meta["annotations"] = {k: v for k, v in meta["annotations"].items() if k != ANNOTATION}
    applied = {**manifest, "metadata": meta}
    text = json.dumps(applied, separators=(",", ":"), sort_keys=True, ensure_ascii=False)
    sub(sub(out, "metadata"), "annotations")[ANNOTATION] = f"{text}\n"
