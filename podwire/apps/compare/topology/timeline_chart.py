"""Draws delivery and routing loops over the time of a schedule."""

from __future__ import annotations

import bisect
import statistics
import textwrap
from collections import defaultdict
from typing import TYPE_CHECKING, Final

from podwire.apps.compare import svg
from podwire.apps.compare.topology.charts import CAPTION_ROW, LINES_LEFT, MAX_LINES, ticks
from podwire.apps.compare.topology.core.results import summarize, varying
from podwire.apps.compare.topology.text import describe, describe_constants

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.compare.topology.core.results import Condition, Result, Sample

# By the field of ``Sample``.
PANELS: Final = {
    "delivering_percent": "Connected pairs that deliver, %",
    "looping_percent": "Paths with a routing loop, %",
}
TOP: Final = 84
PANEL_HEIGHT: Final = 140
PANEL_GAP: Final = 56
RIGHT: Final = svg.WIDTH - svg.MARGIN
# Between lines, so that equal values do not hide each other.
LINE_OFFSET: Final = 1.5
# The axis of a panel whose values are all lower.
MIN_PERCENT: Final = 10.0


def timeline_charts(results: Sequence[Result]) -> dict[str, str]:
    """Return SVG documents by file name, with a line for each condition that has a schedule."""
    grouped: dict[Condition, list[Result]] = defaultdict(list)
    for result in results:
        if result.timeline:
            grouped[result.condition].append(result)
    lines, found = [*grouped.items()], {}
    for number, first in enumerate(range(0, len(lines), MAX_LINES), 1):
        suffix = f"-{number}" if first else ""
        found[f"delivery-over-time{suffix}.svg"] = _chart(dict(lines[first : first + MAX_LINES]))
    return found


def mean_steps(timelines: Sequence[Sequence[Sample]], field: str) -> list[tuple[float, float]]:
    """Return the mean of a field at each time at which one of the timelines changes."""

    def value(timeline: Sequence[Sample], at_s: float) -> float:
        position = bisect.bisect_right(timeline, at_s, key=lambda sample: sample.time_s)
        return float(getattr(timeline[max(0, position - 1)], field))

    times = sorted({sample.time_s for timeline in timelines for sample in timeline})
    return [(at_s, statistics.fmean(value(each, at_s) for each in timelines)) for at_s in times]


def _chart(runs: Mapping[Condition, Sequence[Result]]) -> str:
    different = varying([*runs])
    names = [
        describe({name: value for name, value in each.parameters().items() if name in different})
        or each.network
        for each in runs
    ]
    body, top = [], TOP
    for field, title in PANELS.items():
        body += [svg.text(LINES_LEFT, top - 12, title), *_panel(runs, field, top)]
        top += PANEL_HEIGHT + PANEL_GAP
    body.append(svg.text((LINES_LEFT + RIGHT) / 2, top - 20, "time of the schedule, s", "middle"))
    constants = describe_constants(summarize(each for some in runs.values() for each in some))
    rows = ["Mean over the seeds.", *textwrap.wrap(constants, svg.WIDTH // 6)]
    for number, row in enumerate(rows):
        body.append(svg.text(svg.MARGIN, top + CAPTION_ROW * number, row, size=10))
    width = max(svg.WIDTH, *(2 * svg.MARGIN + svg.CHARACTER_WIDTH * len(name) for name in names))
    return svg.page("Delivery over time", names, body, top + CAPTION_ROW * len(rows), width)


def _panel(runs: Mapping[Condition, Sequence[Result]], field: str, top: float) -> list[str]:
    lines = {
        condition: mean_steps([each.timeline for each in results], field)
        for condition, results in runs.items()
    }
    times = ticks(max(condition.duration_s for condition in runs))
    percents = ticks(max(MIN_PERCENT, *(value for line in lines.values() for _, value in line)))
    bottom = top + PANEL_HEIGHT

    def x_of(at_s: float) -> float:
        return round(LINES_LEFT + (RIGHT - LINES_LEFT) * at_s / times[-1], 1)

    def y_of(percent: float, offset: float = 0) -> float:
        return round(bottom - PANEL_HEIGHT * percent / percents[-1] + offset, 1)

    body = [svg.text(x_of(tick), bottom + 18, f"{tick:g}", "middle") for tick in times]
    for tick in percents:
        body.append(f'<path d="M{LINES_LEFT} {y_of(tick)}H{RIGHT}" stroke="#ddd"/>')
        body.append(svg.text(LINES_LEFT - 8, y_of(tick) + 4, f"{tick:g}", "end"))
    for number, (condition, line) in enumerate(lines.items()):
        offset = LINE_OFFSET * (number - (len(lines) - 1) / 2)
        steps = "".join(f"H{x_of(at_s)}V{y_of(value, offset)}" for at_s, value in line[1:])
        path = f"M{LINES_LEFT} {y_of(line[0][1], offset)}{steps}H{x_of(condition.duration_s)}"
        color = svg.COLORS[number]
        body.append(f'<path d="{path}" fill="none" stroke="{color}" stroke-width="2"/>')
    return body
