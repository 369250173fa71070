"""Simplifies a failing schedule: fewer faults first, then simple kinds, then short, round times.

A search typically finds a failure with ten faults at odd times, of which one or two matter.  As in
property-based testing, shrinking tries simpler schedules, and keeps each that fails in the same
way.  It alternates between two phases:

1. Remove faults, until no shorter schedule fails.
2. Simplify each remaining fault: its kind, its places, its start, its duration and its option.

This can turn the first of these lines into the second::

    {at: 1.234s, for: 17s, impair: ["shop,web", bank], loss: 30}
    {at: 0s, for: 2s, cut: [shop, bank]}

Each attempt costs a run of the test.  This module only proposes the schedules; the caller runs
them, in the function that it passes as ``first_failing``.
"""

from __future__ import annotations

import bisect
import itertools
from typing import TYPE_CHECKING, Final

from podwire.testing.search.core.generator import PROGRAM_STOPS
from podwire.testing.search.core.steps import MS, SECOND, Step, in_order

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    Schedule = tuple[Step, ...]
    # Pairs of a pod and its node.
    Hosts = Sequence[tuple[str, str]]
    # Returns the faults that began in the first candidate that fails like the original, or None.
    FirstFailing = Callable[[Iterable[Schedule]], Schedule | None]

# The round durations, from the simplest.
DURATIONS_US: Final = (
    *(milliseconds * MS for milliseconds in (10, 100, 200, 500)),
    *(seconds * SECOND for seconds in (1, 2, 3, 5, 10, 15, 20, 30, 45, 60)),
)
# In a schedule of up to this many faults, each is first tried alone.
SINGLE_FAULTS: Final = 8
# In a schedule of up to SWEEP_FAULTS, each is also tried alone at SWEEP_TIMES other times.
SWEEP_FAULTS: Final = 4
SWEEP_TIMES: Final = 16
# Simplifying one fault can make another unnecessary, so both phases are repeated once.
ROUNDS: Final = 2


def shrink(steps: Schedule, first_failing: FirstFailing, hosts: Hosts = ()) -> Schedule:
    """Return the simplest schedule that was found to fail like ``steps``."""
    if first_failing([()]) is not None:
        return ()
    # Only the forms that were drawn for a block are known to be allowed in it.
    allowed_forms = {_form_of(step) for step in steps}
    for _ in range(ROUNDS):
        before = steps
        while (fewer := first_failing(_with_fewer_faults(steps))) is not None:
            steps = fewer
        for index in range(len(steps)):
            steps = _Simplifier(steps, index, first_failing).simplify(hosts, allowed_forms)
        if steps == before:
            break
    return steps


def _with_fewer_faults(steps: Schedule) -> Iterator[Schedule]:
    """Yield shorter schedules, the most promising first."""
    if len(steps) < 2:
        return
    if len(steps) <= SINGLE_FAULTS:
        for step in reversed(steps):
            yield (step,)
    yield from _without_parts(steps)
    yield from _without_delaying_faults(steps)
    if len(steps) <= SWEEP_FAULTS:
        yield from _alone_at_other_times(steps)


def _without_parts(steps: Schedule) -> Iterator[Schedule]:
    """Yield a schedule without each half, then without each quarter, down to single faults."""
    size = len(steps) // 2
    while size:
        for start in range(0, len(steps), size):
            yield steps[:start] + steps[start + size :]
        size //= 2


def _without_delaying_faults(steps: Schedule) -> Iterator[Schedule]:
    """Yield a schedule without each fault, in which the later faults of its block begin earlier.

    A fault may matter only because it delays the application until another one begins.
    """
    for index, removed in enumerate(steps):
        later = [step for step in steps[index + 1 :] if step.block == removed.block]
        if not later:
            continue
        unmoved = [step for step in steps if step != removed and step not in later]
        for shift_us in (removed.for_us, later[0].at_us - removed.at_us):
            moved = [step._replace(at_us=max(0, step.at_us - shift_us)) for step in later]
            yield in_order([*unmoved, *moved])


def _alone_at_other_times(steps: Schedule) -> Iterator[Schedule]:
    """Yield each fault alone, with the longest duration, at evenly spread earlier times."""
    last_start_us = max(step.at_us for step in steps)
    longest_us = max(step.for_us for step in steps)
    for part in range(SWEEP_TIMES):
        at_us = last_start_us * part // SWEEP_TIMES
        for step in steps:
            for_us = longest_us if step.for_us else 0
            yield (step._replace(at_us=at_us, for_us=for_us),)


class _Simplifier:
    """Simplifies one fault of a failing schedule, and keeps each change that still fails."""

    def __init__(self, steps: Schedule, index: int, first_failing: FirstFailing) -> None:
        self._before, self._step, self._after = steps[:index], steps[index], steps[index + 1 :]
        self._first_failing = first_failing

    def simplify(self, hosts: Hosts, allowed_forms: Collection[tuple[object, ...]]) -> Schedule:
        """Return the schedule with the simplest kind, places, start, duration and option."""
        self._try_in_order(_with_simpler_kind(self._step, allowed_forms))
        self._try_in_order(_on_pods_instead_of_node(self._step, hosts))
        self._try_in_order(_with_single_names(self._step))
        starts_us = _rounder_starts(self._step.at_us)
        self._try_in_order([self._step._replace(at_us=at_us) for at_us in starts_us])
        if self._step.for_us:
            self._simplify_duration()
        self._simplify_option()
        return self._schedule_with(self._step)

    def _simplify_duration(self) -> None:
        """Use the shortest round duration that fails, even if it is slightly longer."""
        step = self._step
        self._bisect([step._replace(for_us=us) for us in DURATIONS_US if us < step.for_us])
        if self._step.for_us not in DURATIONS_US:
            longer = [step._replace(for_us=us) for us in DURATIONS_US if us > step.for_us]
            self._try_in_order(longer[:1])

    def _simplify_option(self) -> None:
        """Use the smallest value that fails for an option such as a delay."""
        for draw in self._step.kind.draws:
            choices = [((draw.option, value),) for value in draw.values]
            if draw.shrinks and self._step.options in choices:
                smaller = choices[: choices.index(self._step.options)]
                self._bisect([self._step._replace(options=options) for options in smaller])

    def _try_in_order(self, variants: Iterable[Step]) -> None:
        """Replace the fault with the first variant that fails, if there is one."""
        for variant in variants:
            if self._fails(variant):
                self._step = variant
                return

    def _bisect(self, variants: Sequence[Step]) -> None:
        """Like ``_try_in_order`` in fewer runs, for variants that are sorted from the mildest."""
        if not variants:
            return
        # Often any value fails, and this saves the bisection.
        if self._fails(variants[0]):
            self._step = variants[0]
            return
        # Bisection returns a variant only if it has seen it fail, even if milder ones fail too.
        index = bisect.bisect_left(variants, True, lo=1, key=self._fails)
        if index < len(variants):
            self._step = variants[index]

    def _fails(self, variant: Step) -> bool:
        return self._first_failing([self._schedule_with(variant)]) is not None

    def _schedule_with(self, step: Step) -> Schedule:
        return (*self._before, step, *self._after)


def _form_of(step: Step) -> tuple[object, ...]:
    """Return a fault's block, its kind and the names of its options."""
    return step.block, step.fault, *step.option_names


def _with_simpler_kind(step: Step, allowed_forms: Collection[tuple[object, ...]]) -> Iterator[Step]:
    """Yield the fault as its simpler kind, such as a plain cut for a loss, if that is allowed."""
    simpler = step._replace(fault=step.kind.simpler, options=())
    if simpler != step and _form_of(simpler) in allowed_forms:
        yield simpler


def _on_pods_instead_of_node(step: Step, hosts: Hosts) -> Iterator[Step]:
    """Yield a node's crash or hang for each of its pods, which does not depend on the scheduler."""
    if step.fault not in PROGRAM_STOPS:
        return
    for pod, node in hosts:
        if step.places == (node,):
            yield step._replace(places=(pod,))


def _with_single_names(step: Step) -> Iterator[Step]:
    """Yield a fault whose sides have several names with each choice of one name for each side."""
    sides = [place.split(",") for place in step.places]
    for places in itertools.product(*sides):
        if places != step.places:
            yield step._replace(places=places)


def _rounder_starts(at_us: int) -> list[int]:
    """Return the start times that are simpler than ``at_us``, from the roundest and earliest.

    For 640 ms, they are 0, 100, 200, 500, 600 and 700 ms.
    """
    starts = [0]
    for unit in (SECOND, 100 * MS, 10 * MS, MS):
        rounded_down = at_us // unit * unit
        if unit > 10 * MS:
            # Perhaps any time after some point fails, so try a few that are much earlier.
            starts += [early for early in (unit, 2 * unit, 5 * unit) if early < rounded_down]
        if rounded_down == at_us:
            break
        if rounded_down:
            starts += [rounded_down, rounded_down + unit]
    return [start for start in dict.fromkeys(starts) if start != at_us]
