"""Draws the faults of a guided run, at the moments at which the code under test reaches a line.

A fault drives the code into lines that a run without faults does not reach, such as an error
handler, a retry or a recovery.  A second fault at that moment is far more likely to find a bug than
one at a random time.  As in ``generator``, a calm period follows each burst of faults.
"""

from __future__ import annotations

import math
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.testing.search.core.generator import (
    LONGEST_CALM_S,
    WEIGHTS,
    draw_step,
    pick,
)
from podwire.emulator.testing.search.core.steps import SECOND

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.testing.search.core.generator import Targets, Uniform
    from podwire.emulator.testing.search.core.steps import Step

# A file and a line of the code under test, or a label of ``sometimes`` and 0.
CodeLocation = tuple[str, int]

MAX_OVERLAP: Final = 3
MAX_BURST: Final = 5
# Each run chooses one value of each: the most faults that it adds, how many of them it expects at
# the sites of the calm run, and the probability of a fault at another site.
BUDGETS: Final = (6, 9, 12)
FIRST_FAULTS: Final = (3, 5, 8)
EAGERNESS: Final = (0.3, 0.6, 0.9)
# The share of runs in which nothing is killed, because that erases the state that other bugs need.
WITHOUT_KILLS: Final = 1 / 3
# Each fault chooses one limit.  Short faults leave time for more; a restart matters if it precedes
# a retry, and a hang if it outlasts a lease.
LONGEST_S: Final = (3, 3, 3, 10, 30)
DURATION_FACTORS: Final = {"crash": 1 / 3, "poweroff": 1 / 3, "hang": 2}
# Of this many drawn faults, a site gets the one whose class it has had the least.
CANDIDATES: Final = 32
# How much more often a site gets a class with each of these words: the faults for which the exact
# moment matters most, and those that are certain to fail a request.
CLASS_FACTORS: Final = {"here": 3, "crash": 3, "hang": 1.5, "all": 2, "impair": 0.5}
# The share of repeated classes that begin later than their site.
DELAYED: Final = 0.25
# A step must not be due in the iteration of the event loop that drew it.
MIN_DELAY_US: Final = 2


class Guidance(NamedTuple):
    """What earlier runs found out about the sites."""

    seed: int
    # For each site of the calm run, the share of the first faults that one of its hits gets.
    calm: Mapping[CodeLocation, float]
    # For each other site, its mean hits in the runs that reached it, divided by its weight.
    rare: Mapping[CodeLocation, float]
    # The classes of the faults that have begun at each site.
    tried: Mapping[CodeLocation, Mapping[str, int]]
    # A site that gets a fault in any case, and the block and the time at which it is reached.
    focus: CodeLocation | None = None
    begins: tuple[int, int] = (0, 0)


def class_of(step: Step, pod: str) -> str:
    """Return what a fault has in common with those that are alike for the code of ``pod``."""
    words = [step.fault, *(name for name, _ in step.options)]
    words += ["all"] if words == ["cut"] and len(step.places) == 1 else []
    return " ".join([*words, "here"] if _involves(step, pod) else words)


def _involves(step: Step, pod: str) -> bool:
    """The names of a workload's pods begin with its own."""
    return any(f"{pod}-".startswith(f"{name.rpartition('/')[2]}-") for name in step.names)


class Reactor:
    """Decides for one ``chaos()`` block; ``planned`` are the faults that it has anyway."""

    def __init__(
        self,
        uniform: Uniform,
        guidance: Guidance,
        targets: Targets,
        kinds: Sequence[str],
        length_s: float,
        planned: Sequence[Step],
    ) -> None:
        self._uniform = uniform
        self._guidance = guidance
        self._targets = targets
        if uniform() < WITHOUT_KILLS:
            kinds = [each for each in kinds if not (each in KINDS and KINDS[each].kills)] or kinds
        self._kinds = [kind for kind in kinds for _ in range(WEIGHTS[kind])]
        self._length_s = max(length_s, 0.01)
        self._budget = pick(uniform, BUDGETS)
        self._first_faults = pick(uniform, FIRST_FAULTS)
        self._eagerness = pick(uniform, EAGERNESS)
        self._calm_us = uniform() * min(self._length_s / 30, LONGEST_CALM_S) * SECOND
        self._burst = [*planned]
        self._tries: Counter[CodeLocation] = Counter()
        # All sites of one moment share a random number, and at most one fault.
        self._moment_us, self._number = -1, 1.0

    def reached(self, site: CodeLocation, pod: str, now_us: int) -> Step | None:
        """Return the fault to add, now that the code of ``pod`` has reached a site."""
        if now_us != self._moment_us:
            self._moment_us, self._number = now_us, self._uniform()
        if not self._budget or self._number >= self._probability(site):
            return None
        self._number = 1.0
        is_over = all(each.ends_us + self._calm_us <= now_us for each in self._burst)
        if is_over and (site in self._guidance.calm or len(self._burst) >= MAX_BURST):
            self._burst = []
        active = [each for each in self._burst if each.ends_us > now_us]
        is_focus = site == self._guidance.focus and not self._tries[site]
        if len(active) >= MAX_OVERLAP or (len(self._burst) >= MAX_BURST and not is_focus):
            return None
        step = self._draw(site, pod, now_us, active)
        if step is not None:
            self._burst.append(step)
            self._budget -= 1
            self._tries[site] += 1
        return step

    def _probability(self, site: CodeLocation) -> float:
        if site == self._guidance.focus and not self._tries[site]:
            return 1.0
        if (share := self._guidance.calm.get(site)) is not None:
            return share * self._first_faults
        return self._eagerness / (self._guidance.rare.get(site, 1.0) + self._tries[site])

    def _draw(
        self, site: CodeLocation, pod: str, now_us: int, active: Sequence[Step]
    ) -> Step | None:
        uniform, tried = self._uniform, self._guidance.tried.get(site, {})
        classes: dict[str, Step] = {}
        for _ in range(CANDIDATES):
            kind = pick(uniform, self._kinds)
            longest_s = pick(uniform, LONGEST_S) * DURATION_FACTORS.get(kind, 1)
            step, _ = draw_step(uniform, self._targets, [kind], now_us, longest_s)
            if not any(self._targets.conflict(step, each) for each in active):
                classes.setdefault(class_of(step, pod), step)

        def cost(name: str) -> float:
            factor = math.prod(CLASS_FACTORS.get(word, 1) for word in name.split())
            return (tried.get(name, 0) + 1 - uniform() / 3) / factor

        if not classes:
            return None
        chosen, delay_us = min(classes, key=cost), MIN_DELAY_US
        if chosen in tried and uniform() < DELAYED:
            # Delayed faults reach into libraries and other programs, whose lines are not sites.
            delay_us = int(100 * (self._length_s / 8 * SECOND / 100) ** uniform())
        return classes[chosen]._replace(at_us=now_us + delay_us)
