"""Draws an endless series of faults from random numbers.

Faults come in bursts of up to three that overlap.  A calm period follows each burst, so that a
correct application can make progress.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeVar

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS, names_of
from podwire.emulator.testing.search.core.steps import SECOND, Step

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    # Returns a number from 0 up to 1.
    Uniform = Callable[[], float]

T = TypeVar("T")

_DRAWS: Final = {draw.name: (kind, draw) for kind in KINDS.values() for draw in kind.draws}
# The names that ``faults=`` takes, with their weights.  "dns" stops cluster DNS.
WEIGHTS: Final = {**{name: draw.weight for name, (_, draw) in _DRAWS.items()}, "dns": 1}
# Those of them that have targets only if ``faults=`` names them.
DISRUPTIONS: Final = tuple(names_of("disruption"))
# Those of them that can stop only whole machines.
NEED_MACHINES: Final = frozenset(
    name for name, (kind, _) in _DRAWS.items() if kind.machines_only and kind.stops
)
# The kinds that can stop a pod or a program.
PROGRAM_STOPS: Final = [
    name for name, kind in KINDS.items() if kind.stops and not kind.machines_only
]
# Each seed chooses one limit.  All are far below the 350 s after which Kubernetes evicts pods.
LONGEST_FAULTS_S: Final = (3, 10, 30, 60)
LONGEST_CALM_S: Final = 20


class Targets(NamedTuple):
    """What faults can name."""

    # The sides of link faults.  One side never mixes pods and machines.
    pods: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    # All nodes: a node is cut off from these, and still reaches the control plane.
    peers: tuple[str, ...] = ()
    # Workloads with several pods, which can be separated from each other.
    groups: tuple[str, ...] = ()
    # Pods and programs that can crash or hang, and machines, which can also lose power.
    programs: tuple[str, ...] = ()
    machines: tuple[str, ...] = ()
    has_dns: bool = False
    # Pairs of a program and a machine that runs it.
    hosts: frozenset[tuple[str, str]] = frozenset()
    # Pairs of neighboring routers.
    uplinks: tuple[tuple[str, str], ...] = ()
    # Pairs of one of DISRUPTIONS and a name that it can take.
    disruptions: tuple[tuple[str, str], ...] = ()

    def allows(self, name: str) -> bool:
        """Return whether a fault of ``faults=`` has a target."""
        if name == "dns":
            return self.has_dns
        kind, _ = _DRAWS[name]
        if kind.shape == "disruption":
            return name in dict(self.disruptions)
        if kind.shape == "process":
            return bool(self.machines or (self.programs and not kind.machines_only))
        return bool(self.pods or ((self.nodes or self.uplinks) and kind.shape == "link"))

    def conflict(self, one: Step, other: Step) -> bool:
        """Return whether two faults would stop the same program, or cannot overlap otherwise."""
        if one.fault in DISRUPTIONS or other.fault in DISRUPTIONS:
            # They need the API server, and evicted pods need a node that is not drained.
            stops_api = not (one.names | other.names).isdisjoint(("controlplane", "etcd"))
            return stops_api or one.fault == other.fault == "drain"
        if not (one.kind.stops and other.kind.stops):
            return False
        a, b = one.places[0], other.places[0]
        return a == b or (a, b) in self.hosts or (b, a) in self.hosts


def read_kinds(names: Sequence[str]) -> tuple[str, ...]:
    """Return the kinds that ``faults=`` names; raises UsageError."""
    wanted: set[str] = set()
    for name in names:
        aliased = [draw.name for _, draw in _DRAWS.values() if draw.alias == name]
        if name not in WEIGHTS and not aliased:
            raise UsageError(f"chaos: unknown fault {name!r} (available: {', '.join(WEIGHTS)})")
        wanted.update(aliased or [name])
    return tuple(name for name in WEIGHTS if name in wanted)


def draw_steps(
    uniform: Uniform, targets: Targets, kinds: Sequence[str], length_s: float | None
) -> Iterator[Step]:
    """Yield faults in the order of their start; ``length_s`` is the block's length without any.

    If the length is unknown, the first faults begin within milliseconds, and later ones are spread
    in proportion to the time that has passed.
    """
    weighted = [kind for kind in kinds for _ in range(WEIGHTS[kind])]
    if length_s is not None and uniform() < 0.5:
        # Some bugs need the same kind repeatedly, or are hidden by another kind.
        few = {pick(uniform, weighted) for _ in range(2)}
        weighted = [kind for kind in weighted if kind in few]
    longest_s: float = pick(uniform, LONGEST_FAULTS_S)
    if length_s is None:
        now_s = uniform() * 0.01
    else:
        now_s = uniform() * length_s * pick(uniform, (1, 0.5, 0.2, 0.05))
    while True:
        if length_s is None:
            span_s, longest_s = max(0.03, now_s / 2), min(max(2, now_s), 20)
        else:
            span_s = max(0.01, length_s / 4, now_s / 4)
        burst: list[Step] = []
        for _ in range(pick(uniform, (1, 2, 2, 3))):
            at_us = round(now_s * SECOND, -3 if now_s > 0.05 else -1)
            step, for_s = draw_step(uniform, targets, weighted, int(at_us), longest_s)
            if not any(targets.conflict(step, each) for each in burst):
                burst.append(step)
            now_s += uniform() * min(for_s or 1, pick(uniform, (span_s, longest_s))) + 0.001
        yield from burst
        now_s = max(now_s, *(step.ends_us / SECOND for step in burst))
        now_s += (0.1 + 0.9 * uniform()) * min(max(span_s, 0.5), LONGEST_CALM_S)


def draw_step(
    uniform: Uniform, targets: Targets, names: Sequence[str], at_us: int, longest_s: float
) -> tuple[Step, float]:
    """Return a fault of one of the ``names``, and its duration before it was rounded."""
    fault, places, options = _fault(uniform, targets, pick(uniform, names))
    for_s = longest_s / 15 ** uniform() if KINDS[fault].lasts else 0
    return Step(at_us, _two_digits(for_s), fault, places, tuple(options.items())), for_s


def _two_digits(seconds: float) -> int:
    return int(round(seconds * SECOND, -math.floor(math.log10(seconds)) - 5)) if seconds else 0


def pick(uniform: Uniform, choices: Sequence[T]) -> T:
    """Return a random one of the choices."""
    return choices[int(uniform() * len(choices))]


def _fault(
    uniform: Uniform, targets: Targets, name: str
) -> tuple[str, tuple[str, ...], Mapping[str, Any]]:
    """Return the kind, the places and the options of a fault of ``faults=``."""
    if name == "dns":
        return pick(uniform, PROGRAM_STOPS), ("dns",), {}
    kind, draw = _DRAWS[name]
    if kind.shape == "link":
        places = _sides(uniform, targets)
    elif kind.shape == "action":
        places = (pick(uniform, targets.pods),)
    elif kind.shape == "disruption":
        places = (pick(uniform, [place for each, place in targets.disruptions if each == name]),)
    else:
        is_machine = kind.machines_only or not targets.programs or uniform() < 0.2
        names = targets.machines if is_machine and targets.machines else targets.programs
        places = (pick(uniform, names),)
    if draw.option == "one_way":  # the random choice is the direction
        return kind.name, places[:: pick(uniform, (1, -1))], {"one_way": True}
    return kind.name, places, {draw.option: pick(uniform, draw.values)} if draw.option else {}


def _sides(uniform: Uniform, targets: Targets) -> tuple[str, ...]:
    """Return one of the shapes of a partition."""
    if targets.uplinks and (not (targets.pods or targets.nodes) or uniform() < 0.3):
        return pick(uniform, targets.uplinks)
    if targets.nodes and (not targets.pods or uniform() < 0.15):
        node, *others = sorted(targets.nodes, key=lambda _: uniform())
        rest = [each for each in targets.peers if each != node]
        if node not in targets.peers or not rest:
            return (node,)
        others = [each for each in others if each in rest]
        return node, others[0] if others and uniform() < 0.4 else ",".join(rest)
    names = sorted(targets.pods, key=lambda _: uniform())
    shapes = ["isolate", "isolate"]
    shapes += ["pair", "pair"] if len(names) > 1 else []
    shapes += ["halves", "bridge"] if len(names) > 2 else []
    shapes += ["replicas"] if names[0] in targets.groups else []
    shape = pick(uniform, shapes)
    if shape == "isolate":
        return (names[0],)
    if shape == "replicas":
        return names[0], names[0]
    # A bridge is one pod that still reaches both halves.
    names = {"pair": names[:2], "halves": names, "bridge": names[1:]}[shape]
    half = len(names) // 2
    return ",".join(sorted(names[:half])), ",".join(sorted(names[half:]))
