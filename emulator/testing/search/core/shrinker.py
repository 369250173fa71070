"""Simplifies a failing schedule: fewer faults first, then simple kinds, then short, round times."""

from __future__ import annotations

import bisect
import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.testing.search.core.generator import PROGRAM_STOPS
from podwire.emulator.testing.search.core.steps import MS, SECOND, Step, in_order

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    Schedule = tuple[Step, ...]
    # Pairs of a pod and its node.
    Hosts = Sequence[tuple[str, str]]
    # Returns the faults that began in the first candidate that fails like the original, or None.
    FirstFailing = Callable[[Iterable[Schedule]], Schedule | None]

DURATIONS_US: Final = (
    *(each * MS for each in (10, 100, 200, 500)),
    *(each * SECOND for each in (1, 2, 3, 5, 10, 15, 20, 30, 45, 60)),
)
# How many start times each fault is tried at on its own, and for how many faults.
SWEEP_TIMES: Final = 16
SWEEP_FAULTS: Final = 4
ROUNDS: Final = 2


def shrink(steps: Schedule, first_failing: FirstFailing, hosts: Hosts = ()) -> Schedule:
    """Return the simplest schedule that was found to fail like ``steps``."""
    if first_failing([()]) is not None:
        return ()
    # Only the kinds that were drawn for a block are known to be allowed in it.
    allowed = {_kind(step) for step in steps}
    for _ in range(ROUNDS):
        before = steps
        while (fewer := first_failing(_with_fewer(steps))) is not None:
            steps = fewer
        index = 0
        while index < len(steps):
            steps = _simplify(steps, index, first_failing, hosts, allowed)
            index += 1
        if steps == before:
            break
    return steps


def _with_fewer(steps: Schedule) -> Iterator[Schedule]:
    count = len(steps)
    if count < 2:
        return
    if count <= 8:
        yield from ((step,) for step in reversed(steps))
    size = count // 2
    while size:
        yield from (steps[:at] + steps[at + size :] for at in range(0, count, size))
        size //= 2
    # A fault may matter only because it delays the application until another one begins.
    for index, gone in enumerate(steps[:-1]):
        later = [step for step in steps[index + 1 :] if step.block == gone.block]
        rest = [step for step in steps if step != gone and step not in later]
        for by_us in (gone.for_us, later[0].at_us - gone.at_us) if later else ():
            moved = [step._replace(at_us=max(0, step.at_us - by_us)) for step in later]
            yield in_order([*rest, *moved])
    if count <= SWEEP_FAULTS:
        last_us = max(step.at_us for step in steps)
        for part, step in itertools.product(range(SWEEP_TIMES), steps):
            for_us = step.for_us and max(each.for_us for each in steps)
            yield (step._replace(at_us=last_us * part // SWEEP_TIMES, for_us=for_us),)


def _simplify(
    steps: Schedule,
    index: int,
    first_failing: FirstFailing,
    hosts: Hosts,
    allowed: Collection[object],
) -> Schedule:
    """Simplify one fault."""

    def having(step: Step) -> Schedule:
        return (*steps[:index], step, *steps[index + 1 :])

    def fails(option: Step) -> bool:
        return first_failing([having(option)]) is not None

    def simplest(options: Sequence[Step]) -> Step:
        """Try the first option, then bisect the others; the result is known to fail."""
        if options and fails(options[0]):
            return options[0]
        return [*options, step][bisect.bisect_left(options, True, min(1, len(options)), key=fails)]

    def first(options: Iterable[Step]) -> Step:
        return next(filter(fails, options), step)

    step = steps[index]
    step = first(each for each in _simpler_kinds(step) if _kind(each) in allowed)
    step = first(_on_pods(step, hosts))
    step = first(_simpler_sides(step))
    step = first(step._replace(at_us=at_us) for at_us in _rounder_starts(step.at_us))
    if step.for_us:
        shorter = [each for each in DURATIONS_US if each < step.for_us]
        step = simplest([step._replace(for_us=each) for each in shorter])
        if step.for_us not in DURATIONS_US:
            rounder = [each for each in DURATIONS_US if each > step.for_us][:1]
            step = first(step._replace(for_us=each) for each in rounder)
    for draw in step.kind.draws:
        choices = [((draw.option, value),) for value in draw.values]
        if draw.shrinks and step.options in choices:
            smaller = choices[: choices.index(step.options)]
            step = simplest([step._replace(options=each) for each in smaller])
    return having(step)


def _kind(step: Step) -> tuple[object, ...]:
    return step.block, step.fault, *(name for name, _ in step.options)


def _simpler_kinds(step: Step) -> Iterator[Step]:
    simpler = step._replace(fault=step.kind.simpler, options=())
    if simpler.fault and simpler != step:
        yield simpler


def _on_pods(step: Step, hosts: Hosts) -> Iterator[Step]:
    """A pod's fault is simpler than its node's, and does not depend on the scheduler."""
    if step.fault in PROGRAM_STOPS:
        yield from (step._replace(places=(pod,)) for pod, node in hosts if (node,) == step.places)


def _simpler_sides(step: Step) -> Iterator[Step]:
    if any("," in place for place in step.places):
        for names in itertools.product(*(place.split(",") for place in step.places)):
            yield step._replace(places=names)


def _rounder_starts(at_us: int) -> list[int]:
    """Return times from the roundest and earliest on, up to those as round as ``at_us``."""
    found = [0]
    for unit in (SECOND, 100 * MS, 10 * MS, MS):
        below = at_us // unit * unit
        found += [each for each in (unit, 2 * unit, 5 * unit) if each < below and unit > 10 * MS]
        if below == at_us:
            break
        found += [below, below + unit] if below else []
    return [each for each in dict.fromkeys(found) if each != at_us] if at_us else []
