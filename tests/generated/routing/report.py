"""Formats results."""

from __future__ import annotations

import math
import statistics
import textwrap
from collections import Counter, defaultdict
from typing import TYPE_CHECKING

from tests.generated.routing.results import LOST_DELIVERY, OUTAGE, ROUTE_CHANGES

if TYPE_CHECKING:
    from tests.generated.routing.results import Result

ALWAYS_COUNTED = ("false failures", "flaps (returns to a lossy link)")
WORST_CASES = 3


def details(result: Result, *, with_log: bool) -> list[str]:
    """Return the failures of a case, after its log or else its failing step."""
    lines = []
    if with_log:
        lines += result.log
    elif result.failures:
        step = result.failures[0].step
        lines.append(f"step {step}: {textwrap.shorten(str(result.case.steps[step]), 150)}")
    return lines + [f"{failure.criterion}: {failure.text}" for failure in result.failures]


def describe(result: Result, options: str = "") -> str:
    """Describe a failed case for pytest; ``options`` are those that a replay needs."""
    replay = f"replay: python -m {__package__} --seeds {result.case.seed}{options} -vv"
    return "\n".join([str(result.case), *details(result, with_log=True), replay])


def summary(results: list[Result]) -> list[str]:
    """Return the distributions of all measurements, the worst cases, and the failures."""
    samples: dict[str, list[float]] = defaultdict(list)
    counts = Counter(dict.fromkeys(ALWAYS_COUNTED, 0))
    failed_seeds: dict[str, list[int]] = defaultdict(list)
    for result in results:
        counts.update(result.counts)
        for name, values in result.samples.items():
            samples[name] += values
        for criterion in result.criteria:
            failed_seeds[criterion].append(result.case.seed)
    lines = [f"{'':60}{'count':>7}{'median':>9}{'p99':>9}{'max':>9}"]
    for name, values in sorted(samples.items()):
        values.sort()
        p99 = values[math.ceil(0.99 * len(values)) - 1]
        median = statistics.median(values)
        lines.append(f"{name:60}{len(values):7}{median:9.2f}{p99:9.2f}{values[-1]:9.2f}")
    lines += [f"{name:60}{count:7}" for name, count in sorted(counts.items())]
    for name in (OUTAGE, LOST_DELIVERY, ROUTE_CHANGES):
        lines += _worst_cases(results, name)
    for criterion, seeds in sorted(failed_seeds.items()):
        listed = ",".join(map(str, sorted(seeds)[:20]))
        lines.append(f"{criterion}: {len(seeds)} cases, such as {listed}")
    return lines


def _worst_cases(results: list[Result], name: str) -> list[str]:
    """Return the cases with the highest values of a measurement, whether or not they passed."""
    values = [
        (max(each.samples[name]), str(each.case)) for each in results if each.samples.get(name)
    ]
    worst = sorted(values, reverse=True)[:WORST_CASES]
    lines = [f"{value:9.2f}  {case}" for value, case in worst if value]
    return [f"{name}:", *lines] if lines else []
