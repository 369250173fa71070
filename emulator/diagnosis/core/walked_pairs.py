"""Chooses which of many flows between machines are walked, so that a pair costs no walk.

A flow depends on each end together with the *shape* of its machine's view of the other end, on each
end together with the other machine's idea of it, and on the routers' views of both.  It is taken to
work if each of these *aspects* is part of a flow that works.  That needs a few walks per machine.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable, Mapping, Sequence

    from podwire.emulator.diagnosis.core.attempt import Flow
    from podwire.emulator.host.control.walks import View

# An aspect counts as the cause after it has been part of this many failed flows.
ATTEMPTS: Final = 4
_GOLDEN_RATIO: Final = (1 + 5**0.5) / 2


def aspects(flow: Flow, near: View, far: View, transit: Hashable) -> tuple[Hashable, ...]:
    """``near`` is the source's view of the destination, and ``far`` the reverse."""
    source, address, kind = flow.source, flow.address, (flow.port, flow.protocol)
    return (
        (0, source, near[0], kind, flow.full_size),
        (1, address, far[0], kind, flow.full_size),
        (2, address, near[1], flow.full_size),
        (3, source, far[1], flow.full_size),
        (4, transit, kind, flow.full_size),
    )


class Cover:
    """The flows whose result is not known yet, with their aspects."""

    def __init__(self, flows: Mapping[Flow, Sequence[Hashable]]) -> None:
        self._aspects = flows
        # In their order, all of the first choice would depend on the first machine.
        scattered = sorted(enumerate(flows), key=lambda each: each[0] * _GOLDEN_RATIO % 1)
        self._open = [flow for _, flow in scattered]
        self._working: set[Hashable] = set()

    def choose(self) -> list[Flow]:
        """Return a flow for each doubtful aspect, with as few others as possible."""
        chosen, rest, covered = [], [], set(self._working)
        for flow in self._open:
            if covered.issuperset(self._aspects[flow]):
                rest.append(flow)
            else:
                chosen.append(flow)
                covered.update(self._aspects[flow])
        self._open = rest
        return chosen

    def add_working(self, flows: Iterable[Flow]) -> None:
        """Take the chosen flows that are known to work."""
        working, of = self._working, self._aspects
        working.update(each for flow in flows for each in of[flow])
        doubtful = [flow for flow in self._open if not working.issuperset(of[flow])]
        self._open = sorted(doubtful, key=lambda flow: len({*of[flow]} - working))
