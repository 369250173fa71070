"""The small elements from which the picture is made.

A ``style`` is a string of class names from map.css.  A ``tone`` is one of ``states.TONES``.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.map.core.element import Element, element
from podwire.map.core.scene.typography import LARGE_SIZE, MEDIUM_SIZE, NORMAL_SIZE, fit

if TYPE_CHECKING:
    from podwire.map.core.scene.geometry import Box, Point

BREAK_MARK_SIZE: Final = 17
# The distance from the middle of a line of text down to its baseline, as a share of the font size.
_BASELINE_SHARE: Final = 0.35
# The width of a pill that its text leaves free.
_PILL_PADDING: Final = 15
_ARROWHEAD_LENGTH: Final = 10
_ARROWHEAD_WIDTH: Final = 12
# An arrowhead reaches this far beyond its line, whose blunt end it covers.
_ARROWHEAD_OVERHANG: Final = 2
# Each tone has its own shape, for readers who cannot tell the colors apart: a disc, a triangle, a
# cross and a ring.
_GLYPHS: Final = {
    "good": "m-4.5 0a4.5 4.5 0 1 0 9 0a4.5 4.5 0 1 0-9 0",
    "busy": "m0-5l5.5 9.5h-11z",
    "bad": "m-4-4l8 8m0-8l-8 8",
    "idle": "m-4 0a4 4 0 1 0 8 0a4 4 0 1 0-8 0",
}


def rect(box: Box, style: str, radius: float = 6) -> Element:
    """Return a rectangle with round corners."""
    return element("rect", x=box.x, y=box.y, width=box.w, height=box.h, rx=radius, class_=style)


def path(data: str, style: str) -> Element:
    """Return the element that draws SVG path data."""
    return element("path", d=data, class_=style)


def between(line: Element, *cards: str) -> Element:
    """Name the machines at a line's ends, where a click on it captures; groups are left out."""
    names = [card.removeprefix("machine/") for card in cards if card.startswith("machine/")]
    return line._replace(attributes={**line.attributes, "data-ends": " ".join(names)})


def text(content: str, x: float, y: float, style: str = "", width: float = 900) -> Element:
    """Return a line of text, centered vertically on ``y`` and shortened to ``width``.

    The text starts at ``x``, unless its style has "middle" or "end".
    """
    classes = style.split()
    size = NORMAL_SIZE
    if "large" in classes:
        size = LARGE_SIZE
    elif "medium" in classes:
        size = MEDIUM_SIZE
    short = fit(content, width, size, bold="strong" in classes)
    return element("text", short, x=x, y=y + size * _BASELINE_SHARE, class_=style or None)


def glyph(tone: str, x: float, y: float) -> Element:
    """Return the shape of a tone around a point."""
    return path(f"M{x:.1f} {y:.1f}{_GLYPHS[tone]}", f"glyph {tone}")


def pill(content: str, box: Box, style: str) -> Element:
    """Return a label with a background, which covers the line on which it lies."""
    label = text(content, box.cx, box.cy, style="middle", width=box.w - _PILL_PADDING)
    return element("g", rect(box, style="", radius=10), label, class_=f"pill {style}")


def arrowhead(before: Point, tip: Point) -> Element:
    """Return the head of an arrow whose last part runs from ``before`` to ``tip``."""
    length = math.dist(before, tip) or 1
    # (dx, dy) is the arrow's direction, and (dy, -dx) is perpendicular to it.
    dx = (tip[0] - before[0]) / length
    dy = (tip[1] - before[1]) / length
    x = tip[0] + dx * _ARROWHEAD_OVERHANG
    y = tip[1] + dy * _ARROWHEAD_OVERHANG
    back, half_width = -_ARROWHEAD_LENGTH, _ARROWHEAD_WIDTH / 2
    to_corner = f"l{back * dx - half_width * dy:.1f} {back * dy + half_width * dx:.1f}"
    across_base = f"l{_ARROWHEAD_WIDTH * dy:.1f} {-_ARROWHEAD_WIDTH * dx:.1f}"
    return path(f"M{x:.1f} {y:.1f}{to_corner}{across_base}z", "head")


def break_mark(center: Point, tone: str = "bad") -> Element:
    """Return the mark of a connection that is broken or impaired."""
    x, y = center
    disc = element("circle", cx=x, cy=y, r=BREAK_MARK_SIZE / 2, class_=f"break {tone}")
    return element("g", disc, glyph(tone, x, y), class_="broken")


def selectable(
    *children: Element | None, key: str, label: str, style: str, **attributes: str
) -> Element:
    """Return a group that can be focused and selected; ``label`` is also its tooltip."""
    return element(
        "g",
        element("title", label),
        *children,
        class_=style,
        data_key=key,
        tabindex="0",
        role="button",
        aria_label=label,
        **attributes,
    )
