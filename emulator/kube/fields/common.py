"""The entries of the structures that many kinds share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.fields.entries import Harmless, NotEmulated, each_of, used_by

if TYPE_CHECKING:
    from podwire.emulator.kube.fields.entries import Entry, Fields

_LIFECYCLE: Final = "emulator.kube.apimachinery.lifecycle"
_PATCH: Final = "emulator.kube.apimachinery.patch"
_LABELS: Final = "emulator.kube.apimachinery.labels"

INFORMATIVE: Final = Harmless("it only informs clients; no component of Kubernetes acts on it")
SCTP: Final = NotEmulated(
    "nodes have the rules for SCTP ports, but no traffic reaches them; test with TCP or UDP",
    values=("SCTP",),
    reason="SCTPNotEmulated",
)

LABEL_SELECTOR: Final = used_by(
    _LABELS, "matchLabels", matchExpressions=used_by(_LABELS, "key operator values")
)

_OWNER: Final = used_by(
    "agents.controllers.garbagecollector", "apiVersion blockOwnerDeletion kind name uid"
) | used_by("emulator.kube.client.meta", "controller")
_MANAGER: Final = used_by(
    _PATCH, "apiVersion fieldsType fieldsV1 manager operation subresource time"
)
_METADATA: Final = {
    **used_by(_LIFECYCLE, "creationTimestamp deletionGracePeriodSeconds deletionTimestamp"),
    **used_by(_LIFECYCLE, "finalizers generateName generation name namespace resourceVersion uid"),
    # Annotations without an effect depend on the pod network; see the controller ``notemulated``.
    **used_by("emulator.kube.client.meta", "annotations labels"),
    **used_by("agents.controllers.garbagecollector", ownerReferences=_OWNER),
    **used_by(_PATCH, managedFields=_MANAGER),
    "selfLink": Harmless("Kubernetes no longer sets or reads it"),
}
OBJECT: Final = used_by("agents.apiserver", "apiVersion kind", metadata=_METADATA)


def template_metadata(module: str, copied: str) -> Fields:
    """Return the entries of a template's metadata, of which ``module`` copies some fields."""
    ignored = Harmless("Kubernetes does not take it from the template either")
    return dict.fromkeys(_METADATA, ignored) | used_by(module, copied)


def reference(module: str, used: str) -> dict[str, Entry]:
    """Return the entries of an ObjectReference, of which ``module`` uses some fields."""
    every = "apiVersion fieldPath kind name namespace resourceVersion uid"
    return each_of(every, INFORMATIVE) | used_by(module, used)
