"""Chooses the next run of a search from what the earlier runs reached.

There are three kinds of runs.  A random run draws its faults from its seed.  A guided run draws
them with ``reactor``.  A continued run repeats an earlier one up to a site that the calm run did
not reach, adds a fault there, and goes on as a guided run.
"""

from __future__ import annotations

import math
import statistics
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.testing.search.core.generator import pick
from podwire.emulator.testing.search.core.reactor import Guidance

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.testing.search.core.generator import Uniform
    from podwire.emulator.testing.search.core.reactor import CodeLocation
    from podwire.emulator.testing.search.core.steps import Step

RANDOM, GUIDED, CONTINUED = "random", "guided", "continued"
ROTATION: Final = (RANDOM, GUIDED, GUIDED, CONTINUED, GUIDED, CONTINUED)
# Code that runs less often than this in the calm run gives too few moments for faults.
MIN_CALM_HITS: Final = 8
# The weight of the lines of the test, relative to those of served code.
TEST_WEIGHT: Final = 0.3
# Each seed chooses one limit for the delays of links, sockets and the event loop.
JITTERS_US: Final = (20, 100, 300)


class Hits(NamedTuple):
    """The block and the time at which a run first reached a site, and how often it did."""

    first: tuple[int, int]
    times: int = 1
    # The classes of the faults that began there.
    faults: tuple[str, ...] = ()
    is_served: bool = False


class Choice(NamedTuple):
    """What makes a run differ from others; ``steps`` is None for faults drawn from the seed."""

    seed: int
    jitter_us: int | None = None
    steps: tuple[Step, ...] | None = None
    guidance: Guidance | None = None


class _Rare(NamedTuple):
    """A site that the calm run did not reach, and the run that reached it earliest."""

    run: Choice
    moment: tuple[int, int]


class Guide:
    """``calm`` is what the run without faults reached."""

    def __init__(self, uniform: Uniform, calm: Mapping[CodeLocation, Hits]) -> None:
        self._uniform = uniform
        # Lines that run together count as one, and a frequent line counts as much as a rare one.
        moments = len({each.first for each in calm.values()})
        self._calm = {site: 1 / (moments * each.times) for site, each in calm.items()}
        self._is_busy = any(each.times * moments >= MIN_CALM_HITS for each in calm.values())
        self._served = {site for site, each in calm.items() if each.is_served}
        self._test_weight = TEST_WEIGHT if self._served else 1
        self._rare: dict[CodeLocation, _Rare] = {}
        self._runs: Counter[CodeLocation] = Counter()
        self._hits: Counter[CodeLocation] = Counter()
        self._tried: dict[CodeLocation, Counter[str]] = defaultdict(Counter)
        self._focused: Counter[CodeLocation] = Counter()

    def learn(
        self, run: Choice, injected: Sequence[Step], reached: Mapping[CodeLocation, Hits]
    ) -> None:
        """Note the outcome of a run that passed."""
        for site, hits in reached.items():
            self._tried[site].update(hits.faults)
            if site in self._calm:
                continue
            if hits.is_served:
                self._served.add(site)
            self._runs[site] += 1
            self._hits[site] += hits.times
            if site not in self._rare or hits.first < self._rare[site].moment:
                steps = tuple(each for each in injected if (each.block, each.at_us) <= hits.first)
                self._rare[site] = _Rare(run._replace(steps=steps, guidance=None), hits.first)

    def choose(self, number: int, seed: int) -> Choice:
        """Return the run with that number, from 0; ``seed`` is one that no run has had."""
        kind = ROTATION[number % len(ROTATION)]
        fresh = Choice(seed, pick(self._uniform, JITTERS_US))
        weights = self._weights()
        calm = {site: share * weights[site] for site, share in self._calm.items()}
        rare = {site: self._hits[site] / runs / weights[site] for site, runs in self._runs.items()}
        tried = {site: {**classes} for site, classes in self._tried.items() if classes}
        guidance = Guidance(seed, calm, rare, tried)
        if kind == CONTINUED and self._rare:
            site = min(self._rare, key=self._attention)
            run, moment = chosen = self._rare[site]
            self._focused.update(each for each, rare in self._rare.items() if rare == chosen)
            return run._replace(guidance=guidance._replace(focus=site, begins=moment))
        if kind != RANDOM and self._is_busy:
            return fresh._replace(steps=(), guidance=guidance)
        return fresh

    def _weights(self) -> dict[CodeLocation, float]:
        """A site that has had fewer faults than most gets more."""
        counts = {site: self._tried[site].total() + 1 for site in (*self._calm, *self._rare)}
        usual = statistics.median_high(counts.values() or [1])
        return {
            site: usual / count * (1 if site in self._served else self._test_weight)
            for site, count in counts.items()
        }

    def _attention(self, site: CodeLocation) -> float:
        """A continued run counts even if it has not ended yet, or did not get to its site."""
        count = self._tried[site].total() + self._focused[site] + self._uniform()
        return count * math.sqrt(self._runs[site])
