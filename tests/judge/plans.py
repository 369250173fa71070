"""What a seed selects: a cluster, and the families of its changes."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.judge.changes import applications, benign, daemons, kernels, rules, settings
from tests.judge.shapes import SHAPES

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.judge.changes.change import Change
    from tests.judge.shapes import Shape
    from tests.judge.survey import Survey

# Consecutive seeds share a cluster, so that a small batch starts few of them.
SEEDS_PER_CLUSTER: Final = 5
# The share of runs with two changes, and of those whose change need not break anything.
_PAIRS: Final = 0.12
_UNSCREENED: Final = 0.08


class Family(NamedTuple):
    """``draw`` raises IndexError if the state offers no choice.

    ``group`` changes are tried at once to find one that breaks a client; it is larger where few do.
    """

    draw: Callable[[Random, Survey], Change]
    weight: float
    group: int = 1
    applies: Callable[[Shape], bool] = lambda _: True


FAMILIES: Final = {
    "sysctl": Family(kernels.sysctl, 7, 32),
    "route": Family(kernels.route, 8),
    "ip-rule": Family(kernels.ip_rule, 3),
    "address": Family(kernels.address, 4),
    "neighbor": Family(kernels.neighbor, 3),
    "mtu": Family(kernels.mtu, 4, 2),
    "link": Family(kernels.link, 5),
    "rule": Family(rules.added_rule, 12, 4),
    "deleted-rule": Family(rules.deleted_rule, 3, 2),
    "firewall": Family(rules.firewall, 2),
    "daemon": Family(daemons.daemon, 9),
    "calico": Family(settings.calico, 22, 3, lambda shape: shape.network == "calico"),
    "metallb": Family(settings.metallb, 6, 1, lambda shape: shape.has_metallb),
    "configmap": Family(settings.config_map, 9, 1, lambda shape: shape.has_system_pods),
    "service": Family(applications.service, 8),
    "ingress": Family(applications.ingress, 3),
    "policy": Family(applications.network_policy, 4, 1, lambda shape: shape.has_policies),
    "corefile": Family(applications.corefile, 6),
    "benign": Family(benign.benign, 6),
}


class Plan(NamedTuple):
    """If ``is_screened``, changes are redrawn a few times until they break a client."""

    seed: int
    shape: Shape
    families: tuple[str, ...]
    is_screened: bool


def plan_of(seed: int) -> Plan:
    rng, shape = Random(f"plan {seed}"), SHAPES[seed // SEEDS_PER_CLUSTER % len(SHAPES)]
    names = [name for name, each in FAMILIES.items() if each.applies(shape)]
    first, second = rng.choices(names, [FAMILIES[each].weight for each in names], k=2)
    if first == "benign" or rng.random() < _UNSCREENED:
        return Plan(seed, shape, (first,), False)
    is_pair = rng.random() < _PAIRS and second not in (first, "benign")
    return Plan(seed, shape, (first, second) if is_pair else (first,), True)
