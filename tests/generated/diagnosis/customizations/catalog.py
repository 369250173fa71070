"""The customizations, and how a cluster draws some of them."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.generated.diagnosis.changes.harmless_additions import BACKGROUNDS
from tests.generated.diagnosis.customizations import (
    calico,
    dependencies,
    dns,
    entrances,
    nodes,
    policies,
    services,
    start_up,
)
from tests.generated.diagnosis.customizations.backgrounds import background

if TYPE_CHECKING:
    from collections.abc import Callable
    from random import Random

    from tests.generated.diagnosis.customizations.customization import Customization
    from tests.generated.diagnosis.shapes import Shape
    from tests.generated.diagnosis.survey import Survey

# The weights of 0, 1, 2 and 3 customizations.
_COUNTS: Final = (1, 5, 8, 6)
# The share of the clusters with one or two customizations that also get "start-up".
_WITH_START_UP: Final = 0.3
# The share of the clusters with room for another one that get one of ``_DEPENDENCIES``.
_WITH_DEPENDENCY: Final = 0.4


class Recipe(NamedTuple):
    """A cluster has at most one recipe that sets ``excludes`` to the same word."""

    build: Callable[[Random, Survey], Customization]
    weight: float
    applies: Callable[[Shape], bool] = lambda _: True
    excludes: str = ""


def _has_mesh(shape: Shape) -> bool:
    return shape.has_bgp and not shape.has_racks


def _has_ipv4_pool(shape: Shape) -> bool:
    return shape.network == "calico" and 4 in shape.versions


def _has_ipip(shape: Shape) -> bool:
    return _has_mesh(shape) and shape.family == "ipv4"


_DEPENDENCIES: Final = {
    "service-route": Recipe(
        dependencies.service_route, 5, lambda shape: _has_ipip(shape) and shape.has_system_pods
    ),
    "search-domain": Recipe(dependencies.search_domain, 1),
    "tunnel-address": Recipe(dependencies.shared_address, 5, _has_ipip),
}
RECIPES: Final = {
    "route-reflector": Recipe(calico.route_reflector, 14, _has_mesh, "peers"),
    "bgp-peers": Recipe(calico.explicit_peers, 10, _has_mesh, "peers"),
    "bgp-filter": Recipe(calico.bgp_filter, 6, lambda shape: shape.has_bgp, "peers"),
    "shared-as": Recipe(calico.shared_as, 6, lambda e: e.has_bgp and e.has_racks, "peers"),
    "ip-pool": Recipe(calico.ip_pool, 5, _has_ipv4_pool),
    "host-firewall": Recipe(nodes.host_firewall, 3),
    "static-route": Recipe(nodes.static_route, 3),
    "tuning": Recipe(nodes.tuning, 1),
    "dns-zones": Recipe(dns.zones, 4),
    "resolver": Recipe(dns.resolver, 2),
    "ingress-policies": Recipe(policies.for_ingress, 3, lambda shape: shape.has_policies),
    "egress-policies": Recipe(policies.for_egress, 3, lambda shape: shape.has_policies),
    "address-pool": Recipe(entrances.address_pool, 3, lambda shape: shape.has_metallb),
    "second-ingress": Recipe(entrances.second_ingress, 2),
    "gateway": Recipe(entrances.gateway, 3),
    "local-service": Recipe(services.local_service, 2),
    "two-tiers": Recipe(services.two_tiers, 5),
    "start-up": Recipe(start_up.needs_at_start, 0),
    **{name: each._replace(weight=0) for name, each in _DEPENDENCIES.items()},
    **{name: Recipe(functools.partial(background, each), 0) for name, each in BACKGROUNDS.items()},
}


def choose_recipes(rng: Random, shape: Shape) -> tuple[str, ...]:
    (count,) = rng.choices(range(len(_COUNTS)), _COUNTS)
    candidates = [name for name, each in RECIPES.items() if each.applies(shape)]
    chosen = []
    for _ in range(count):
        (name,) = rng.choices(candidates, [RECIPES[each].weight for each in candidates])
        chosen.append(name)
        candidates.remove(name)
        if excludes := RECIPES[name].excludes:
            candidates = [each for each in candidates if RECIPES[each].excludes != excludes]
    if 0 < count < len(_COUNTS) - 1 and rng.random() < _WITH_START_UP:
        chosen.append("start-up")
    if len(chosen) < len(_COUNTS) - 1 and rng.random() < _WITH_DEPENDENCY:
        weights = {name: e.weight for name, e in _DEPENDENCIES.items() if e.applies(shape)}
        chosen += rng.choices([*weights], [*weights.values()])
    return tuple(chosen)
