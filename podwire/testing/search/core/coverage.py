"""States which faults the passed runs of a search really had, and which they never had."""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import abridged
from podwire.testing.search.core import traffic
from podwire.testing.search.core.classics import members, peer_sets, stoppable
from podwire.testing.search.core.generator import CONTROL_PLANE, WEIGHTS
from podwire.testing.search.core.scope import form_of
from podwire.testing.search.core.steps import MS, SECOND, duration_text

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from podwire.testing.search.core.scope import Scope
    from podwire.testing.search.core.steps import Step

# For each row and name: the seconds of the longest such fault, or None if there was none.  The row
# FAULTS has kinds and combinations as its names, and the others have targets.
Coverage = dict[str, dict[str, float | None]]

FAULTS: Final = "faults"
ISOLATED, FROZEN, CRASHED = "isolated", "frozen", "crashed"
_ROWS: Final = {"hang": FROZEN, "crash": CRASHED}
_HEADINGS: Final = {ISOLATED: "cut from peers", FROZEN: "frozen", CRASHED: "crashed"}
BRIDGE, OVERLAP, HEALING = "a bridge", "overlapping faults", "healing inside the block"
# It is in FAULTS only if a block has it as a target.
ON_CONTROL_PLANE: Final = "the control plane"
MAX_SHOWN: Final = 6
# Of one row.  Only targets whose names differ in each run can become that many.
MAX_NAMES: Final = 10_000


def of_run(scopes: Sequence[Scope], lengths_s: Sequence[float], steps: Sequence[Step]) -> Coverage:
    """Return the coverage of one run; ``steps`` have the times at which they took effect."""
    coverage: Coverage = {}
    for block, (scope, length_s) in enumerate(zip(scopes, lengths_s, strict=False)):
        for row, name in _possible(scope):
            _add(coverage, row, name, None)
        own = [step for step in steps if step.block == block]
        for row, name, lasted_us in _experienced(scope, round(length_s * SECOND), own):
            _add(coverage, row, name, lasted_us / SECOND)
    return coverage


def merged(parts: Iterable[Coverage]) -> Coverage:
    """Return what several runs or workers have covered together."""
    coverage: Coverage = {}
    for part in parts:
        for row, longest in part.items():
            for name, seconds in longest.items():
                _add(coverage, row, name, seconds)
    return coverage


def _add(coverage: Coverage, row: str, name: str, seconds: float | None) -> None:
    longest = coverage.setdefault(row, {})
    if name in longest or len(longest) < MAX_NAMES:
        known = [each for each in (longest.get(name), seconds) if each is not None]
        longest[name] = max(known, default=None)


def _possible(scope: Scope) -> Iterator[tuple[str, str]]:
    """Yield the rows and names to report; a kind that the block excludes is only in FAULTS."""
    yield from ((FAULTS, name) for name in (*WEIGHTS, OVERLAP, HEALING))
    if len(members(scope)) > 2:
        yield FAULTS, BRIDGE
    if any(name in CONTROL_PLANE for name in scope.targets.machines):
        yield FAULTS, ON_CONTROL_PLANE
    if "cut" in scope.kinds:
        yield from ((ISOLATED, name) for name, _ in peer_sets(scope))
    for kind in sorted(_ROWS.keys() & scope.kinds):
        yield from ((_ROWS[kind], name) for name in stoppable(scope))


def _experienced(
    scope: Scope, length_us: int, steps: Sequence[Step]
) -> Iterator[tuple[str, str, int]]:
    """Yield the rows and names that the faults of a block count for, with their durations."""
    names, targets, peers = {*members(scope)}, stoppable(scope), [*peer_sets(scope)]
    steps = [step for step in steps if step.at_us < length_us]
    for step in steps:
        lasted_us = min(step.ends_us, length_us) - step.at_us
        form, place = form_of(step) or step.fault, step.places[0]
        if place == "dns":
            yield FAULTS, "dns", lasted_us
        if place != "dns" or place in targets:
            yield FAULTS, form, lasted_us
        if step.kind.lasts and step.ends_us < length_us:
            yield FAULTS, HEALING, lasted_us
        if not step.names.isdisjoint(CONTROL_PLANE):
            yield FAULTS, ON_CONTROL_PLANE, lasted_us
        if form in _ROWS and place in targets:
            yield _ROWS[form], place, lasted_us
        if form == "cut" and len(step.places) == 2:
            sides = [{*side.split(",")} for side in step.places]
            for name, others in peers:
                if {name} in sides and {*others} in sides:
                    yield ISOLATED, name, lasted_us
            if len(names - step.names) == 1 and all(side & names for side in sides):
                yield FAULTS, BRIDGE, lasted_us
    for one, other in itertools.combinations(steps, 2):
        shared_us = min(one.ends_us, other.ends_us, length_us) - max(one.at_us, other.at_us)
        if shared_us > 0:
            yield FAULTS, OVERLAP, shared_us


def lines_of(coverage: Coverage, packets: traffic.Traffic) -> list[str]:
    """Return at most ten lines for the terminal."""
    lines = [
        f"{heading}: {_targets_text(coverage[row])}"
        for row, heading in _HEADINGS.items()
        if row in coverage
    ]
    faults = coverage.get(FAULTS, {})
    if tried := [name for name, seconds in faults.items() if seconds is not None]:
        lines.append(f"tried: {', '.join(tried)}")
        lines += traffic.lines_of(packets, [name for name in tried if name in WEIGHTS])
    if untried := [name for name in faults if name not in tried]:
        lines.append(f"never tried: {', '.join(untried)}")
    if longest_s := max(filter(None, faults.values()), default=0):
        lines.append(
            f"never tried: faults longer than {_rounded_text(longest_s, math.ceil)}; "
            "use chaos(max_duration=SECONDS) and a block that outlasts them"
        )
    if faults and ON_CONTROL_PLANE not in faults:
        lines.append(f"never tried: {ON_CONTROL_PLANE}; use chaos(control_plane=True)")
    return lines


def _rounded_text(seconds: float, rounding: Callable[[float], int]) -> str:
    """Return a duration in tenths of a second or, below a second, in milliseconds."""
    exact_us = round(seconds * SECOND)
    unit_us = 100 * MS if exact_us >= SECOND else MS
    return duration_text(rounding(exact_us / unit_us) * unit_us)


def _targets_text(longest: Mapping[str, float | None]) -> str:
    tried = {name: seconds for name, seconds in longest.items() if seconds is not None}
    parts = []
    if tried:
        least = _rounded_text(min(tried.values()), math.floor)
        parts.append(f"{abridged(sorted(tried), MAX_SHOWN)} (for at least {least})")
    if untried := sorted(longest.keys() - tried.keys()):
        parts.append(f"never singled out: {abridged(untried, MAX_SHOWN)}")
    return "; ".join(parts)
