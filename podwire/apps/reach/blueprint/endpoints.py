"""Copies the endpoints that no controller creates again, and classifies their addresses; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import MANAGED_BY
from podwire.apps.reach.blueprint.address_plan import API_SERVICE, pod_blocks_of_nodes
from podwire.apps.reach.blueprint.objects import plain
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.meta import (
    controller_of,
    key_of,
    labels_of,
    node_ips,
    pod_ips,
    service_key_of,
)
from podwire.emulator.net.addr import address_or_none, ip_version

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.apps.reach.blueprint.differences import Differences
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

_CONTROLLER: Final = "endpointslice-controller.k8s.io"
_STALE: Final = "Endpoints that are assumed to be dead, because no pod or node has their address"
_OUTSIDE: Final = "Endpoints outside the cluster, whose servers are not emulated"
_DROPPED: Final = "Endpoints that are left out"


class ManualEndpoints(NamedTuple):
    """The Endpoints and EndpointSlices to create, and those of their addresses without an owner."""

    objects: list[Object]
    # These were meant for pods.
    stale: set[int]
    # The others, by the NAMESPACE/NAME of their Service.
    outside: dict[str, list[str]]


def manual_endpoints(inputs: Inputs, differences: Differences) -> ManualEndpoints:
    """Return the endpoints that do not follow from selectors."""
    selectors = {key_of(obj): obj["spec"].get("selector") for obj in inputs.of_kind("Service", "")}
    selectors.pop(API_SERVICE, None)
    mirrored = set(map(key_of, inputs.of_kind("Endpoints", "")))
    owned, pod_blocks = _owned_addresses(inputs), pod_blocks_of_nodes(inputs)
    # Only a dump with pods shows which addresses exist.
    knows_addresses = inputs.is_dump and bool(inputs.of_kind("Pod"))

    found = ManualEndpoints([], set(), {})
    for given in (*inputs.of_kind("Endpoints", ""), *inputs.of_kind("EndpointSlice")):
        service = key_of(given) if given["kind"] == "Endpoints" else service_key_of(given)
        if service not in selectors:
            continue
        has_selector = bool(selectors[service])
        if "mirroring" in labels_of(given).get(MANAGED_BY, "") and service in mirrored:
            continue  # The mirroring controller creates it again from the Endpoints.
        is_kept = not has_selector or _is_extra_slice(given)
        if is_kept:
            copy = plain(given, "subsets", "addressType", "endpoints", "ports")
            copy["metadata"].get("labels", {}).pop(MANAGED_BY, None)
            found.objects.append(copy)

        for address, is_for_pod in _ready_addresses(given) if knows_addresses else ():
            if address in owned:
                continue
            ip, entry = address_or_none(address), f"{address} in {given['kind']} {key_of(given)}"
            if not is_kept or ip is None or ip_version(ip) != 4:
                differences.add(_DROPPED, entry)
            elif has_selector or is_for_pod or any(ip in block for block in pod_blocks):
                found.stale.add(ip)
                differences.add(_STALE, entry)
            else:
                found.outside.setdefault(service, []).append(address)
                differences.add(_OUTSIDE, entry)
    return found


def _is_extra_slice(obj: Object) -> bool:
    """Return whether an object adds IPv4 endpoints to those of its Service's selector."""
    if obj.get("addressType") != "IPv4":
        return False
    if manager := labels_of(obj).get(MANAGED_BY):
        return manager != _CONTROLLER
    return bool(dig(controller_of(obj), "kind") != "Service")


def _owned_addresses(inputs: Inputs) -> set[str]:
    addresses: set[str] = set()
    for pod in inputs.of_kind("Pod"):
        addresses.update(pod_ips(pod), [dig(pod, "status", "hostIP") or ""])
    for node in inputs.of_kind("Node", ""):
        addresses.update(node_ips(node))
    return addresses


def _ready_addresses(obj: Object) -> Iterator[tuple[str, bool]]:
    """Yield each address that gets traffic, and whether its entry refers to a pod."""
    for subset in items(obj, "subsets"):
        for entry in items(subset, "addresses"):
            yield entry["ip"], dig(entry, "targetRef", "kind") == "Pod"
    for entry in items(obj, "endpoints"):
        if dig(entry, "conditions", "ready") is not False:
            yield entry["addresses"][0], dig(entry, "targetRef", "kind") == "Pod"
