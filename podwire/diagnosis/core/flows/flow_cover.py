"""Lets many flows between machines share a few walks.

A cluster of N nodes has about N² flows between nodes, which are too many to walk.  But most of them
depend on the same kernel state.  Each machine reports its *view* of a remote address, which has two
parts.  The *shape* is equal for the addresses that the machine treats alike.  The *route* is equal
on all machines that send to that address with the same next hops, MAC addresses and MTUs.

From the views, ``aspects`` derives five things that a flow depends on.  A flow is assumed to work
if each of its aspects is part of some flow that was walked and works.  For example, if A reaches B
and C reaches D, and all four have the same shapes and agree on the routes, then A reaches D too.
``Cover`` chooses flows until every aspect has been tried, which takes a few walks per machine.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Flow
    from podwire.emulator.host.control.walks import View

# The rounds of walks; an aspect that no working flow has had by then counts as the cause.
ATTEMPTS: Final = 4
# The indexes of the two parts of a ``View``.
SHAPE: Final = 0
ROUTE: Final = 1
_GOLDEN_RATIO: Final = (1 + 5**0.5) / 2


def aspects(flow: Flow, near: View, far: View, transit: Mapping[str, int]) -> Sequence[Hashable]:
    """Return the five things that must work for a flow to work.

    ``near`` is the source machine's view of the destination, and ``far`` the reverse.  ``transit``
    has a number for each address, which is equal for those that all routers treat alike.
    """
    _, source, address, port, protocol, full_size = flow
    return (
        ("at the source", source, near[SHAPE], port, protocol, full_size),
        ("at the destination", address, far[SHAPE], port, protocol, full_size),
        ("route there", address, near[ROUTE], full_size),
        ("route back", source, far[ROUTE], full_size),
        ("at routers", transit[source], transit[address], port, protocol, full_size),
    )


class Cover:
    """Chooses the flows to walk, given the numbers of each flow's aspects.

    The caller alternates between ``choose`` and ``add_working``.
    """

    def __init__(self, flows: Mapping[Flow, Sequence[int]]) -> None:
        self._aspects = flows
        # In their given order, all flows of the first choice would depend on the first machine.
        # Multiples of the golden ratio spread them evenly, without random numbers.
        ordered = list(flows.items())
        indexes = sorted(range(len(ordered)), key=lambda index: index * _GOLDEN_RATIO % 1)
        # Pairs of a flow and its aspects.
        self._untried = [ordered[index] for index in indexes]
        self._working: set[int] = set()

    def choose(self) -> list[Flow]:
        """Return untried flows that together have every aspect that is not known to work."""
        covered = set(self._working)
        chosen, others = [], []
        for flow, own in self._untried:
            if covered.issuperset(own):
                others.append((flow, own))
            else:
                chosen.append(flow)
                covered.update(own)
        self._untried = others
        return chosen

    def add_working(self, flows: Iterable[Flow]) -> None:
        """Record that these chosen flows work, and with them all of their aspects."""
        for flow in flows:
            self._working.update(self._aspects[flow])
        doubtful = []
        for flow, own in self._untried:
            if not self._working.issuperset(own):
                doubtful.append((flow, own))
        # The fewer doubtful aspects a flow has, the more its failure says about each of them.
        self._untried = sorted(doubtful, key=lambda entry: len(set(entry[1]) - self._working))
