"""Draws the results on topologies as SVG: bars for all conditions, and lines for each sweep."""

from __future__ import annotations

import math
import textwrap
from collections import defaultdict
from typing import TYPE_CHECKING, Final

from podwire.apps.compare import svg
from podwire.apps.compare.topology.core.results import FIELD_PREFIX, METRICS, varying
from podwire.apps.compare.topology.text import (
    describe,
    describe_constants,
    format_parameter,
    format_spread,
    heading,
)
from podwire.emulator.base.go.durations import parse_duration_s

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.compare.topology.core.results import Summary

# Lines differ only in color, so a sweep with more of them gets no line chart.
MAX_LINES: Final = len(svg.COLORS)
MAX_TICKS: Final = 6
TOP: Final = 64
BAR: Final = 14
BARS_WIDTH: Final = 400
# Room for the numbers after the longest bar.
NUMBERS_WIDTH: Final = 130
LINES_HEIGHT: Final = 260
LINES_LEFT: Final = 70
# Between the points of different lines, so that equal values do not hide each other.
POINT_OFFSET: Final = 6
CAPTION_ROW: Final = 14


def charts(summaries: Sequence[Summary]) -> dict[str, str]:
    """Return SVG documents by file name, for each metric that has values."""
    found = {}
    for metric, about in METRICS.items():
        measured = [each for each in summaries if metric in each.spreads]
        if not about.heading or not measured:
            continue
        found[f"{metric}.svg"] = _bar_chart(metric, measured)
        for parameter in varying([each.condition for each in measured]):
            lines = _lines(measured, parameter)
            if 0 < len(lines) <= MAX_LINES:
                name = f"{metric}-by-{parameter.removeprefix(FIELD_PREFIX)}.svg"
                found[name] = _line_chart(metric, parameter, lines)
    return found


def ticks(highest: float) -> list[float]:
    """Return round values from 0 up to at least ``highest``."""
    highest = highest or 1.0
    magnitude = 10.0 ** math.floor(math.log10(highest / MAX_TICKS))
    steps = (factor * magnitude for factor in (1, 2, 5, 10))
    step = next(each for each in steps if highest / each <= MAX_TICKS)
    return [number * step for number in range(math.ceil(round(highest / step, 9)) + 1)]


def _drawn(summary: Summary, metric: str) -> list[float]:
    """Return the median, minimum and maximum; a missed recovery is drawn at its time limit."""
    condition = summary.condition
    limit = condition.duration_s if condition.schedule else condition.settle_s
    return [limit if math.isinf(value) else value for value in summary.spreads[metric]]


def _describe(summary: Summary, names: Sequence[str]) -> str:
    parameters = summary.condition.parameters()
    return describe({name: parameters[name] for name in names if name in parameters})


def _bar_chart(metric: str, summaries: Sequence[Summary]) -> str:
    """Draw a group for each condition, with a bar for each network."""
    names = [name for name in varying([each.condition for each in summaries]) if name != "network"]
    groups: dict[str, list[Summary]] = defaultdict(list)
    for summary in summaries:
        groups[_describe(summary, names)].append(summary)
    networks = list(dict.fromkeys(each.condition.network for each in summaries))
    left = 2 * svg.MARGIN + svg.CHARACTER_WIDTH * max(map(len, groups))
    axis = ticks(max(max(_drawn(each, metric)) for each in summaries))

    def x_of(value: float) -> float:
        return round(left + BARS_WIDTH * value / axis[-1], 1)

    bars, y = [], TOP
    for label, members in groups.items():
        bars.append(svg.text(left - 10, y + BAR * len(members) / 2 + 2, label, "end"))
        for summary in members:
            median, low, high = map(x_of, _drawn(summary, metric))
            fill = f'fill="{svg.color(networks, summary.condition.network)}"'
            if math.isinf(summary.spreads[metric].median):
                fill += ' fill-opacity=".25"'
            width = max(2.0, round(median - left, 1))
            bars.append(f'<rect x="{left}" y="{y}" width="{width}" height="{BAR - 4}" {fill}/>')
            if high > low:
                whisker = f"M{low} {y + 2}v6m0 -3H{high}m0 -3v6"
                bars.append(f'<path d="{whisker}" fill="none" stroke="#222"/>')
            bars.append(svg.text(high + 6, y + 9, format_spread(summary, metric), size=10))
            y += BAR
        y += 10
    grid = [
        f'<path d="M{x_of(tick)} {TOP - 4}V{y}" stroke="#ddd"/>'
        + svg.text(x_of(tick), y + 16, f"{tick:g}", "middle")
        for tick in axis
    ]
    width = max(svg.WIDTH, left + BARS_WIDTH + NUMBERS_WIDTH)
    return _page(metric, summaries, networks, [*grid, *bars], y + 24, width)


def _lines(summaries: Sequence[Summary], parameter: str) -> dict[str, list[Summary]]:
    """Group the conditions that differ only in a parameter, by the name of their line."""
    if parameter in ("topology", "network", "measured_with", "schedule"):
        return {}
    swept = [each for each in summaries if parameter in each.condition.parameters()]
    others = [name for name in varying([each.condition for each in swept]) if name != parameter]
    lines: dict[str, list[Summary]] = defaultdict(list)
    for summary in swept:
        lines[_describe(summary, others) or summary.condition.network].append(summary)
    return lines if any(len(line) > 1 for line in lines.values()) else {}


def _magnitude(value: str | float) -> float:
    """Order numbers and durations by size; all other values come last."""
    try:
        return float(value)
    except ValueError:
        seconds = parse_duration_s(str(value))
        return math.inf if seconds is None else seconds


def _line_chart(metric: str, parameter: str, lines: Mapping[str, Sequence[Summary]]) -> str:
    """Draw the parameter's values at equal distances, since not all of them are numbers."""
    summaries = [summary for line in lines.values() for summary in line]
    values = dict.fromkeys(each.condition.parameters()[parameter] for each in summaries)
    step = (svg.WIDTH - LINES_LEFT - svg.MARGIN) / len(values)
    places = {
        value: round(LINES_LEFT + step * (position + 0.5), 1)
        for position, value in enumerate(sorted(values, key=_magnitude))
    }
    axis, bottom = ticks(max(max(_drawn(each, metric)) for each in summaries)), TOP + LINES_HEIGHT

    def y_of(value: float) -> float:
        return round(bottom - LINES_HEIGHT * value / axis[-1], 1)

    body = [
        f'<path d="M{LINES_LEFT} {y_of(tick)}H{svg.WIDTH - svg.MARGIN}" stroke="#ddd"/>'
        + svg.text(LINES_LEFT - 8, y_of(tick) + 4, f"{tick:g}", "end")
        for tick in axis
    ]
    body += [svg.text(x, bottom + 18, format_parameter(v), "middle") for v, x in places.items()]
    middle = (LINES_LEFT + svg.WIDTH - svg.MARGIN) / 2
    body.append(svg.text(middle, bottom + 36, heading(parameter), "middle"))
    for number, (name, line) in enumerate(lines.items()):
        color, points = svg.color(list(lines), name), []
        offset = POINT_OFFSET * (number - (len(lines) - 1) / 2)
        marks = []
        for summary in line:
            x = round(places[summary.condition.parameters()[parameter]] + offset, 1)
            median, low, high = map(y_of, _drawn(summary, metric))
            fill = "#fff" if math.isinf(summary.spreads[metric].median) else color
            marks.append(f'<path d="M{x - 3:g} {low}h6m-3 0V{high}m-3 0h6" stroke="{color}"/>')
            marks.append(f'<circle cx="{x}" cy="{median}" r="3" fill="{fill}" stroke="{color}"/>')
            points.append((x, median))
        path = "L".join(f"{x} {y}" for x, y in sorted(points))
        body += [f'<path d="M{path}" fill="none" stroke="{color}" stroke-width="2"/>', *marks]
    return _page(metric, summaries, list(lines), body, bottom + 44, svg.WIDTH)


def _page(
    metric: str,
    summaries: Sequence[Summary],
    series: Sequence[str],
    body: Sequence[str],
    bottom: float,
    width: float,
) -> str:
    """Add the title, the legend, and a caption with everything that the conditions share."""
    caption = "Median over the seeds, whiskers from min to max."
    if any(math.isinf(each.spreads[metric].maximum) for each in summaries):
        caption += " A run that did not recover is drawn at the time limit."
    width = max(width, *(2 * svg.MARGIN + svg.CHARACTER_WIDTH * len(name) for name in series))
    rows = [caption, *textwrap.wrap(describe_constants(summaries), int(width / 6))]
    footer = [
        svg.text(svg.MARGIN, bottom + CAPTION_ROW * number, row, size=10)
        for number, row in enumerate(rows, 1)
    ]
    title = f"{METRICS[metric].title}, {METRICS[metric].unit}"
    height = bottom + CAPTION_ROW * (len(rows) + 1)
    return svg.page(title, series, [*body, *footer], height, width)
