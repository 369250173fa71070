"""Draws the faults of a guided run, at the moments at which the code under test reaches a line.

``guide`` explains why, and defines calm and rare sites.  This module works within one run: each
time the code reaches a site, ``Reactor.reached`` decides whether to add a fault, and which.

*Whether* is a matter of probability.  The calm sites share a few *first faults*, spread evenly over
the block.  A rare site is likely to get a fault immediately, unless it is reached often.  A fault
cannot fall between lines that run without an ``await`` between them: such a *moment* gets one
random number, and normally at most one fault.  As in ``generator``, faults come in bursts of
limited size, with calm periods between them.  A *sweep* gives the calm sites many faults, but one
after the other, so that each meets an application that works.

*Which* depends on what the site has had before.  Faults that look alike to the code at the site
form a *class*: for code in the pod ``shop``, every crash of ``shop`` is "crash here", a crash of
the pod that the line talks to is "crash peer", and any other is "crash".  The site gets the class
that it has had the least, so a few visits cover the classes, where random choices would repeat the
common ones.
"""

from __future__ import annotations

import math
from collections import Counter
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.fault_kinds import KINDS
from podwire.testing.search.core.generator import (
    LONGEST_CALM_S,
    draw_step,
    pick,
    repeated_by_weight,
)
from podwire.testing.search.core.steps import SECOND

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.testing.search.core.generator import Targets, Uniform
    from podwire.testing.search.core.steps import Step

# A site: a file and a line of the code under test, or a label of ``sometimes`` and 0.
CodeLocation = tuple[str, int]

# The peer of a site that responds to whichever pod has run just before.  No pod has this name.
SENDER: Final = "(sender)"

# The most faults that are active together, and the most in one burst.
MAX_OVERLAP: Final = 3
MAX_BURST: Final = 5
# The longest calm period is the length of the block divided by this.
CALM_DIVISOR: Final = 30
# A shorter block counts as this long.
MIN_LENGTH_S: Final = 0.01

# Each run chooses one value from each of the following three.
# The most faults that the run adds.
BUDGETS: Final = (6, 9, 12)
# How many of them it expects to add at calm sites.
FIRST_FAULTS: Final = (3, 5, 8)
# The probability of a fault at a site that no earlier run has reached.
EAGERNESS: Final = (0.3, 0.6, 0.9)
# The share of runs in which nothing is killed, because that erases the state that other bugs need.
WITHOUT_KILLS: Final = 1 / 3

# The same for a sweep, which spends less on rare sites.
SWEEP_BUDGET: Final = 16
SWEEP_FIRST_FAULTS: Final = 12
SWEEP_EAGERNESS: Final = 0.3

# Each fault chooses one limit for its duration.  Short faults leave time for more.
LONGEST_S: Final = (3, 3, 3, 10, 30)
SWEEP_LONGEST_S: Final = (3, 5, 5, 10)
# A restart matters if it precedes a retry, and a hang if it outlasts a lease.
DURATION_FACTORS: Final = {"crash": 1 / 3, "poweroff": 1 / 3, "hang": 2}
# Of this many drawn faults, a site gets the one whose class it has had the least.
CANDIDATES: Final = 96
# How much more often a site gets a class with each of these words: the faults for which the exact
# moment matters most, and those that are certain to fail a request.
CLASS_FACTORS: Final = {
    "here": 3,
    "peer": 2.5,
    "dns": 0.25,
    "crash": 3,
    "hang": 1.5,
    "all": 2,
    "impair": 0.5,
}

# A fault begins at the next microsecond: after the code that runs now, so that a replay does the
# same, and before the next iteration of the event loop, in which its kernel sends what it wrote.
MIN_DELAY_US: Final = 1
# This share of the repeated classes begin noticeably later than their site, to hit libraries and
# other programs, whose lines are not sites.  The delay is log-uniform, from the shortest up to the
# length of the block divided by the divisor.
DELAYED: Final = 0.25
SHORTEST_LONG_DELAY_US: Final = 100
DELAY_DIVISOR: Final = 8
# Replaces a moment's random number when a site has won with it.  Only a site whose weight has
# raised its "probability" above 1 can then add another fault at that moment.
_USED: Final = 1.0


class Guidance(NamedTuple):
    """What a guided run knows from earlier runs; ``guide`` computes it."""

    # The seed of the reactor's random numbers.
    seed: int
    # For each calm site, the share of the first faults that one of its hits gets.
    calm: Mapping[CodeLocation, float]
    # For each rare site, its mean hits in the runs that reached it, divided by its weight.
    rare: Mapping[CodeLocation, float]
    # For each site, how many faults of each class have begun there.
    tried: Mapping[CodeLocation, Mapping[str, int]]
    # In a continued run: the site that is certain to get a fault, and the block and the time in
    # microseconds at which it is reached.  No fault is added before that moment.
    focus: CodeLocation | None = None
    begins: tuple[int, int] = (0, 0)
    is_sweep: bool = False
    # For the sites where it is known, the pod that the code there talks to, or ``SENDER``.
    peers: Mapping[CodeLocation, str] = MappingProxyType({})


def class_of(step: Step, pod: str, peer: str = "") -> str:
    """Return the class of a fault for the code that runs in ``pod``, as in "cut one_way here".

    It has the kind and the names of the options.  "all" marks a complete isolation, and the last
    word says whom the fault affects.  ``peer`` is the pod that the code talks to, if that is known.
    """
    words = [step.fault, *step.option_names]
    if words == ["cut"] and len(step.places) == 1:
        words.append("all")
    if role := _role_of_target(step, pod, peer):
        words.append(role)
    return " ".join(words)


def _role_of_target(step: Step, pod: str, peer: str) -> str:
    """Return "here", "peer", "dns" or "" for a fault's target, or the first of its two sides.

    If the peer is known, two sides count only if they separate the pod from it.
    """
    near, *others = step.places
    if not others:
        if _includes(near, pod):
            return "here"
        if _includes(near, peer):
            return "peer"
        return "dns" if near == "dns" else ""
    far = others[0]
    if not peer:
        return "here" if _includes(near, pod) or _includes(far, pod) else ""
    if _includes(near, pod) and _includes(far, peer):
        return "here"
    if _includes(near, peer) and _includes(far, pod):
        return "peer"
    return ""


def _includes(place: str, pod: str) -> bool:
    """Return whether a side names a pod, or a workload with whose name the pod's begins."""
    for qualified_name in place.split(","):
        _, _, name = qualified_name.rpartition("/")
        if pod == name or pod.startswith((f"{name}-", f"{name}#")):
            return True
    return False


def _without_kills(kinds: Sequence[str]) -> Sequence[str]:
    """Return the kinds that kill nothing, or all of them if there are no such kinds."""
    harmless = [name for name in kinds if not (name in KINDS and KINDS[name].kills)]
    return harmless or kinds


class Reactor:
    """Decides which faults to add during one ``chaos()`` block."""

    def __init__(
        self,
        uniform: Uniform,
        guidance: Guidance,
        targets: Targets,
        kinds: Sequence[str],
        length_s: float,
        planned: Sequence[Step],
    ) -> None:
        """Draw the settings of the run.

        ``length_s`` is the length of the block without faults.  ``planned`` are the faults that a
        continued run repeats; they count as its first burst.
        """
        self._uniform = uniform
        self._guidance = guidance
        self._targets = targets
        self._length_s = max(length_s, MIN_LENGTH_S)

        if uniform() < WITHOUT_KILLS:
            kinds = _without_kills(kinds)
        self._kinds = repeated_by_weight(kinds)
        self._budget = pick(uniform, BUDGETS)
        self._first_faults = pick(uniform, FIRST_FAULTS)
        self._eagerness = pick(uniform, EAGERNESS)
        self._calm_us = uniform() * min(self._length_s / CALM_DIVISOR, LONGEST_CALM_S) * SECOND
        self._longest_s: Sequence[float] = LONGEST_S
        if guidance.is_sweep:
            self._budget = SWEEP_BUDGET
            self._first_faults = SWEEP_FIRST_FAULTS
            self._eagerness = SWEEP_EAGERNESS
            self._longest_s = SWEEP_LONGEST_S

        self._burst = [*planned]
        # How many faults this run has added at each site.
        self._added: Counter[CodeLocation] = Counter()
        # The current moment, and the random number that all its sites share.
        self._moment_us: int | None = None
        self._moment_number: float = _USED

    def reached(
        self, site: CodeLocation, pod: str, now_us: int, had: Sequence[str] = (), peer: str = ""
    ) -> Step | None:
        """Return the fault to add, if any, now that the code of ``pod`` has reached a site.

        ``had`` are the classes of the faults that have begun at the site during this run, and
        ``peer`` is the pod that the code talks to, if that is known.
        """
        if not self._wins_moment(site, now_us):
            return None
        if self._burst_is_over(site, now_us):
            self._burst = []
        if self._guidance.is_sweep and self._burst and site in self._guidance.calm:
            return None
        active = [step for step in self._burst if step.ends_us > now_us]
        if len(active) >= MAX_OVERLAP:
            return None
        if len(self._burst) >= MAX_BURST and not self._is_pending_focus(site):
            return None

        tried = Counter(self._guidance.tried.get(site, {})) + Counter(had)
        candidates = self._draw_candidates(pod, peer, now_us, active)
        step = self._choose_fault(candidates, tried, now_us)
        if step is not None:
            self._burst.append(step)
            self._budget -= 1
            self._added[site] += 1
        return step

    def _wins_moment(self, site: CodeLocation, now_us: int) -> bool:
        """Return whether this moment's random number is low enough for a fault at a site."""
        if now_us != self._moment_us:
            self._moment_us = now_us
            self._moment_number = self._uniform()
        if self._budget == 0 or self._moment_number >= self._probability(site):
            return False
        self._moment_number = _USED
        return True

    def _probability(self, site: CodeLocation) -> float:
        """Return the probability of a fault at this hit of a site."""
        if self._is_pending_focus(site):
            return 1.0
        if site in self._guidance.calm:
            return self._guidance.calm[site] * self._first_faults
        expected_hits = self._guidance.rare.get(site, 1.0)
        return self._eagerness / (expected_hits + self._added[site])

    def _is_pending_focus(self, site: CodeLocation) -> bool:
        """Return whether a site is the focus of a continued run, and has had no fault yet."""
        return site == self._guidance.focus and not self._added[site]

    def _burst_is_over(self, site: CodeLocation, now_us: int) -> bool:
        """Return whether the next fault begins a new burst."""
        for step in self._burst:
            if now_us < step.ends_us + self._calm_us:
                return False
        # At a rare site, the code is still handling the burst, which continues unless it is full.
        return site in self._guidance.calm or len(self._burst) >= MAX_BURST

    def _choose_fault(
        self, candidates: Mapping[str, Step], tried: Counter[str], now_us: int
    ) -> Step | None:
        """Return a fault of the class that a site has had the least, or None if there is none."""
        if not candidates:
            return None
        chosen_class = min(candidates, key=lambda name: self._cost(name, tried[name]))
        delay_us = MIN_DELAY_US
        if chosen_class in tried and self._uniform() < DELAYED:
            delay_us = self._draw_long_delay_us()
        return candidates[chosen_class]._replace(at_us=now_us + delay_us)

    def _draw_candidates(
        self, pod: str, peer: str, now_us: int, active: Sequence[Step]
    ) -> dict[str, Step]:
        """Draw faults that can overlap with the active ones, and return the first of each class."""
        candidates: dict[str, Step] = {}
        for _ in range(CANDIDATES):
            kind = pick(self._uniform, self._kinds)
            longest_s = pick(self._uniform, self._longest_s) * DURATION_FACTORS.get(kind, 1)
            step, _ = draw_step(self._uniform, self._targets, [kind], now_us, longest_s)
            if self._targets.can_overlap(step, active):
                candidates.setdefault(class_of(step, pod, peer), step)
        return candidates

    def _cost(self, class_name: str, times_tried: int) -> float:
        """Return the rank of a class at a site; the lowest wins, and chance breaks near ties."""
        factor = math.prod(CLASS_FACTORS.get(word, 1) for word in class_name.split())
        return (times_tried + 1 - self._uniform() / 3) / factor

    def _draw_long_delay_us(self) -> int:
        longest_us = self._length_s / DELAY_DIVISOR * SECOND
        ratio = longest_us / SHORTEST_LONG_DELAY_US
        return int(SHORTEST_LONG_DELAY_US * ratio ** self._uniform())
