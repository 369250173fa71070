"""Decides which lossy links are worth advertising.

A detour around a lossy link helps only if its own links are clean.  Under uniform loss it would
multiply the loss.  So a node that finds a lossy link first measures its other links, in a survey.
If the first few are all clean, the loss is an exception, and the survey ends.  Otherwise it covers
all links.  A node without any clean link advertises no loss.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.links.link import LinkState

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Collection

    from podwire.agents.gossip.core.links.link import Link

# The links that are measured at a time, and that must be clean for the survey to end early.
SAMPLE: Final = 8
# The answers in a row that prove a link clean: 20 % loss passes once in 7,500 attempts.  The more
# links are lossy, the likelier it is that another one is too, so it needs up to this many more.
CLEAN_ANSWERS: Final = 40
MORE_CLEAN_ANSWERS: Final = 120


def clean_answers(lossy: int, neighbors: int) -> int:
    """Return how many answers in a row prove a link clean if ``lossy`` of the links are not."""
    others = max(0, lossy - 1) / max(1, neighbors - 1)
    return CLEAN_ANSWERS + math.ceil(MORE_CLEAN_ANSWERS * others)


class Survey:
    """Measures links a few at a time.  ``measure`` starts that for a neighbor, if it has a link."""

    def __init__(self, measure: Callable[[int, float], Link | None], rng: random.Random) -> None:
        self._measure = measure
        self._rng = rng
        self._waiting: list[int] = []
        self._measured: set[int] = set()
        self._started = 0
        self._has_found_loss = False

    @property
    def is_running(self) -> bool:
        """True until the lossy links are known."""
        return bool(self._measured)

    def start(self, neighbors: Collection[int], now: float) -> None:
        """Survey the links to these neighbors."""
        self._waiting = sorted(neighbors)
        self._rng.shuffle(self._waiting)
        self._started, self._has_found_loss = 0, False
        self._continue(now)

    def link_changed(self, link: Link, now: float) -> None:
        """Take the result of a link's measurement, if it has ended."""
        self._has_found_loss = self._has_found_loss or link.state is LinkState.LOSSY
        if not link.is_measuring:
            self.forget(link.route.target, now)

    def is_waiting_for(self, address: int) -> bool:
        """True if the link to this neighbor is being measured for the survey."""
        return address in self._measured

    def forget(self, address: int, now: float) -> None:
        """Stop waiting for the link to a neighbor."""
        if address in self._measured:
            self._measured.remove(address)
            self._continue(now)

    def _continue(self, now: float) -> None:
        while self._waiting and len(self._measured) < SAMPLE:
            if self._started >= SAMPLE and not self._has_found_loss:
                return
            address = self._waiting.pop()
            if self._measure(address, now) is not None:
                self._measured.add(address)
                self._started += 1
