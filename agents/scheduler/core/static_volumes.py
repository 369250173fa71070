"""Chooses existing volumes for claims of a class without a provisioner; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.kube.apimachinery import quantity
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.placement import volume_fits_node
from podwire.emulator.kube.client.volume_matching import (
    capacity_of,
    fits,
    is_reserved_for,
    request_of,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object


class StaticClaim(NamedTuple):
    """An unbound claim and the volumes that it may take, smallest first."""

    claim: Object
    candidates: tuple[Object, ...]


def static_claim(
    claim: Object, volumes: Sequence[Object], assumed: Mapping[str, str]
) -> StaticClaim:
    """Find the candidates; ``assumed`` maps volumes that are being bound to their claims' keys."""
    found = [
        each
        for each in volumes
        if is_reserved_for(each, claim) or assumed.get(name_of(each)) == key_of(claim)
    ] or [each for each in volumes if name_of(each) not in assumed and fits(each, claim)]
    found.sort(key=lambda each: (capacity_of(each), name_of(each)))
    return StaticClaim(claim, tuple(found))


def match_volumes(
    claims: Iterable[StaticClaim], node: Mapping[str, Any]
) -> dict[str, Object] | None:
    """Return a different volume of the node for each claim key; None if there are too few."""
    matched: dict[str, Object] = {}
    for claim, candidates in sorted(claims, key=lambda one: quantity.parse(request_of(one.claim))):
        if key_of(claim) in matched:
            continue
        free = (each for each in candidates if each not in matched.values())
        volume = next((each for each in free if volume_fits_node(each, node)), None)
        if volume is None:
            return None
        matched[key_of(claim)] = volume
    return matched
