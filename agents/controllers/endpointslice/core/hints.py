"""Topology hints of ``service.kubernetes.io/topology-mode: Auto``.

Each zone gets a share of a Service's ready endpoints that matches its share of the allocatable CPU.
If that is not possible without overloading endpoints, the Service gets no hints at all.

Source: k8s.io/endpointslice/topologycache.
"""

from __future__ import annotations

import math
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.actions import Emit
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery import quantity
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.meta import labels_of, object_reference
from podwire.emulator.kube.client.resource import SERVICES

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

ZONE: Final = "topology.kubernetes.io/zone"
ENABLED, DISABLED = "TopologyAwareHintsEnabled", "TopologyAwareHintsDisabled"
# An endpoint may get up to 20% more traffic than with an even distribution.
MAX_OVERLOAD: Final = 0.2
_CONTROL_PLANE: Final = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")

# The messages of Events.
_IS_ENABLED: Final = "Topology Aware Hints has been enabled"
_IS_DISABLED: Final = "Topology Aware Hints has been disabled"
_NO_NODE_INFO: Final = (
    "Insufficient Node information: allocatable CPU or zone not specified on one or more nodes"
)
_NO_ZONE: Final = "One or more endpoints do not have a zone specified"
_TOO_FEW: Final = "Insufficient number of endpoints"
_OVERLOAD: Final = (
    "Unable to allocate minimum required endpoints to each zone"
    " without exceeding overload threshold"
)


class Capacity(NamedTuple):
    """The zone and allocatable CPU of a node; empty or 0 if unknown."""

    zone: str
    millicores: int


def capacity_of(node: Object) -> Capacity | None:
    """Return a node's capacity; None if it is not ready or belongs to the control plane."""
    labels, status = labels_of(node), node.get("status") or {}
    if not is_true(node, "Ready") or any(label in labels for label in _CONTROL_PLANE):
        return None
    try:
        cpu = quantity.parse((status.get("allocatable") or {}).get("cpu") or 0)
    except UsageError:
        return Capacity(labels.get(ZONE, ""), 0)
    return Capacity(labels.get(ZONE, ""), max(0, math.ceil(cpu * 1000)))


def zone_shares(nodes: Collection[Capacity]) -> dict[str, float]:
    """Return each zone's share of the CPU; nothing for a single zone or an incomplete node."""
    cpu: Counter[str] = Counter()
    for zone, millicores in nodes:
        if not (zone and millicores):
            return {}
        cpu[zone] += millicores
    return {zone: cpu[zone] / cpu.total() for zone in sorted(cpu)} if len(cpu) > 1 else {}


class SliceEndpoints(NamedTuple):
    """The wanted endpoints of a slice, without hints.

    ``stored`` are the slice's current endpoints if nothing but their hints may differ, else None.
    """

    wanted: Sequence[Object]
    stored: Sequence[Object] | None


def allocate(slices: Sequence[SliceEndpoints], shares: Mapping[str, float]) -> str:
    """Add hints to the wanted endpoints; return the message of the Event that describes the result.

    A slice that is otherwise unchanged keeps its hints as long as they leave enough endpoints for
    the other zones, so that one pod's change does not rewrite every slice.
    """
    ready = [endpoint for piece in slices for endpoint in _ready(piece.wanted)]
    counts = f"({len(ready)} endpoints, {len(shares)} zones)"
    if not shares:
        return _NO_NODE_INFO
    if len(ready) < len(shares):
        return f"{_TOO_FEW} {counts}"
    exact = {zone: share * len(ready) for zone, share in shares.items()}
    least = {zone: math.ceil(each * (1 / (1 + MAX_OVERLOAD))) for zone, each in exact.items()}
    spare = len(ready) - sum(least.values())
    if spare < 0:
        return f"{_OVERLOAD} {counts}"
    if not all(endpoint.get("zone") for endpoint in ready):
        return _NO_ZONE
    allocated: Counter[str] = Counter()
    movable: list[Object] = []
    for wanted, stored in slices:
        kept = [_hinted_zone(endpoint) for endpoint in _ready(stored or ())]
        if stored is not None and all(
            zone in least and allocated[zone] + count <= least[zone] + spare
            for zone, count in Counter(kept).items()
        ):
            for endpoint, zone in zip(_ready(wanted), kept, strict=True):
                _hint(endpoint, zone)
            allocated.update(kept)
        else:
            movable += _ready(wanted)
    allocated.update(endpoint["zone"] for endpoint in movable)
    moves = _moves({zone: allocated[zone] - max(exact[zone], least[zone]) for zone in shares})
    for endpoint in movable:
        targets = moves.get(endpoint["zone"])
        _hint(endpoint, targets.pop() if targets else endpoint["zone"])
    return _IS_ENABLED


def _moves(surplus: dict[str, float]) -> dict[str, list[str]]:
    """Return, for each zone with too many endpoints, the zones that get one of them."""
    moves: dict[str, list[str]] = {}
    while True:
        giver, taker = max(surplus, key=surplus.__getitem__), min(surplus, key=surplus.__getitem__)
        smaller, larger = sorted((surplus[giver], -surplus[taker]))
        # A move must be worth a whole endpoint to one of the zones, and half of one to the other.
        if larger < 1 or smaller < 0.5:
            return moves
        moves.setdefault(giver, []).append(taker)
        surplus[giver] -= 1
        surplus[taker] += 1


def _ready(endpoints: Iterable[Object]) -> list[Object]:
    return [endpoint for endpoint in endpoints if endpoint["conditions"]["ready"]]


def _hinted_zone(endpoint: Object) -> str:
    zones = (endpoint.get("hints") or {}).get("forZones") or []
    return str(zones[0]["name"]) if len(zones) == 1 else ""


def _hint(endpoint: Object, zone: str) -> None:
    endpoint["hints"] = {"forZones": [{"name": zone}]}


def events(service: Object, address_type: str, before: str, now: str) -> tuple[Emit, ...]:
    """Return the Event for a change of ``allocate``'s result; "" represents no annotation."""
    if now == before or not (now or before == _IS_ENABLED):
        return ()
    type_, reason = ("Normal", ENABLED) if now == _IS_ENABLED else ("Warning", DISABLED)
    message = f"{now or _IS_DISABLED}, addressType: {address_type}"
    return (Emit(object_reference(service, SERVICES), type_, reason, message),)
