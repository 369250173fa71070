"""Lists the classic faults of a block, which a search tries one run after the other.

Random faults rarely keep one member from its peers for long enough that these replace it, and
then leave time for its return.  So each run of this list has one long fault, or a pair::

    block     |--------------------|
    first       ===============
    second              =======

The *members* are the targets that serve a port or, if there are fewer than two of these, all pods
that can be stopped.  The others count as their clients.

Times follow the block's length in the run without faults.  A fault begins after 5% to 15% of it,
and lasts for 70%, but at most 60 s or the block's ``max_duration``.  The second of a pair covers
the second half of the first.  A block of less than 0.3 s gets no classic faults.

The list comes first, with one exception.  If lines of the user's code guide a search, no target is
a replica, ``targets`` does not name several members, and the block has neither ``max_duration`` nor
``control_plane``, it begins after 30 runs.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.testing.search.core.generator import LONGEST_FAULTS_S, other_replicas
from podwire.testing.search.core.steps import MS, SECOND, Step

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.testing.search.core.generator import Uniform
    from podwire.testing.search.core.scope import Scope

# The faults of one run, in their order, but without times.
Scenario = tuple[Step, ...]

# In a shorter block, a fault that heals inside it would be shorter than TCP's retransmission.
MIN_LENGTH_S: Final = 0.3
# The pairs grow with the square of the members.
MAX_SCENARIOS: Final = 200
# As shares of the block: the first fault begins in this range, and lasts this long.
EARLIEST_START: Final = 0.05
LATEST_START: Final = 0.15
DURATION: Final = 0.7
# So many scenarios follow each other; the rest take turns with the other runs of the search.
CONSECUTIVE: Final = 10
# If lines guide a search and nothing is replicated, so many guided runs come first.  Each has about
# ten faults, and they find most bugs of such applications sooner.
GUIDED_FIRST: Final = 30


def stoppable(scope: Scope) -> list[str]:
    """Return the single pods and programs that may fail, or else the named machines."""
    targets = scope.targets.by_replica()
    if targets.programs or not scope.arguments.targets:
        return [*targets.programs]
    return [name for name in targets.machines if name not in targets.control_plane]


def members(scope: Scope) -> list[str]:
    """Return the targets that are each other's peers."""
    targets = scope.targets.by_replica()
    linked = [name for name in stoppable(scope) if name in targets.pods or name in targets.nodes]
    servers = [name for name in linked if name in targets.servers]
    return servers if len(servers) > 1 else linked


def peer_sets(scope: Scope) -> Iterator[tuple[str, list[str]]]:
    """Yield each member with all other members, and then each replica with the other replicas.

    Both are needed, because another server may be a monitor of the replicas, or their client.
    """
    names, pods = members(scope), stoppable(scope)
    for name in names:
        group = scope.targets.peers if name in scope.targets.peers else names
        linked = (other for other in group if (name, other) not in scope.targets.unlinked)
        if peers := [other for other in linked if other != name]:
            yield name, peers
    for name in pods:
        if name not in scope.targets.machines and (peers := other_replicas(name, pods)):
            yield name, peers


def first_run(scopes: Sequence[Scope], *, is_guided: bool) -> int:
    """Return the number of the run, from 0, with which the list begins."""
    # Guided runs have short faults, and few of them hit the control plane.
    if any(scope.arguments.wants_outages for scope in scopes):
        return 0
    return GUIDED_FIRST if is_guided and not any(map(_is_replicated, scopes)) else 0


def _is_replicated(scope: Scope) -> bool:
    """Return whether a block has replicas, or names several members."""
    names = stoppable(scope)
    if scope.arguments.targets and len(members(scope)) > 1:
        return True
    return any(other_replicas(name, names) for name in names)


def positions(count: int, first: int) -> dict[int, int]:
    """Return the indexes of ``count`` scenarios by the numbers of their runs."""
    return {first + index + max(0, index + 1 - CONSECUTIVE): index for index in range(count)}


def scenarios(scope: Scope, length_s: float) -> list[Scenario]:
    """Return the distinct scenarios that a block permits, the most promising first."""
    if length_s < MIN_LENGTH_S:
        return []
    found: dict[Scenario, None] = {}
    for scenario in _candidates(scope):
        if all(map(scope.permits, scenario)):
            found[scenario] = None
            if len(found) == MAX_SCENARIOS:
                break
    return [*found]


def _candidates(scope: Scope) -> Iterator[Scenario]:
    names = members(scope)
    everyone = [*dict.fromkeys([*names, *stoppable(scope)])]
    isolations = [(name, _cut([name], peers)) for name, peers in peer_sets(scope)]
    bridges = [*_bridges(names)]

    yield from ((cut,) for _, cut in isolations)
    yield from ((_fault("hang", name),) for name in names)
    for server in scope.targets.control_plane:
        yield from ((_fault(kind, server),) for kind in ("crash", "hang"))
    # A member dies with what it could not replicate.  That shows most effects of a plain crash too.
    yield from ((cut, _fault("crash", name)) for name, cut in isolations)
    yield from bridges[:1]
    for kind in ("crash", "hang"):
        yield from ((_fault(kind, name),) for name in everyone)
    # A node must still reach the control plane.
    yield from ((_cut([name]),) for name in everyone if name not in scope.targets.peers)
    yield from ((_cut([server]),) for server in scope.targets.control_plane)
    yield from bridges[1:]

    yield from ((cut, _cut([name])) for name, cut in isolations if name not in scope.targets.peers)
    # The second fault hits the member that may have taken over.
    for one, other in itertools.permutations(names, 2):
        yield _fault("crash", one), _fault("crash", other)
    for name, cut in isolations:
        yield from ((cut, _fault("hang", other)) for other in names if other != name)


def _bridges(names: Sequence[str]) -> Iterator[Scenario]:
    """Yield for each member a partition of the others, of which it still reaches both halves."""
    # The first member often leads, so it is first on a side, where it loses a follower.
    for bridge in reversed(names):
        others = [name for name in names if name != bridge]
        if middle := len(others) // 2:
            yield (_cut(others[:middle], others[middle:]),)


def _cut(*sides: Sequence[str]) -> Step:
    # In a fixed order, so that the same partition is listed once.
    return _fault("cut", *map(",".join, sorted(sides, key=lambda side: (len(side), side))))


def _fault(kind: str, *places: str) -> Step:
    return Step(at_us=0, for_us=0, fault=kind, places=places)


def timed(
    uniform: Uniform, scenario: Scenario, length_s: float, max_duration_s: float | None = None
) -> list[Step]:
    """Return a scenario's faults with times in whole milliseconds; all end inside the block."""
    start_s = length_s * (EARLIEST_START + uniform() * (LATEST_START - EARLIEST_START))
    duration_s = min(length_s * DURATION, max_duration_s or max(LONGEST_FAULTS_S))
    ends_us = _whole_ms(start_s + duration_s)
    steps = []
    for index, step in enumerate(scenario):
        at_us = _whole_ms(start_s + duration_s * index / len(scenario))
        steps.append(step._replace(at_us=at_us, for_us=ends_us - at_us))
    return steps


def _whole_ms(seconds: float) -> int:
    return round(seconds * SECOND / MS) * MS
