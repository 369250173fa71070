"""The parts that all charts share: the page with its title and legend, text, and colors."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from xml.sax.saxutils import escape

from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Sequence

WIDTH: Final = 760
MARGIN: Final = 20
# A generous estimate for text of the default size.
CHARACTER_WIDTH: Final = 7
LEGEND_ROW: Final = 16
# A color-blind-safe palette (Okabe and Ito).
COLORS: Final = ("#0072b2", "#e69f00", "#56b4e9", "#009e73", "#d55e00", "#cc79a7", "#999999")


def page(
    title: str, series: Sequence[str], body: Sequence[str], height: float, width: float = WIDTH
) -> str:
    """Return a chart; ``body`` begins below one row of the legend, and moves down for more."""
    legend, x, extra = [], MARGIN, 0
    for name in series:
        if x > MARGIN and x + 15 + CHARACTER_WIDTH * len(name) > width:
            x, extra = MARGIN, extra + LEGEND_ROW
        fill = color(series, name)
        legend.append(f'<rect x="{x}" y="{36 + extra}" width="10" height="10" fill="{fill}"/>')
        legend.append(text(x + 15, 45 + extra, name))
        x += 30 + CHARACTER_WIDTH * len(name)
    if extra:
        body, height = [f'<g transform="translate(0 {extra})">', *body, "</g>"], height + extra
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width:g} {height:g}" '
            f'width="{width:g}" height="{height:g}" font-family="sans-serif" font-size="12">',
            f'<rect width="{width:g}" height="{height:g}" fill="#fff"/>',
            text(MARGIN, 22, title, size=15),
            *legend,
            *body,
            "</svg>\n",
        ]
    )


def text(x: float, y: float, content: str, anchor: str = "start", size: int = 12) -> str:
    """Return a text element; ``content`` may come from the user."""
    more = "" if anchor == "start" else f' text-anchor="{anchor}"'
    more += "" if size == 12 else f' font-size="{size}"'
    return f'<text x="{x:g}" y="{y:g}"{more}>{escape(printable(content))}</text>'


def color(series: Sequence[str], name: str) -> str:
    """Return the color of one of the series."""
    return COLORS[series.index(name) % len(COLORS)]
