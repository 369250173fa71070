"""The EndpointSlices of a Service; a reconciler.

Source: k8s.io/endpointslice/reconciler.go.  Slices are kept apart by IP family, and by the ports
their pods serve (a named target port may differ between pods); a slice that need not change is not
written.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.endpointslice.core import hints
from podwire.agents.controllers.shared.core.actions import (
    Action,
    Create,
    Delete,
    Patch,
    Plan,
    replacing,
)
from podwire.agents.controllers.shared.core.backends import (
    HEADLESS_LABEL,
    MANAGED_BY,
    SERVICE_NAME,
    Backend,
    Port,
    SeenPods,
    backends,
    is_headless,
    wants_endpoints,
    wants_zone_shares,
)
from podwire.emulator.kube.apimachinery.names import generate_name
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import (
    controller_of,
    is_deleting,
    labels_of,
    owner_reference,
    service_versions,
    uid_of,
)
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, SERVICES

if TYPE_CHECKING:
    import random
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

# Endpoints in one slice; upstream's --max-endpoints-per-slice.
MAX_ENDPOINTS = 100
MANAGER = "endpointslice-controller.k8s.io"
NO_ZONES: Final[Mapping[str, str]] = {}
SAME_NODE: Final = "PreferSameNode"


@dataclass(slots=True)
class AutoHints:
    """The input and result of topology-mode Auto for one Service.

    ``shares`` are the zones' shares of the CPU.  ``results`` has what ``hints.allocate`` returned
    for the previous plan, by address type, and nothing without the annotation; plans update it.
    """

    shares: Mapping[str, float] = field(default_factory=dict)
    results: dict[str, str] = field(default_factory=dict)


class _Draft(NamedTuple):
    """The wanted content of a slice; ``endpoint_slice`` is None if the slice must be created."""

    endpoint_slice: Object | None
    ports: tuple[Port, ...]
    endpoints: list[Object]


def address_types(service: Object) -> list[str]:
    """Return the types of a Service's slices."""
    return [f"IPv{version}" for version in service_versions(service)]


def plan_slices(
    service: Object | None,
    pods: Sequence[Object],
    current: Sequence[Object],
    rng: random.Random,
    seen: SeenPods | None = None,
    zones: Mapping[str, str] = NO_ZONES,
    *,
    auto: AutoHints | None = None,
) -> Plan:
    """Make ``current`` (the slices this controller manages) fit the Service and its pods.

    With ``seen``, only pods that have changed since the last time are looked at.  ``zones`` has the
    zones of nodes that have one.

    As in Kubernetes, slices stay as they are when their Service loses its selector or becomes an
    ExternalName, so their endpoints keep getting traffic until someone deletes them.
    """
    auto = auto or AutoHints()
    if service is None or not wants_endpoints(service):
        auto.results = {}
        return Plan()
    types = address_types(service)
    auto.results = {key: result for key, result in auto.results.items() if key in types}
    actions: list[Action] = []
    for each in types:
        actions += plan_family(service, each, pods, current, rng, seen, zones, auto=auto).actions
    unwanted = [x for x in current if x["addressType"] not in types and not is_deleting(x)]
    return Plan((*actions, *map(_delete, unwanted)))


def plan_family(
    service: Object,
    address_type: str,
    pods: Iterable[Object],
    current: Sequence[Object],
    rng: random.Random,
    seen: SeenPods | None,
    zones: Mapping[str, str],
    *,
    has_others: bool = False,
    auto: AutoHints | None = None,
) -> Plan:
    """Plan the slices of one address type, for a Service that wants endpoints.

    ``has_others``: there are more slices of this type, with other pods; that is not allowed with
    topology-mode Auto, whose hints depend on all endpoints.
    """
    alive = [x for x in current if x["addressType"] == address_type and not is_deleting(x)]
    publish = bool(service["spec"].get("publishNotReadyAddresses"))
    groups: dict[tuple[Port, ...], list[Backend]] = {}
    for backend in backends(service, pods, seen, 6 if address_type == "IPv6" else 4):
        groups.setdefault(backend.ports, []).append(backend)
    by_ports: dict[tuple[Port, ...], list[Object]] = {}
    inherited: list[Object] = []
    for endpoint_slice in alive:
        if _is_of_predecessor(endpoint_slice, service):
            inherited.append(endpoint_slice)
        else:
            by_ports.setdefault(_ports_of(endpoint_slice), []).append(endpoint_slice)
    actions: list[Action] = []
    spare: list[Object] = []
    for ports, endpoint_slices in by_ports.items():
        if ports not in groups:
            spare += endpoint_slices
    labels = _labels(service)
    is_auto = wants_zone_shares(service)
    # The annotation takes precedence, even when it results in no hints.
    near = "" if is_auto else str(service["spec"].get("trafficDistribution") or "")
    drafts: list[_Draft] = []
    for ports, found in groups.items():
        wanted = {b.uid: _endpoint(b, publish) for b in found}
        if zones or near:
            for endpoint in wanted.values():
                _place(endpoint, zones, near)
        drafts += _fill(ports, wanted, by_ports.get(ports, []), spare)
    auto = auto or AutoHints()
    before = auto.results.pop(address_type, "")
    result = hints.allocate([*map(_for_hints, drafts)], auto.shares) if is_auto else ""
    if result:
        auto.results[address_type] = result
    for stored, ports, endpoints in drafts:
        if stored is None:
            actions.append(_create(service, address_type, ports, endpoints, rng))
        elif (endpoints, ports, labels) != (
            stored.get("endpoints"), _ports_of(stored), dict(labels_of(stored))
        ):  # fmt: skip
            actions.append(_change(stored, ports, endpoints, labels))
    if not groups and not has_others:
        # A Service without pods keeps one empty slice, so that it can differ from one without
        # a controller.
        keep = spare.pop(0) if spare else None
        if keep is None:
            actions.append(_create(service, address_type, (), [], rng))
        elif keep.get("endpoints") or keep.get("ports") or dict(labels_of(keep)) != labels:
            actions.append(_change(keep, (), [], labels))
    if is_deleting(service):
        # The garbage collector may be deleting its slices; those that are left stay up to date.
        actions = [action for action in actions if not isinstance(action, Create)]
    # Deletions last: at no moment is an endpoint missing that was only moved.
    actions += map(_delete, spare + inherited)
    return Plan((*actions, *hints.events(service, address_type, before, result)))


def _is_of_predecessor(endpoint_slice: Object, service: Object) -> bool:
    """Check whether a slice belongs to a deleted Service of the same name."""
    owner = controller_of(endpoint_slice)
    return owner is not None and owner.get("uid") != uid_of(service)


def _for_hints(draft: _Draft) -> hints.SliceEndpoints:
    stored = (draft.endpoint_slice or {}).get("endpoints") or []
    bare = [{key: value for key, value in each.items() if key != "hints"} for each in stored]
    return hints.SliceEndpoints(draft.endpoints, stored if bare == draft.endpoints else None)


def _fill(
    ports: tuple[Port, ...],
    wanted: dict[str, Object],
    endpoint_slices: Sequence[Object],
    spare: list[Object],
) -> list[_Draft]:
    """Keep endpoints in the slices they are in, fill gaps, then reuse or make slices."""
    contents: list[tuple[Object, list[Object]]] = []
    left = dict(wanted)
    for endpoint_slice in endpoint_slices:
        kept = [
            new
            for old in endpoint_slice.get("endpoints") or ()
            if (new := left.pop(_uid(old), None)) is not None
        ]
        contents.append((endpoint_slice, kept))
    rest = [*left.values()]
    drafts: list[_Draft] = []
    for endpoint_slice, kept in contents:
        capacity = MAX_ENDPOINTS - len(kept)
        kept += rest[:capacity]
        rest = rest[capacity:]
        if not kept:
            spare.append(endpoint_slice)
        else:
            drafts.append(_Draft(endpoint_slice, ports, kept))
    while rest:
        chunk, rest = rest[:MAX_ENDPOINTS], rest[MAX_ENDPOINTS:]
        drafts.append(_Draft(spare.pop(0) if spare else None, ports, chunk))
    return drafts


def _endpoint(backend: Backend, publish: bool) -> Object:
    endpoint: Object = {
        "addresses": [backend.ip],
        "conditions": {
            "ready": publish or (backend.serving and not backend.terminating),
            "serving": backend.serving,
            "terminating": backend.terminating,
        },
        "targetRef": backend.target_ref(),
    }
    if backend.hostname:
        endpoint["hostname"] = backend.hostname
    if backend.node:
        endpoint["nodeName"] = backend.node
    return endpoint


def _place(endpoint: Object, zones: Mapping[str, str], near: str) -> None:
    """Set an endpoint's zone and hints according to the Service's traffic distribution."""
    node = endpoint.get("nodeName", "")
    zone = zones.get(node)
    if zone:
        endpoint["zone"] = zone
    if not (near and endpoint["conditions"]["ready"]):
        return
    found: Object = {"forZones": [{"name": zone}]} if zone else {}
    if near == SAME_NODE and node:
        found["forNodes"] = [{"name": node}]
    if found:
        endpoint["hints"] = found


def _labels(service: Object) -> dict[str, str]:
    labels = {k: v for k, v in labels_of(service).items() if k != HEADLESS_LABEL}
    labels |= {MANAGED_BY: MANAGER, SERVICE_NAME: name_of(service)}
    return labels | ({HEADLESS_LABEL: ""} if is_headless(service) else {})


def _create(
    service: Object,
    address_type: str,
    ports: tuple[Port, ...],
    endpoints: list[Object],
    rng: random.Random,
) -> Create:
    endpoint_slice = {
        "apiVersion": ENDPOINTSLICES.api_version,
        "kind": ENDPOINTSLICES.kind,
        "metadata": {
            "name": generate_name(f"{name_of(service)}-", rng),
            "generateName": f"{name_of(service)}-",
            "namespace": namespace_of(service),
            "labels": _labels(service),
            "ownerReferences": [owner_reference(service, SERVICES)],
        },
        "addressType": address_type,
        "endpoints": endpoints,
        "ports": [_port(port) for port in ports],
    }
    return Create(ENDPOINTSLICES, endpoint_slice)


def _change(
    endpoint_slice: Object, ports: tuple[Port, ...], endpoints: list[Object], labels: dict[str, str]
) -> Patch:
    body: Object = {"endpoints": endpoints, "ports": [_port(port) for port in ports]}
    meta: Object = {}
    if version := endpoint_slice["metadata"].get("resourceVersion"):
        meta["resourceVersion"] = version
    if dict(labels_of(endpoint_slice)) != labels:
        meta["labels"] = replacing(labels_of(endpoint_slice), labels)
    return Patch.of(ENDPOINTSLICES, endpoint_slice, body | {"metadata": meta})


def _delete(endpoint_slice: Object) -> Delete:
    return Delete.of(ENDPOINTSLICES, endpoint_slice)


def _port(port: Port) -> Object:
    document: Object = {"name": port.name, "port": port.port, "protocol": port.protocol}
    return document | ({"appProtocol": port.app_protocol} if port.app_protocol else {})


def _ports_of(endpoint_slice: Object) -> tuple[Port, ...]:
    return tuple(
        Port(
            port.get("name") or "",
            port.get("protocol") or "TCP",
            int(port.get("port") or 0),
            port.get("appProtocol") or "",
        )
        for port in endpoint_slice.get("ports") or ()
    )


def _uid(endpoint: Object) -> str:
    uid: str = (endpoint.get("targetRef") or {}).get("uid", "")
    return uid


def pod_names(endpoint_slice: Object | None) -> dict[str, Object]:
    """A slice's endpoints by the names of their pods."""
    endpoints = (endpoint_slice or {}).get("endpoints") or ()
    return {(each.get("targetRef") or {}).get("name", ""): each for each in endpoints}


class Layout:
    """Which pods are in which slices of a Service's address type, and what has changed since.

    A plan for a Service with many slices then needs only those that are concerned.
    """

    def __init__(self, endpoint_slices: Iterable[Object]) -> None:
        # Names of slices by the name of a pod; it is in several only by mistake.
        self._places: dict[str, tuple[str, ...]] = {}
        # How many more endpoints fit, for the slices that are not full.
        self._capacity: dict[str, int] = {}
        self.slice_names: set[str] = set()
        self._changed_pods: dict[str, None] = {}
        self._changed_slices: dict[str, None] = {}
        for endpoint_slice in endpoint_slices:
            self.slice_changed(None, endpoint_slice)
        self._changed_pods, self._changed_slices = {}, {}

    def pod_changed(self, name: str) -> None:
        """It has come, gone or changed."""
        self._changed_pods[name] = None

    def slice_changed(self, old: Object | None, new: Object | None) -> None:
        """By whomever; None where it is none of this Service's."""
        name = name_of(new or old or {})
        before, after = pod_names(old), pod_names(new if new and not is_deleting(new) else None)
        for pod in [pod for pod in before if pod not in after]:
            self.pod_changed(pod)
            if others := tuple(each for each in self._places.pop(pod, ()) if each != name):
                self._places[pod] = others
        for pod in after:
            if name not in (places := self._places.get(pod, ())):
                self.pod_changed(pod)
                self._places[pod] = (*places, name)
        self._changed_slices[name] = None
        if new is None:
            self.slice_names.discard(name)
        else:
            self.slice_names.add(name)
        self._capacity.pop(name, None)
        if new is not None and not is_deleting(new) and len(after) < MAX_ENDPOINTS:
            self._capacity[name] = MAX_ENDPOINTS - len(after)

    def take_changes(self) -> tuple[list[str], list[str]]:
        """The names of the slices that are concerned, and of the pods that have changed."""
        pods, slices = self._changed_pods, self._changed_slices
        self._changed_pods, self._changed_slices = {}, {}
        new = 0
        for pod in pods:
            places = self._places.get(pod, ())
            slices.update(dict.fromkeys(places))
            new += not places
        for name, capacity in self._capacity.items():
            if new <= 0:
                break
            slices[name] = None
            new -= capacity
        return [*slices], [*pods]
