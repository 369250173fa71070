"""The small elements from which the picture is made."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene.geometry import Box, fit

if TYPE_CHECKING:
    from podwire.emulator.map.core.scene.geometry import Point

_FONT_SIZES: Final = {"large": 16, "medium": 14}
# Each tone has its own shape: a disc, a triangle, a cross and a ring.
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
    """Return a path."""
    return element("path", d=data, class_=style)


def text(content: str, x: float, y: float, style: str = "", width: float = 900) -> Element:
    """Return a line of text, centered vertically on ``y`` and shortened to ``width``."""
    words = style.split()
    size = next((size for word, size in _FONT_SIZES.items() if word in words), 12)
    short = fit(content, width, size, bold="strong" in words)
    return element("text", short, x=x, y=y + size * 0.35, class_=style or None)


def glyph(tone: str, x: float, y: float) -> Element:
    """Return the shape of a tone around a point."""
    return path(f"M{x:.1f} {y:.1f}{_GLYPHS[tone]}", f"glyph {tone}")


def pill(content: str, box: Box, style: str) -> Element:
    """Return a label that covers the line on which it lies."""
    label = text(content, box.cx, box.cy, "middle", box.w - 15)
    return element("g", rect(box, "", 10), label, class_=f"pill {style}")


def arrowhead(before: Point, tip: Point) -> Element:
    """Return the head of an arrow whose last part runs from ``before`` to ``tip``."""
    length = math.dist(before, tip) or 1
    dx, dy = (tip[0] - before[0]) / length, (tip[1] - before[1]) / length
    x, y = tip[0] + dx * 2, tip[1] + dy * 2
    back = f"l{-10 * dx - 6 * dy:.1f} {-10 * dy + 6 * dx:.1f}l{12 * dy:.1f} {-12 * dx:.1f}"
    return path(f"M{x:.1f} {y:.1f}{back}z", "head")


def break_mark(center: Point, tone: str = "bad") -> Element:
    """Return the mark of a connection that is broken or impaired."""
    x, y = center
    disc = element("circle", cx=x, cy=y, r=8.5, class_=f"break {tone}")
    return element("g", disc, glyph(tone, x, y), class_="broken")


def selectable(key: str, label: str, style: str, *children: Element | None, **data: str) -> Element:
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
        **data,
    )
