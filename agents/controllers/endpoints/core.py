"""The Endpoints object of a Service; a reconciler.

Source: k8s.io/kubernetes/pkg/controller/endpoint/endpoints_controller.go and
pkg/api/v1/endpoints/util.go (RepackSubsets).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch, Plan, replacing
from podwire.agents.controllers.shared.core.backends import (
    HEADLESS_LABEL,
    Backend,
    Port,
    SeenPods,
    backends,
    is_headless,
    wants_endpoints,
)
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import annotations_of, labels_of
from podwire.emulator.kube.client.resource import ENDPOINTS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

# Addresses one Endpoints object carries (maxCapacity); EndpointSlices carry them all.
MAX_ADDRESSES = 1000
OVER_CAPACITY = "endpoints.kubernetes.io/over-capacity"
MANAGED_BY_CONTROLLER = {"endpoints.kubernetes.io/managed-by": "endpoint-controller"}


def plan_endpoints(
    service: Object | None,
    pods: Iterable[Object],
    current: Object | None,
    seen: SeenPods | None = None,
) -> Plan:
    """Make ``current`` fit the Service and its pods; None where the object does not exist.

    With ``seen``, only pods that have changed since the last time are looked at.

    Endpoints of a Service without a selector are managed by the user, and stay as they are.
    """
    if service is None:
        if current is None:
            return Plan()
        return Plan((Delete(ENDPOINTS, namespace_of(current), name_of(current)),))
    if not wants_endpoints(service):
        return Plan()
    publish = bool(service["spec"].get("publishNotReadyAddresses"))
    chosen = [b for b in backends(service, pods, seen) if publish or not b.terminating]
    truncated = len(chosen) > MAX_ADDRESSES
    if truncated:
        chosen = _truncate(chosen, current)
    labels = {key: value for key, value in labels_of(service).items() if key != HEADLESS_LABEL}
    labels |= MANAGED_BY_CONTROLLER
    if is_headless(service):
        labels[HEADLESS_LABEL] = ""
    annotations = {OVER_CAPACITY: "truncated"} if truncated else {}
    subsets = endpoint_subsets(service, chosen, publish=publish)
    if current is None:
        metadata: Object = {
            "name": name_of(service),
            "namespace": namespace_of(service),
            "labels": labels,
        }
        if annotations:
            metadata["annotations"] = annotations
        obj = {"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata}
        return Plan((Create(ENDPOINTS, obj | ({"subsets": subsets} if subsets else {})),))
    body: Object = {}
    if (current.get("subsets") or []) != subsets:
        body["subsets"] = subsets or None
    if dict(labels_of(current)) != labels:
        body.setdefault("metadata", {})["labels"] = replacing(labels_of(current), labels)
    if annotations_of(current).get(OVER_CAPACITY) != annotations.get(OVER_CAPACITY):
        marks = {OVER_CAPACITY: annotations.get(OVER_CAPACITY)}
        body.setdefault("metadata", {})["annotations"] = marks
    if not body:
        return Plan()
    return Plan((Patch.of(ENDPOINTS, current, body),))


def _truncate(chosen: list[Backend], current: Object | None) -> list[Backend]:
    """Return the backends that fit, in their order; ready ones are preferred, as upstream.

    Among equals, those in ``current`` stay: otherwise most new pods would displace another, and
    each time all addresses would be written and sent to all watchers.
    """
    listed = {
        address.get("ip")
        for subset in (current or {}).get("subsets") or ()
        for field in ("addresses", "notReadyAddresses")
        for address in subset.get(field) or ()
    }
    ranks = [(not backend.serving, backend.ip not in listed) for backend in chosen]
    best = sorted(range(len(chosen)), key=ranks.__getitem__)[:MAX_ADDRESSES]
    return [chosen[place] for place in sorted(best)]


def endpoint_subsets(service: Object, chosen: list[Backend], *, publish: bool) -> list[Object]:
    """Subsets with each port listed once: ports that share all their addresses share a subset."""
    by_port: dict[Port | None, list[Backend]] = {}
    without_ports = not service["spec"].get("ports")
    for backend in chosen:
        for port in (None,) if without_ports else backend.ports:
            by_port.setdefault(port, []).append(backend)
    by_addresses: dict[tuple[Backend, ...], list[Port]] = {}
    for port, found in by_port.items():
        ports = by_addresses.setdefault(tuple(found), [])
        if port is not None:
            ports.append(port)
    subsets = [_subset(found, ports, publish) for found, ports in by_addresses.items()]
    return sorted(subsets, key=lambda subset: str(subset.get("ports")))


def _subset(found: tuple[Backend, ...], ports: list[Port], publish: bool) -> Object:
    subset: Object = {}
    ready = [_address(b) for b in found if b.serving or publish]
    not_ready = [_address(b) for b in found if not (b.serving or publish)]
    if ready:
        subset["addresses"] = ready
    if not_ready:
        subset["notReadyAddresses"] = not_ready
    if ports:
        subset["ports"] = [_port(port) for port in sorted(ports)]
    return subset


def _address(backend: Backend) -> Object:
    address: Object = {"ip": backend.ip}
    if backend.hostname:
        address["hostname"] = backend.hostname
    if backend.node:
        address["nodeName"] = backend.node
    return address | {"targetRef": backend.target_ref()}


def _port(port: Port) -> Object:
    document: Object = {"name": port.name} if port.name else {}
    document |= {"port": port.port, "protocol": port.protocol}
    return document | ({"appProtocol": port.app_protocol} if port.app_protocol else {})
