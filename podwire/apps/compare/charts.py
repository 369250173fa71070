"""Charts as SVG, on a logarithmic scale: bars side by side, and lines."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.compare import svg
from podwire.apps.compare.svg import WIDTH
from podwire.apps.compare.text import format_number

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

LEFT: Final = 250
RIGHT: Final = 70
TOP: Final = 64
BAR: Final = 13
# A millisecond is imperceptible.
LEAST_BAR: Final = 0.001


class Bar(NamedTuple):
    """A bar of length ``value`` with a whisker to ``high``; ``inf`` is drawn at ``limit``."""

    value: float
    high: float
    limit: float


class _Scale:
    """Powers of ten between two places; smaller values than ``least`` are drawn like it."""

    def __init__(
        self, values: Sequence[float], first: float, last: float, least: float = 0.0
    ) -> None:
        some = [max(value, least) for value in values if math.isfinite(value)]
        some = [value for value in some if value > 0] or [1.0]
        self.low = math.floor(math.log10(min(some)))
        self.high = max(self.low + 1, math.ceil(math.log10(max(some)) - 1e-9))
        self._first, self._last = first, last

    def at(self, value: float) -> float:
        share = (math.log10(max(value, 10.0**self.low)) - self.low) / (self.high - self.low)
        return round(self._first + min(1.0, share) * (self._last - self._first), 1)

    def ticks(self) -> list[float]:
        return [10.0**power for power in range(self.low, self.high + 1)]


def bar_chart(
    title: str, unit: str, groups: Mapping[str, Mapping[str, Bar]], series: Sequence[str]
) -> str:
    """A group of bars for each thing, a bar for each of ``series`` in it."""
    bars = [bar for group in groups.values() for bar in group.values()]
    ends = [bar.limit if math.isinf(end) else end for bar in bars for end in (bar.value, bar.high)]
    scale = _Scale(ends, LEFT, WIDTH - RIGHT, LEAST_BAR)
    tall = BAR * len(series) + 14
    bottom = TOP + tall * len(groups)
    body = [
        f'<path d="M{scale.at(tick)} {TOP - 4}V{bottom}" stroke="#ddd"/>'
        + svg.text(scale.at(tick), bottom + 16, f"{tick:g}", "middle")
        for tick in scale.ticks()
    ]
    for place, (name, group) in enumerate(groups.items()):
        top = TOP + place * tall
        body.append(svg.text(LEFT - 10, top + tall / 2 - 2, name, "end"))
        for row, each in enumerate(series):
            if each in group:
                body.append(_bar(scale, top + row * BAR, group[each], svg.color(series, each)))
    return svg.page(f"{title}, {unit}", series, body, bottom + 28)


def _bar(scale: _Scale, top: float, bar: Bar, colour: str) -> str:
    never = math.isinf(bar.value)
    end = scale.at(bar.limit if never else bar.value)
    width = max(2.0, round(end - LEFT, 1))
    fill = f'fill="{colour}"' + (' fill-opacity=".25"' if never else "")
    parts = [f'<rect x="{LEFT}" y="{top}" width="{width}" height="{BAR - 3}" {fill}/>']
    high = scale.at(bar.limit if math.isinf(bar.high) else bar.high)
    if high > end + 2:
        middle = top + (BAR - 3) / 2
        parts.append(f'<path d="M{end} {middle}H{high}" stroke="{colour}"/>')
    label = f"> {bar.limit:.0f}" if never else format_number(bar.value)
    parts.append(svg.text(max(end, high, LEFT + 2) + 4, top + BAR - 4, label, size=10))
    return "".join(parts)


def line_chart(
    title: str,
    unit: str,
    across: str,
    lines: Mapping[str, Sequence[tuple[float, float]]],
    series: Sequence[str],
) -> str:
    """A line for each of ``series`` through its points; both axes are logarithmic."""
    points = [point for line in lines.values() for point in line if math.isfinite(point[1])]
    bottom = TOP + 260
    xs = sorted({x for x, _ in points}) or [1.0]
    wide = _Scale(xs, 60, WIDTH - RIGHT)
    high = _Scale([y for _, y in points], bottom, TOP)
    body = [
        f'<path d="M60 {high.at(tick)}H{WIDTH - RIGHT}" stroke="#ddd"/>'
        + svg.text(52, high.at(tick) + 4, f"{tick:g}", "end")
        for tick in high.ticks()
    ]
    body += [svg.text(wide.at(x), bottom + 16, f"{x:g}", "middle") for x in xs]
    body.append(svg.text(WIDTH - RIGHT + 18, bottom + 16, across))
    for each in series:
        places = [
            (wide.at(x), high.at(y)) for x, y in lines.get(each, ()) if math.isfinite(y) and y > 0
        ]
        if places:
            colour = svg.color(series, each)
            way = "L".join(f"{x} {y}" for x, y in places)
            body.append(f'<path d="M{way}" fill="none" stroke="{colour}" stroke-width="2"/>')
            body += [f'<circle cx="{x}" cy="{y}" r="3" fill="{colour}"/>' for x, y in places]
    return svg.page(f"{title}, {unit}", series, body, bottom + 28)
