"""Calico's tiers: the groups of policies that are evaluated one after another (pure).

Source: projectcalico/calico felix/calc/policy_sorter.go, libcalico-go/lib/clientv3/client.go.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.calico.resources.kinds import name_of, spec_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.calico.resources.kinds import Resource


class Tier(NamedTuple):
    """A tier; tiers sort in the order of their evaluation.

    If a policy of the tier selects an endpoint and no rule matches, the packet is dropped, unless
    the tier ``passes`` it to the next one.
    """

    order: float
    is_missing: bool
    name: str
    passes: bool = False


ADMIN: Final = Tier(1_000, False, "kube-admin", passes=True)
DEFAULT: Final = Tier(1_000_000, False, "default")
BASELINE: Final = Tier(10_000_000, False, "kube-baseline", passes=True)
# These exist without an object, and cannot be changed.
BUILT_IN: Final = {each.name: each for each in (ADMIN, DEFAULT, BASELINE)}


def read_tier(resource: Resource) -> Tier:
    """Read a valid Tier; one without an order comes last."""
    spec = spec_of(resource)
    order = math.inf if spec.get("order") is None else spec["order"]
    return Tier(order, False, name_of(resource), spec.get("defaultAction") == "Pass")


def tier_name(spec: Mapping[str, Any]) -> str:
    """Return the name of a policy's tier."""
    return str(spec.get("tier") or DEFAULT.name)


def resolve_tiers(stored: Iterable[Tier], names: Iterable[str]) -> dict[str, Tier]:
    """Return the tiers of these names; as in felix, those that do not exist come after all."""
    known = {each.name: each for each in stored} | BUILT_IN
    return {name: known.get(name) or Tier(math.inf, True, name) for name in names}
