"""What a seed selects: a cluster, its customizations, and the families of its changes."""

from __future__ import annotations

import functools
from random import Random
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.generated.diagnosis.changes import (
    applications,
    benign,
    daemons,
    flapping,
    harmful_additions,
    harmless_additions,
    kernels,
    rules,
    settings,
    stuck_pods,
    wrong_servers,
)
from tests.generated.diagnosis.customizations.catalog import RECIPES, choose_recipes
from tests.generated.diagnosis.customizations.start_up import never_worked
from tests.generated.diagnosis.shapes import MIXED_SHAPES, OTHER_DOMAIN, SHAPES

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.generated.diagnosis.changes.change import Change
    from tests.generated.diagnosis.shapes import Shape
    from tests.generated.diagnosis.survey import Survey

# Consecutive seeds share a customized cluster, which costs about as much as a run.
SEEDS_PER_BLOCK: Final = 8
# The same for ``mixed_plan_of``.
SEEDS_PER_MIXED_BLOCK: Final = 4
# Of the faults in a cluster with harmless additions, the share that have nothing to do with any.
_UNRELATED: Final = 0.3
# The share of runs with two changes, and of those whose generic change need not break anything.
_PAIRS: Final = 0.08
_UNSCREENED: Final = 0.05
# The share of runs with harmless changes after the fault, and of those with a pause after it.
_DISTRACTED: Final = 0.3
_PAUSED: Final = 0.05
# The share of runs that install a broken application instead of what they have drawn.
_NEVER_WORKED: Final = 0.08
# The share of benign runs that have stuck pods instead.
_STUCK_PODS: Final = 0.4
# The share of benign runs in a cluster with another domain.
_IN_OTHER_DOMAIN: Final = 0.2
# The weight of all faults of a cluster's customizations together.
_OWN_WEIGHT: Final = 46
# The same for the generic families, whose weights are relative to each other.
_GENERIC_WEIGHT: Final = 40


class Family(NamedTuple):
    """``draw`` raises IndexError if the state offers no choice.

    ``group`` changes are tried at once to find one that breaks a client; it is larger where few do.
    """

    draw: Callable[[Random, Survey], Change]
    weight: float
    group: int = 1
    applies: Callable[[Shape], bool] = lambda _: True


def _own_fault(name: str, rng: Random, survey: Survey) -> Change:
    return rng.choice(survey.faults[name])


def _detects_address(shape: Shape) -> bool:
    return shape.network == "flannel" or (shape.network == "calico" and shape.has_system_pods)


def _has_tcp_sessions(shape: Shape) -> bool:
    return shape.network != "flannel" or shape.control_traffic == "emulated"


# These change anything that the cluster has, whoever has set it.
GENERIC: Final = {
    "sysctl": Family(kernels.sysctl, 7, 32),
    "route": Family(kernels.route, 8),
    "ip-rule": Family(kernels.ip_rule, 3),
    "address": Family(kernels.address, 4),
    "neighbor": Family(kernels.neighbor, 3),
    "mtu": Family(kernels.mtu, 4, 2),
    "link": Family(kernels.link, 5),
    "rule": Family(rules.added_rule, 12, 4),
    "session-data": Family(rules.dropped_data, 3, 1, _has_tcp_sessions),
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
}
# These are never combined with a second change.
_SINGLE: Final = {
    "flapping": Family(flapping.flapping, 8),
    "wrong-server": Family(wrong_servers.wrong_server, 7),
    "benign": Family(benign.benign, 5),
    "never-worked": Family(never_worked, 0),
    "stuck-pods": Family(stuck_pods.stuck_pods, 0),
}
_OWN: Final = {
    name: Family(functools.partial(_own_fault, name), 0)
    for name in RECIPES
    if name not in harmless_additions.BACKGROUNDS
}
# Faults from what users add to their nodes; only ``mixed_plan_of`` draws these.
ADDITIONS: Final = {
    "announced-address": Family(harmful_additions.announced_address, 4, 1, _detects_address),
    "changed-address": Family(harmful_additions.changed_address, 2),
    "overlap": Family(harmful_additions.overlap, 4),
    "lost-host-port": Family(harmful_additions.lost_host_port, 2),
    "closed-api": Family(
        harmful_additions.closed_api, 9, 1, lambda shape: shape.control_traffic == "emulated"
    ),
}
_HARMLESS: Final = {"harmless-addition": Family(harmless_additions.harmless_addition, 0)}
FAMILIES: Final = GENERIC | _SINGLE | _OWN | ADDITIONS | _HARMLESS


class Plan(NamedTuple):
    """If ``is_screened``, changes are redrawn a few times until they break a client.

    The plans of one ``block`` have the same cluster and ``customizations``.
    """

    seed: int
    shape: Shape
    families: tuple[str, ...]
    is_screened: bool
    block: int = 0
    customizations: tuple[str, ...] = ()
    is_distracted: bool = False
    is_paused: bool = False
    # The family to turn to if the changes of ``families`` break no client.
    fallback: str = ""


def _weights(shape: Shape, customizations: tuple[str, ...]) -> dict[str, float]:
    generic = {name: each.weight for name, each in GENERIC.items() if each.applies(shape)}
    scale = _GENERIC_WEIGHT / sum(generic.values())
    return {
        **{name: weight * scale for name, weight in generic.items()},
        **{name: each.weight for name, each in _SINGLE.items()},
        **{name: _OWN_WEIGHT / len(customizations) for name in customizations},
    }


def plan_of(seed: int) -> Plan:
    block = seed // SEEDS_PER_BLOCK
    shape = SHAPES[block % len(SHAPES)]
    customizations = choose_recipes(Random(f"recipes {block}"), shape)
    rng, weights = Random(f"plan {seed}"), _weights(shape, customizations)
    first, second = rng.choices([*weights], [*weights.values()], k=2)
    if Random(f"installation {seed}").random() < _NEVER_WORKED:
        first = "never-worked"
    if first == "benign" and Random(f"stuck pods {seed}").random() < _STUCK_PODS:
        return Plan(seed, shape, ("stuck-pods",), False, block, customizations)
    if first == "benign" and rng.random() < _IN_OTHER_DOMAIN:
        # A negative block is shared with no other seed.
        return Plan(seed, OTHER_DOMAIN, (first,), False, block=-1 - seed)
    if first == "benign" or (first in GENERIC and rng.random() < _UNSCREENED):
        return Plan(seed, shape, (first,), False, block, customizations)
    may_pair = first != second and first not in _SINGLE and second not in _SINGLE
    families = (first, second) if may_pair and rng.random() < _PAIRS else (first,)
    is_distracted = rng.random() < _DISTRACTED
    is_paused = rng.random() < _PAUSED and first != "flapping"
    return Plan(seed, shape, families, True, block, customizations, is_distracted, is_paused)


def _backgrounds(rng: Random, shape: Shape) -> tuple[str, ...]:
    names = [*harmless_additions.BACKGROUNDS]
    if shape.network == "gossip" or shape.control_traffic != "host":  # See ``same_mtu``.
        names.remove("same-mtu")
    return tuple(sorted(rng.sample(names, rng.choice((0, 1, 2, 2, 3))), key=names.index))


def mixed_plan_of(seed: int) -> Plan:
    """Return a healthy run for an even seed; every second block has additions to nodes."""
    block = seed // SEEDS_PER_MIXED_BLOCK
    turn, index = divmod(block, len(MIXED_SHAPES))
    shape, has_additions = MIXED_SHAPES[index], (turn + index) % 2 == 0
    choose = _backgrounds if has_additions else choose_recipes
    customizations = choose(Random(f"mixed recipes {block}"), shape)
    rng = Random(f"mixed plan {seed}")
    if seed % 2 == 0:
        family = "stuck-pods" if rng.random() < _STUCK_PODS else "benign"
        family = "harmless-addition" if has_additions else family
        return Plan(seed, shape, (family,), False, block, customizations)
    if has_additions:
        families = GENERIC if customizations and rng.random() < _UNRELATED else ADDITIONS
        weights = {name: each.weight for name, each in families.items() if each.applies(shape)}
    else:
        weights = _weights(shape, customizations) | {"benign": 0}
    (family,) = rng.choices([*weights], [*weights.values()])
    plan = Plan(seed, shape, (family,), True, block, customizations, rng.random() < _DISTRACTED)
    return plan._replace(fallback="overlap")
