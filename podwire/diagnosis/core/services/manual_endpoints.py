"""Explains the endpoints that a user has listed in an EndpointSlice or an Endpoints object.

No controller updates them.  So a slice that was restored from a backup, or written for a migration,
keeps an address after its pod is gone, and even after another pod has received it.  kube-proxy uses
all slices that name a Service, whether or not the Service also has a selector.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import MANAGED_BY
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing
from podwire.diagnosis.core.views.objects import (
    endpoints_of,
    kubectl,
    label,
    selected_pods,
    show,
    slices_of,
    subject,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object

_CONTROLLER: Final = "endpointslice-controller.k8s.io"


class Listing(NamedTuple):
    """The entry with the ``position`` in a slice, and the object in which a user has written it."""

    endpoint_slice: Object
    position: int
    # "EndpointSlice", or "Endpoints" if the slice only mirrors such an object.
    kind: str
    obj: Object

    def __str__(self) -> str:
        return f"{self.kind} {label(self.obj)}"

    @property
    def entry(self) -> Object:
        """The endpoint as the slice has it."""
        entry: Object = self.endpoint_slice["endpoints"][self.position]
        return entry

    @property
    def ip(self) -> str:
        """The address of the endpoint."""
        return str(self.entry["addresses"][0])


def is_manual(endpoint_slice: Object) -> bool:
    """Return whether a slice has another source than the selector of its Service."""
    return labels_of(endpoint_slice).get(MANAGED_BY) != _CONTROLLER


def listing_of(service: Object, ip: str, evidence: Evidence) -> Listing | None:
    """Return where a user has listed an address; None if it is there only by the selector."""
    if any(dig(pod, "status", "podIP") == ip for pod in selected_pods(service, evidence)):
        return None
    for endpoint_slice in filter(is_manual, slices_of(service, evidence)):
        for position, entry in enumerate(items(endpoint_slice, "endpoints")):
            if entry["addresses"][0] == ip:
                return Listing(endpoint_slice, position, *edited_source(endpoint_slice))
    return None


def edited_source(endpoint_slice: Object) -> tuple[str, Object]:
    """Return the kind and the metadata of the object that a user has to edit."""
    for owner in items(endpoint_slice, "metadata", "ownerReferences"):
        if owner["kind"] == "Endpoints":
            return "Endpoints", {"metadata": endpoint_slice["metadata"] | {"name": owner["name"]}}
    return "EndpointSlice", endpoint_slice


def former_pod(listing: Listing, evidence: Evidence) -> str:
    """Return the pod that an entry names if another pod has its address now, or ""."""
    reference = listing.entry.get("targetRef") or {}
    owner = evidence.pods_by_address.get(listing.ip)
    if owner is None or reference.get("kind") != "Pod" or reference.get("name") == name_of(owner):
        return ""
    return str(reference.get("name", ""))


def remove_listing(listing: Listing, service: Object, evidence: Evidence) -> str:
    """Return the remedy that takes an address out of a Service, and keeps all others."""
    edits = search(evidence).about(subject(listing.kind, listing.obj)).without_creations()
    if undo := edits.first(
        lambda each: listing.ip in _addresses_in(each.current) - _addresses_in(each.result)
    ):
        return by_undoing(undo, "Undo the change that added it")

    resource = listing.kind.lower()
    has_others = any(each.ip != listing.ip for each in endpoints_of(service, None, evidence))
    if not has_others:
        advice = "Correct the address"
        if not service["spec"].get("selector"):
            advice += ", or give the Service a selector"
        return Remedy(f"{advice}; see", show(listing.obj, resource))
    if listing.kind == "Endpoints":
        return Remedy("Remove the address; see", show(listing.obj, resource))
    if len(listing.endpoint_slice["endpoints"]) == 1:
        deletion = kubectl("delete", listing.obj, resource)
        return Remedy("Delete the EndpointSlice, which has no other endpoint", deletion)
    operation = f'[{{"op":"remove","path":"/endpoints/{listing.position}"}}]'
    command = kubectl("patch", listing.obj, resource, "--type=json", "-p", operation)
    return Remedy("Remove that endpoint", command)


def _addresses_in(obj: Object | None) -> set[str]:
    """Return the addresses of an EndpointSlice or an Endpoints object."""
    addresses = {entry["addresses"][0] for entry in items(obj, "endpoints")}
    for subset in items(obj, "subsets"):
        addresses.update(address["ip"] for address in items(subset, "addresses"))
    return addresses
