"""Draws the workloads on a circle, with an arrow for each connection, as SVG or in a web page."""

from __future__ import annotations

import math
from collections import defaultdict
from importlib import resources
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.printable import printable
from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene.markup import markup, svg_file
from podwire.emulator.reach.core.ranges import Ranges, ports_text, union
from podwire.emulator.reach.core.report import OUTSIDE
from podwire.emulator.reach.output.sections import sections, summary

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.reach.core.report import Connection
    from podwire.emulator.reach.output.sections import Section
    from podwire.emulator.reach.result import Reachability

# With more arrows than this, none can be followed; the changes are drawn first.
MAX_ARROWS: Final = 2000
# The characters below a name; each arrow has its own ports in a tooltip.
MAX_PORTS_TEXT: Final = 28
# Up to this many names are horizontal; more are written along the radius.
MAX_HORIZONTAL: Final = 16
_KINDS: Final = ("closed", "opened", "unknown", "limited", "open")
_CHARACTER_WIDTH: Final = 7.4

Point = tuple[float, float]
Arrows = dict[tuple[str, str, str], list["Connection"]]


def svg(report: Reachability) -> str:
    """Return an SVG file."""
    return svg_file(_scene(report), _css())


def html(report: Reachability) -> str:
    """Return a web page."""
    policy = "default-src 'none'; style-src 'unsafe-inline'"
    head = (
        f'<meta charset="utf-8"><meta http-equiv="Content-Security-Policy" content="{policy}">'
        f"<title>podwire reach</title><style>{_css()}</style>"
    )
    parts = (part for each in sections(report) for part in _section(each))
    body = element("body", element("h1", summary(report)), _scene(report), *parts)
    return f'<!doctype html>\n<html lang="en"><head>{head}</head>{markup(body)}</html>\n'


def _css() -> str:
    return resources.files(__package__).joinpath("picture.css").read_text(encoding="utf-8")


def _section(section: Section) -> Iterator[Element]:
    columns = [any(cells) for cells in zip(*section.lines, strict=True)]
    rows = (
        element(
            "tr",
            *(
                element("td", printable(e))
                for e, is_used in zip(line, columns, strict=True)
                if is_used
            ),
        )
        for line in section.lines
    )
    yield from (element("h2", section.title), element("table", *rows))


def _arrows(report: Reachability) -> Arrows:
    """Group the connections by kind and ends; an open Service is not drawn."""
    kinds = {"open": "open", "unknown": "unknown"}
    rows = [("closed", each) for each in report.closed] + [("opened", e) for e in report.opened]
    opened = {*report.opened}
    rows += ((kinds.get(e.verdict, "limited"), e) for e in report.connections if e not in opened)
    found: Arrows = defaultdict(list)
    for kind, each in rows:
        source, target = (name.partition(" ")[0] for name in (each.source, each.target))
        if source != target and ("/service/" not in target or kind not in ("open", "unknown")):
            found[kind, source, target].append(each)
    return found


def _scene(report: Reachability) -> Element:
    arrows = _arrows(report)
    drawn = sorted(arrows, key=lambda each: _KINDS.index(each[0]))[:MAX_ARROWS]
    flagged = {each.subject: each.summary for each in report.findings if "/" in each.subject}
    workloads = (each for each in report.names if "/service/" not in each)
    names = sorted({*workloads, *flagged, *(end for _, *ends in drawn for end in ends)})
    is_radial, step = len(names) > MAX_HORIZONTAL, math.tau / max(len(names), 1)
    radius = max(220.0, (34 if is_radial else 130) / step)
    angles = {name: step * (at + 0.5) - math.pi / 2 for at, name in enumerate(names)}
    points = {name: (radius * math.cos(e), radius * math.sin(e)) for name, e in angles.items()}
    leaving, arriving = defaultdict(list), defaultdict[str, list[Ranges]](list)
    for kind, source, target in reversed(drawn):
        own = arrows[kind, source, target]
        leaving[source].append(_arrow(kind, points[source], points[target], own))
        arriving[target] += (each.numbers for each in own if kind not in ("closed", "unknown"))
    groups = []
    for name in names:
        turn = math.degrees(angles[name]) if is_radial else None
        dot = _workload(name, points[name], turn, union(arriving[name]), flagged.get(name))
        groups.append(element("g", *leaving[name], dot, class_="source"))
    margin = 30 + _CHARACTER_WIDTH * max([MAX_PORTS_TEXT, *map(len, names)])
    x, y = radius + margin, radius + (margin if is_radial else 40)
    omitted = len(arrows) - len(drawn)
    legend = _legend({kind for kind, _, _ in drawn}, bool(flagged), omitted, (12 - x, y + 10))
    box = f"{-x:.0f} {-y:.0f} {2 * x:.0f} {2 * y + 30:.0f}"
    markers = element("defs", *map(_marker, _KINDS))
    return element("svg", markers, *groups, legend, viewBox=box, width=round(2 * x), role="img")


def _marker(kind: str) -> Element:
    tip = element("path", d="M0 0L9 4L0 8z", class_=f"tip {kind}")
    size = {"markerWidth": "9", "markerHeight": "8", "markerUnits": "userSpaceOnUse"}
    return element("marker", tip, id=kind, refX=17, refY=4, orient="auto", **size)


def _arrow(kind: str, start: Point, end: Point, own: Sequence[Connection]) -> Element:
    # Each direction and kind bends differently, so that no two arrows coincide.
    bend = 0.08 + 0.05 * _KINDS[::-1].index(kind)
    (x1, y1), (x2, y2) = start, end
    cx, cy = (x1 + x2) / 4 + (y2 - y1) * bend, (y1 + y2) / 4 - (x2 - x1) * bend
    curve = f"M{x1:.1f} {y1:.1f}Q{cx:.1f} {cy:.1f} {x2:.1f} {y2:.1f}"
    tooltip = "\n".join(printable(f"{each} ({kind}) {each.cause}").strip() for each in own)
    title = element("title", tooltip)
    return element("path", title, d=curve, marker_end=f"url(#{kind})", class_=f"arrow {kind}")


def _workload(
    name: str, at: Point, turn: float | None, ports: Ranges, finding: str | None
) -> Element:
    """Draw a dot with its name, and below that the ports on which it can be reached."""
    is_left = at[0] < -1
    x, anchor = (-12, "end") if is_left else (12, "start")
    text = ports_text(ports)
    text = text if len(text) <= MAX_PORTS_TEXT else f"{text[: MAX_PORTS_TEXT - 1]}…"
    kind = "outside" if name == OUTSIDE else "service" if "/service/" in name else ""
    angle = 0 if turn is None else turn - 180 * is_left
    return element(
        "g",
        element("title", printable(finding or name)),
        element("circle", r=7),
        element("text", printable(name), x=x, y=4, text_anchor=anchor),
        element("text", text, x=x, y=17, text_anchor=anchor, class_="ports"),
        class_=" ".join(filter(None, ("workload", kind, finding and "flagged"))),
        transform=f"translate({at[0]:.1f} {at[1]:.1f}) rotate({angle:.1f})",
    )


def _legend(kinds: set[str], has_findings: bool, omitted: int, at: Point) -> Element:
    names = {"limited": "partly open"}
    words = [(kind, f"→ {names.get(kind, kind)}") for kind in _KINDS[::-1] if kind in kinds]
    words += [("closed", "● has a finding")] * has_findings
    words += [("open", f"{omitted:,} more arrows are not drawn")] * bool(omitted)
    spans = (element("tspan", text, dx=16, class_=kind) for kind, text in words)
    return element("text", *spans, x=at[0], y=at[1], class_="legend")
