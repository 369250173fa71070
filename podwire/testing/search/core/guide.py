"""Chooses the next run of a search from the lines that earlier runs reached.

Many bugs need two faults, the second at just the right moment.  Take this handler::

    1  try:
    2      await bank.charge(order)
    3  except TimeoutError:
    4      await journal.mark_for_retry(order)

It loses an order only if the bank is unreachable at line 2, and the pod then crashes at line 4.
Faults at random times rarely do both, because line 4 takes a millisecond in a run of a minute.  But
a run that reaches line 4 at all shows how to get there, and in virtual time it can be repeated
exactly.  So the search repeats it, and adds a fault when line 4 runs.

A line of the code under test, or a label of ``podwire.sometimes``, is a *site*, and each time that
it runs is a *hit*.  A search begins with the *calm run*, which has no faults.  Its sites, here
lines 1 and 2, are the *calm sites*.  All others, such as error handlers, are *rare sites*.

Apart from the runs of ``classics``, four kinds of runs take turns:

- A *random* run draws faults at random times, with ``generator``.  It needs no knowledge, and so
  also finds the bugs that have nothing to do with a line of the user's code.
- A *guided* run adds faults when it reaches sites, with ``reactor``: a few at calm sites, and more
  at the rare sites to which these lead.
- A *sweep* is a guided run that gives the calm sites many faults, one after the other.  It finds
  the bugs that begin at one exact moment, such as between two consecutive requests.
- A *continued* run repeats an earlier run up to a rare site, its *focus*, and is certain to get a
  fault there if one is possible.  From then on it is a guided run.  The sites that it discovers are
  continued in turn, so the search can build a chain of faults one link at a time.

The guide spreads the faults evenly.  A site that has had fewer than most is more likely to get the
next, and a line in a hot loop gets no more than one that runs once.

The shards of a search cannot learn from each other, so all would begin with the same faults at the
same sites.  They therefore begin at different kinds of runs, and divide the sites of the sweeps.
"""

from __future__ import annotations

import math
import statistics
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.testing.search.core.generator import pick
from podwire.testing.search.core.reactor import Guidance
from podwire.testing.search.core.shards import Shard

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.testing.search.core.generator import Uniform
    from podwire.testing.search.core.reactor import CodeLocation
    from podwire.testing.search.core.steps import Step

RANDOM, GUIDED, SWEEP, CONTINUED = "random", "guided", "sweep", "continued"
ROTATION: Final = (RANDOM, SWEEP, GUIDED, CONTINUED, SWEEP, CONTINUED, SWEEP)
# Code that runs less often than this in the calm run gives too few moments for faults.
MIN_CALM_HITS: Final = 8
# The weight of the lines of the test, relative to those of served code.
TEST_WEIGHT: Final = 0.3
# Each seed chooses one limit for the delays of links, sockets and the event loop.
JITTERS_US: Final = (20, 100, 300)
# Further ones are ignored.  Only labels that differ in each run can become that many.
MAX_RARE_SITES: Final = 50_000
UNSHARDED: Final = Shard()


class Hits(NamedTuple):
    """What one run recorded about one site."""

    # The moment of the first hit: the index of the block, and the microseconds since its start.
    first: tuple[int, int]
    times: int = 1
    # The classes of the faults that began there.
    faults: tuple[str, ...] = ()
    # Whether the site ran in a pod of ``Cluster.serve``, rather than only in the test itself.
    is_served: bool = False
    # The iteration of the event loop at the first hit.  Without jitter, a whole conversation
    # between two pods of one node has the same time.
    iteration: int = 0
    # The other pod whose code ran right after the first hit, probably because of a message.  It is
    # ``SENDER`` if that pod also ran right before.
    peer: str = ""


class Choice(NamedTuple):
    """Everything that makes one run differ from the others."""

    seed: int
    # The limit of the simulation's random delays, or None for no delays.
    jitter_us: int | None = None
    # The faults to inject, or None to draw them from the seed.
    steps: tuple[Step, ...] | None = None
    # With this, a reactor adds faults to ``steps``.
    guidance: Guidance | None = None
    # Without ``steps``: the index of the scenario of ``classics`` that replaces random faults.
    classic: int | None = None


class _Prefix(NamedTuple):
    """The part of a run up to a moment, which a continued run repeats."""

    # The run, with only the faults that began until that moment.
    run: Choice
    moment: tuple[int, int]


class Guide:
    """Learns from the runs of one search, and chooses the next."""

    def __init__(
        self, uniform: Uniform, calm: Mapping[CodeLocation, Hits], shard: Shard = UNSHARDED
    ) -> None:
        """``calm`` is what the run without faults reached."""
        self._uniform = uniform
        self._shard = shard

        self._calm_shares = _shares(calm)
        self.has_enough_moments = any(
            share <= 1 / MIN_CALM_HITS for share in self._calm_shares.values()
        )
        served = {site: hits for site, hits in calm.items() if hits.is_served}
        self._served = set(served)
        # A sweep has time for only a few faults, and spends none on the lines of the test.
        self._sweep_shares = dict.fromkeys(calm, 0.0) | _shares(_swept_by(shard, served or calm))
        self._peers = {site: hits.peer for site, hits in calm.items() if hits.peer}
        # Without served code, the test itself is the code under test.
        self._test_weight = TEST_WEIGHT if self._served else 1

        # For every site: how many faults of each class have begun there.
        self._tried: dict[CodeLocation, Counter[str]] = defaultdict(Counter)
        # For each rare site: the earliest known way to it, how many runs have reached it, their
        # hits together, and how many continued runs it has been given.
        self._prefixes: dict[CodeLocation, _Prefix] = {}
        self._runs_reaching: Counter[CodeLocation] = Counter()
        self._total_hits: Counter[CodeLocation] = Counter()
        self._continuations: Counter[CodeLocation] = Counter()

    def learn(
        self, run: Choice, injected: Sequence[Step], reached: Mapping[CodeLocation, Hits]
    ) -> None:
        """Record the faults that a passed run injected, and the sites that it reached."""
        for site, hits in reached.items():
            is_known = site in self._calm_shares or site in self._prefixes
            if not is_known and len(self._prefixes) >= MAX_RARE_SITES:
                continue
            self._tried[site].update(hits.faults)
            if hits.peer:
                self._peers.setdefault(site, hits.peer)
            if site in self._calm_shares:
                continue
            if hits.is_served:
                self._served.add(site)
            self._runs_reaching[site] += 1
            self._total_hits[site] += hits.times
            known = self._prefixes.get(site)
            if known is None or hits.first < known.moment:
                self._prefixes[site] = _prefix_of(run, injected, until=hits.first)

    def choose(self, number: int, seed: int) -> Choice:
        """Return the run with that number, from 0; ``seed`` is one that no run has had."""
        kind = ROTATION[(number + self._shard.remainder) % len(ROTATION)]
        jitter_us = pick(self._uniform, JITTERS_US)
        if kind == CONTINUED and self._prefixes:
            return self._continued_run(seed)
        if kind != RANDOM and self.has_enough_moments:
            guidance = self._guidance(seed, is_sweep=kind == SWEEP)
            return Choice(seed, jitter_us, steps=(), guidance=guidance)
        return Choice(seed, jitter_us)

    def classic_run(self, index: int, seed: int) -> Choice:
        """Return a run with a scenario of ``classics``."""
        return Choice(seed, pick(self._uniform, JITTERS_US), classic=index)

    def _continued_run(self, seed: int) -> Choice:
        """Return a run that repeats the way to the most neglected rare site."""
        focus = min(self._prefixes, key=self._attention)
        prefix = self._prefixes[focus]
        # The other sites of the same moment get the same fault, so they have had their turn too.
        for site, other_prefix in self._prefixes.items():
            if other_prefix == prefix:
                self._continuations[site] += 1
        # The run keeps its old seed and jitter, or it would not get there.  Only the faults that
        # the reactor adds depend on the new seed.
        guidance = self._guidance(seed)._replace(focus=focus, begins=prefix.moment)
        return prefix.run._replace(guidance=guidance)

    def _attention(self, site: CodeLocation) -> float:
        """Return how much a rare site has been explored; chance breaks ties.

        A continued run counts even if it has not ended yet, or did not get to its site.  A site
        that many runs reach needs fewer continued runs, because guided runs also add faults there.
        """
        attempts = self._tried[site].total() + self._continuations[site] + self._uniform()
        return attempts * math.sqrt(self._runs_reaching[site])

    def _guidance(self, seed: int, *, is_sweep: bool = False) -> Guidance:
        """Return a copy of what is known so far, in the form that a reactor needs."""
        weights = self._weights()
        shares = self._sweep_shares if is_sweep else self._calm_shares
        calm = {site: share * weights[site] for site, share in shares.items()}
        rare = {}
        for site, runs in self._runs_reaching.items():
            mean_hits = self._total_hits[site] / runs
            rare[site] = mean_hits / weights[site]
        tried = {site: dict(classes) for site, classes in self._tried.items() if classes}
        return Guidance(
            seed=seed, calm=calm, rare=rare, tried=tried, is_sweep=is_sweep, peers=dict(self._peers)
        )

    def _weights(self) -> dict[CodeLocation, float]:
        """Return for each site the factor by which its probability of a fault is raised.

        It is 1 for a site of served code that has had the median number of faults, and more for
        one that has had fewer.
        """
        sites = [*self._calm_shares, *self._prefixes]
        if not sites:
            return {}
        # Counting from 1 avoids a division by zero.
        fault_counts = {site: self._tried[site].total() + 1 for site in sites}
        median = statistics.median_high(fault_counts.values())
        weights = {}
        for site, count in fault_counts.items():
            weights[site] = median / count
            if site not in self._served:
                weights[site] *= self._test_weight
        return weights


def _shares(calm: Mapping[CodeLocation, Hits]) -> dict[CodeLocation, float]:
    """Return for each site the share of the first faults that one of its hits gets.

    Lines that were first reached at the same moment run together, and form one group.  Each group
    gets an equal share, which is spread over its hits.
    """
    groups = len(set(map(_group_of, calm.values())))
    return {site: 1 / (groups * hits.times) for site, hits in calm.items()}


def _group_of(hits: Hits) -> tuple[tuple[int, int], int]:
    return hits.first, hits.iteration


def _swept_by(shard: Shard, calm: Mapping[CodeLocation, Hits]) -> Mapping[CodeLocation, Hits]:
    """Return the sites that the sweeps of a shard cover.

    The groups of ``_shares`` are dealt out in the order in which they ran, which is the same on all
    machines.  If a part would have too few moments for a sweep, several shards get the same part.
    """
    hits_of_group: Counter[tuple[tuple[int, int], int]] = Counter()
    for hits in calm.values():
        group = _group_of(hits)
        hits_of_group[group] = max(hits_of_group[group], hits.times)
    groups = sorted(hits_of_group)
    for parts in range(min(shard.total, len(groups)), 1, -1):
        # Only a divisor leaves no gaps between shards that are divided further in different ways.
        if shard.total % parts:
            continue
        sizes = [sum(hits_of_group[each] for each in groups[part::parts]) for part in range(parts)]
        if min(sizes) >= MIN_CALM_HITS:
            own = set(groups[shard.remainder % parts :: parts])
            return {site: hits for site, hits in calm.items() if _group_of(hits) in own}
    return calm


def _prefix_of(run: Choice, injected: Sequence[Step], until: tuple[int, int]) -> _Prefix:
    """Return the part of a run up to a moment, with its faults as a fixed schedule."""
    steps = tuple(step for step in injected if (step.block, step.at_us) <= until)
    return _Prefix(run._replace(steps=steps, guidance=None), moment=until)
