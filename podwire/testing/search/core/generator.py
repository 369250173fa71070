"""Draws an endless series of faults at random times.

Faults come in *bursts* of up to three that overlap, because many bugs need a second fault during
the first.  A *calm period* follows each burst, so that a correct application can make progress::

    cut a      ======
    crash b       =====
    hang a                      ====
               |-burst-|--calm--|burst|---calm---|...

A block may take 50 ms or an hour, and the gaps must suit both.  In a search, the run without faults
has measured the block, and the gaps scale with that length.  Otherwise, the first faults begin
within milliseconds, and later ones are spread in proportion to the time that has passed.
"""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS, names_of
from podwire.testing.search.core.steps import SECOND, Step

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from podwire.emulator.base.fault_kinds import Draw, FaultKind

    # Returns a number from 0 up to 1.
    Uniform = Callable[[], float]


def _draws_by_name() -> dict[str, tuple[FaultKind, Draw]]:
    """Return each form in which a kind of fault is drawn, by the name that ``faults=`` takes."""
    draws = {}
    for kind in KINDS.values():
        for draw in kind.draws:
            draws[draw.name] = kind, draw
    return draws


_DRAWS: Final = _draws_by_name()
# The names that ``faults=`` takes, with their weights.  "dns" stops cluster DNS.
WEIGHTS: Final = {name: draw.weight for name, (_, draw) in _DRAWS.items()} | {"dns": 1}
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
# The machines of the API server and of its database.
CONTROL_PLANE: Final = ("controlplane", "etcd")

# Each seed chooses one limit.  All are far below the 350 s after which Kubernetes evicts pods.
LONGEST_FAULTS_S: Final = (3, 10, 30, 60)
# The limit outside a search.  A block's ``max_duration`` replaces it, and the highest one above.
LONGEST_UNMEASURED_S: Final = 20
# The longest duration divided by the shortest.  Between them, durations are log-uniform.
DURATION_RANGE: Final = 15
LONGEST_CALM_S: Final = 20
# Each burst chooses one number of faults.
BURST_SIZES: Final = (1, 2, 2, 3)
# The least time between the starts of two faults.
MIN_GAP_S: Final = 0.001
# Each seed of a search chooses the part of the block in which its first fault begins.
FIRST_PARTS: Final = (1, 0.5, 0.2, 0.05)
# The share of a search's seeds that draw from only two kinds.  Some bugs need the same kind
# repeatedly, or are hidden by another kind.
FEW_KINDS_SHARE: Final = 0.5

# If there is a choice: the share of process faults that stop a whole machine, the share of link
# faults that hit a link between routers, and the share of the remaining ones that hit a node.
MACHINE_SHARE: Final = 0.2
UPLINK_SHARE: Final = 0.3
NODE_SHARE: Final = 0.15
# The share of a node's link faults that separate it from only one other node.
NODE_PAIR_SHARE: Final = 0.4
# The share of faults that choose among single replicas instead of whole workloads.
REPLICA_SHARE: Final = 0.75
_REPLICA_NUMBER: Final = re.compile(r"[-#]\d+$")


class Targets(NamedTuple):
    """The names to which the faults of one ``chaos()`` block can apply."""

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
    # Pairs of nodes between which the topology has no link, in both orders.
    unlinked: frozenset[tuple[str, str]] = frozenset()
    # The pods of the workloads above that have several, with names such as ``deployment/web#1``.
    replicas: tuple[str, ...] = ()
    # The names of the pods that have a port.
    servers: frozenset[str] = frozenset()
    # The machines above that are targets because of ``control_plane=True``.
    control_plane: tuple[str, ...] = ()

    def with_control_plane(self) -> Targets:
        """Return the targets and the machines of the control plane."""
        return self._replace(
            nodes=tuple(dict.fromkeys(self.nodes + CONTROL_PLANE)),
            machines=tuple(dict.fromkeys(self.machines + CONTROL_PLANE)),
            control_plane=CONTROL_PLANE,
        )

    def by_replica(self) -> Targets:
        """Return the targets with single replicas in place of their workloads."""
        replicas: dict[str, list[str]] = {}
        for replica in self.replicas:
            replicas.setdefault(workload_in(replica), []).append(replica)

        def expanded(*names: str) -> tuple[str, ...]:
            return tuple(each for name in names for each in replicas.get(name, [name]))

        disruptions = [
            (kind, each)
            for kind, name in self.disruptions
            for each in (expanded(name) if kind == "delete_pod" else [name])
        ]
        return self._replace(
            pods=expanded(*self.pods),
            programs=expanded(*self.programs),
            disruptions=tuple(disruptions),
        )

    def allows(self, name: str) -> bool:
        """Return whether a fault of ``faults=`` has a target."""
        if name == "dns":
            return self.has_dns
        kind, _ = _DRAWS[name]
        if kind.shape == "disruption":
            return name in dict(self.disruptions)
        if kind.shape == "process":
            return bool(self.machines or (self.programs and not kind.machines_only))
        if kind.shape == "link":
            return bool(self.pods or self.nodes or self.uplinks)
        return bool(self.pods)

    def conflict(self, one: Step, other: Step) -> bool:
        """Return whether two faults would stop the same program, or cannot overlap otherwise."""
        if one.fault in DISRUPTIONS or other.fault in DISRUPTIONS:
            # They need the API server, and evicted pods need a node that is not drained.
            hits_api_server = not (one.names | other.names).isdisjoint(CONTROL_PLANE)
            return hits_api_server or one.fault == other.fault == "drain"
        if not (one.kind.stops and other.kind.stops):
            return False
        first, second = one.places[0], other.places[0]
        if first in (second, workload_in(second)) or second == workload_in(first):
            return True
        return (first, second) in self.hosts or (second, first) in self.hosts

    def can_overlap(self, step: Step, others: Iterable[Step]) -> bool:
        """Return whether a fault conflicts with none of the others."""
        return not any(self.conflict(step, other) for other in others)


def workload_in(name: str) -> str:
    """Return the workload of a name such as ``deployment/web#1``, and any other name unchanged."""
    return name.partition("#")[0]


def other_replicas(name: str, pods: Sequence[str]) -> list[str]:
    """Return the other pods whose names differ from a pod's only in the number at the end."""
    if name not in pods or not _REPLICA_NUMBER.search(name):
        return []
    pattern = re.escape(_REPLICA_NUMBER.sub("", name)) + _REPLICA_NUMBER.pattern
    return [pod for pod in pods if pod != name and re.match(pattern, pod)]


def read_kinds(names: Sequence[str]) -> tuple[str, ...]:
    """Return the kinds that ``faults=`` names, without aliases and in a fixed order.

    Raises UsageError for an unknown name.
    """
    wanted: set[str] = set()
    for name in names:
        if aliased := [draw.name for _, draw in _DRAWS.values() if draw.alias == name]:
            wanted.update(aliased)
        elif name in WEIGHTS:
            wanted.add(name)
        else:
            raise UsageError(f"chaos: unknown fault {name!r} (available: {', '.join(WEIGHTS)})")
    return tuple(name for name in WEIGHTS if name in wanted)


def repeated_by_weight(kinds: Iterable[str]) -> list[str]:
    """Return each kind as often as its weight, so that ``pick`` follows the weights."""
    repeated = []
    for kind in kinds:
        repeated += [kind] * WEIGHTS[kind]
    return repeated


def pick[T](uniform: Uniform, choices: Sequence[T]) -> T:
    """Return a random one of the choices."""
    return choices[int(uniform() * len(choices))]


def draw_steps(
    uniform: Uniform,
    targets: Targets,
    kinds: Sequence[str],
    length_s: float | None,
    max_duration_s: float | None = None,
) -> Iterator[Step]:
    """Yield faults without end, in the order of their start.

    ``length_s`` is the length of the block in a run without faults, or None if it is unknown.
    """
    weighted = repeated_by_weight(kinds)
    if length_s is not None and uniform() < FEW_KINDS_SHARE:
        few = {pick(uniform, weighted), pick(uniform, weighted)}
        weighted = [kind for kind in weighted if kind in few]
    highest_s = max_duration_s or max(LONGEST_FAULTS_S)
    lower_limits_s = [limit_s for limit_s in LONGEST_FAULTS_S if limit_s < highest_s]
    longest_s: float = pick(uniform, [*lower_limits_s, highest_s])
    now_s = _first_start_s(uniform, length_s)
    while True:
        span_s = _span_s(now_s, length_s)
        if length_s is None:
            # A fault lasts up to as long as the block has run so far, or up to 2 s at first.
            longest_s = min(max(2, now_s), max_duration_s or LONGEST_UNMEASURED_S)
        burst: list[Step] = []
        for _ in range(pick(uniform, BURST_SIZES)):
            step, duration_s = draw_step(uniform, targets, weighted, _rounded_us(now_s), longest_s)
            if targets.can_overlap(step, burst):
                burst.append(step)
            # The next fault begins while this one lasts, or within a second of a momentary one.
            fraction = uniform()
            gap_limit_s = min(duration_s or 1, pick(uniform, (span_s, longest_s)))
            now_s += fraction * gap_limit_s + MIN_GAP_S
        yield from burst
        for step in burst:
            now_s = max(now_s, step.ends_us / SECOND)
        now_s += _calm_s(uniform, span_s)


def _first_start_s(uniform: Uniform, length_s: float | None) -> float:
    """Draw the start of the first fault; in a block of unknown length, it is within 10 ms."""
    if length_s is None:
        return uniform() * 0.01
    return uniform() * length_s * pick(uniform, FIRST_PARTS)


def _span_s(now_s: float, length_s: float | None) -> float:
    """Return the scale of the gaps between faults, which grows as a block continues."""
    if length_s is None:
        return max(0.03, now_s / 2)
    return max(0.01, length_s / 4, now_s / 4)


def _calm_s(uniform: Uniform, span_s: float) -> float:
    """Draw the length of a calm period: from a tenth of its limit up to the limit."""
    limit_s = min(max(span_s, 0.5), LONGEST_CALM_S)
    return (0.1 + 0.9 * uniform()) * limit_s


def _rounded_us(start_s: float) -> int:
    """Round a start to milliseconds or, in the first 50 ms, to tens of microseconds."""
    if start_s > 0.05:
        return int(round(start_s * SECOND, -3))
    return int(round(start_s * SECOND, -1))


def draw_step(
    uniform: Uniform, targets: Targets, names: Sequence[str], at_us: int, longest_s: float
) -> tuple[Step, float]:
    """Return a fault of one of the ``names``, and its duration before it was rounded."""
    name = pick(uniform, names)
    if name == "dns":
        step = Step(at_us, for_us=0, fault=pick(uniform, PROGRAM_STOPS), places=("dns",))
    else:
        kind, draw = _DRAWS[name]
        places = _draw_places(uniform, targets, kind, name)
        step = _with_option(uniform, Step(at_us, for_us=0, fault=kind.name, places=places), draw)
    if not step.kind.lasts:
        return step, 0
    duration_s = longest_s / DURATION_RANGE ** uniform()
    return step._replace(for_us=_two_digits_us(duration_s)), duration_s


def _two_digits_us(duration_s: float) -> int:
    """Convert a duration to microseconds with two significant digits: 1.234 s is 1,200,000."""
    first_digit_exponent = math.floor(math.log10(duration_s)) + 6
    return int(round(duration_s * SECOND, 1 - first_digit_exponent))


def _with_option(uniform: Uniform, step: Step, draw: Draw) -> Step:
    """Add the option that a form of a fault has, if any, with a random value."""
    if draw.option == "one_way":
        # Its value is always true; the random choice is the direction.
        places = pick(uniform, (step.places, step.places[::-1]))
        return step._replace(places=places, options=(("one_way", True),))
    if draw.option:
        return step._replace(options=((draw.option, pick(uniform, draw.values)),))
    return step


def _draw_places(uniform: Uniform, targets: Targets, kind: FaultKind, name: str) -> tuple[str, ...]:
    """Draw the target or the sides of the fault that ``faults=`` calls ``name``."""
    if targets.replicas and uniform() < REPLICA_SHARE:
        targets = targets.by_replica()
    if kind.shape == "link":
        return _draw_sides(uniform, targets)
    candidates: Sequence[str]
    if kind.shape == "action":
        candidates = targets.pods
    elif kind.shape == "disruption":
        candidates = [place for disruption, place in targets.disruptions if disruption == name]
    else:
        prefers_machine = kind.machines_only or not targets.programs or uniform() < MACHINE_SHARE
        candidates = targets.machines if prefers_machine and targets.machines else targets.programs
    return (pick(uniform, candidates),)


def _draw_sides(uniform: Uniform, targets: Targets) -> tuple[str, ...]:
    """Draw the sides of a link fault; a single side is separated from everything else."""
    has_only_uplinks = not (targets.pods or targets.nodes)
    if targets.uplinks and (has_only_uplinks or uniform() < UPLINK_SHARE):
        return pick(uniform, targets.uplinks)
    if targets.nodes and (not targets.pods or uniform() < NODE_SHARE):
        return _draw_node_sides(uniform, targets)
    return _draw_pod_sides(uniform, targets)


def _draw_node_sides(uniform: Uniform, targets: Targets) -> tuple[str, ...]:
    """Separate a machine from one other node or from all of them."""
    node, *other_targets = _shuffled(uniform, targets.nodes)
    other_peers = [
        peer for peer in targets.peers if peer != node and (node, peer) not in targets.unlinked
    ]
    # A router, a client or a node without neighbors is separated from everything.
    if node not in targets.peers or not other_peers:
        return (node,)
    partners = [other for other in other_targets if other in other_peers]
    if partners and uniform() < NODE_PAIR_SHARE:
        return node, partners[0]
    return node, ",".join(other_peers)


def _draw_pod_sides(uniform: Uniform, targets: Targets) -> tuple[str, ...]:
    """Draw one of the shapes of a partition between pods."""
    pods = _shuffled(uniform, targets.pods)
    # A shape that is listed twice is twice as likely.
    shapes = ["isolate", "isolate"]
    if len(pods) > 1:
        shapes += ["pair", "pair"]
    if len(pods) > 2:
        shapes += ["halves", "bridge"]
    if pods[0] in targets.groups:
        shapes.append("replicas")

    match pick(uniform, shapes):
        case "isolate":
            return (pods[0],)
        case "pair":
            return pods[0], pods[1]
        case "halves":
            return _halves(pods)
        case "bridge":
            # The first pod is on neither side, so it still reaches both.
            return _halves(pods[1:])
        case _:
            # The replicas of one workload lose each other.
            return pods[0], pods[0]


def _halves(names: Sequence[str]) -> tuple[str, str]:
    middle = len(names) // 2
    return ",".join(sorted(names[:middle])), ",".join(sorted(names[middle:]))


def _shuffled(uniform: Uniform, names: Sequence[str]) -> list[str]:
    return sorted(names, key=lambda _: uniform())
