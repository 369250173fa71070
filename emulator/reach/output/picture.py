"""Draws the workloads on a circle, with an arrow for each connection, as SVG or in a web page."""

from __future__ import annotations

import math
from collections import defaultdict
from importlib import resources
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.printable import printable
from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene.markup import markup, svg_file
from podwire.emulator.reach.core.ranges import ports_text
from podwire.emulator.reach.core.report import OUTSIDE
from podwire.emulator.reach.output.sections import sections, summary

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.reach.core.report import Connection
    from podwire.emulator.reach.output.sections import Section
    from podwire.emulator.reach.result import Reachability

# With more arrows than this, none can be followed; the changes are drawn first.
MAX_ARROWS: Final = 2000
# Up to this many arrows are labeled with their ports; all have a tooltip.
MAX_LABELED: Final = 40
# Up to this many names are horizontal; more are written along the radius.
MAX_HORIZONTAL: Final = 28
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
    """Group the connections by kind and ends; a Service is drawn only if something is amiss."""
    kinds = {"open": "open", "unknown": "unknown"}
    rows = [("closed", each) for each in report.closed] + [("opened", e) for e in report.opened]
    rows += ((kinds.get(each.verdict, "limited"), each) for each in report.connections)
    found: Arrows = defaultdict(list)
    for kind, each in rows:
        source, target = (name.partition(" ")[0] for name in (each.source, each.target))
        if source != target and ("/service/" not in target or kind in ("closed", "limited")):
            found[kind, source, target].append(each)
    return found


def _scene(report: Reachability) -> Element:
    arrows = _arrows(report)
    drawn = sorted(arrows, key=lambda each: _KINDS.index(each[0]))[:MAX_ARROWS]
    flagged = {each.subject: each.summary for each in report.findings}
    workloads = (each for each in report.names if "/service/" not in each)
    names = sorted(
        {
            *workloads,
            *(e for e in flagged if "/" in e),
            *(end for _, *ends in drawn for end in ends),
        }
    )
    spacing = 24 if len(names) > MAX_HORIZONTAL else 90
    radius = max(170.0, len(names) * spacing / math.tau)
    angles = {
        name: math.tau * (at + 0.5) / len(names) - math.pi / 2 for at, name in enumerate(names)
    }
    points = {name: (radius * math.cos(e), radius * math.sin(e)) for name, e in angles.items()}
    margin = 30 + _CHARACTER_WIDTH * max(map(len, names), default=0)
    x, y = radius + margin, radius + (margin if len(names) > MAX_HORIZONTAL else 30)
    by_source = defaultdict(list)
    for key in reversed(drawn):
        is_labeled = len(drawn) <= MAX_LABELED
        by_source[key[1]].append(
            _arrow(key[0], points[key[1]], points[key[2]], arrows[key], is_labeled)
        )
    groups = (
        element(
            "g", *by_source[e], _workload(e, angles, points[e], flagged.get(e)), class_="source"
        )
        for e in names
    )
    omitted = len(arrows) - len(drawn)
    legend = _legend({kind for kind, _, _ in drawn}, bool(flagged), omitted, (12 - x, y + 10))
    box = f"{-x:.0f} {-y:.0f} {2 * x:.0f} {2 * y + 30:.0f}"
    markers = element("defs", *map(_marker, _KINDS))
    return element("svg", markers, *groups, legend, viewBox=box, width=round(2 * x), role="img")


def _marker(kind: str) -> Element:
    tip = element("path", d="M0 0L9 4L0 8z", class_=f"tip {kind}")
    size = {"markerWidth": 9, "markerHeight": 8, "markerUnits": "userSpaceOnUse"}
    return element("marker", tip, id=kind, refX=17, refY=4, orient="auto", **size)  # type: ignore[arg-type]


def _arrow(
    kind: str, start: Point, end: Point, own: Sequence[Connection], is_labeled: bool
) -> Element:
    # Each direction and kind bends differently, so that no two arrows coincide.
    bend = 0.08 + 0.05 * _KINDS[::-1].index(kind)
    (x1, y1), (x2, y2) = start, end
    cx, cy = (x1 + x2) / 4 + (y2 - y1) * bend, (y1 + y2) / 4 - (x2 - x1) * bend
    curve = f"M{x1:.1f} {y1:.1f}Q{cx:.1f} {cy:.1f} {x2:.1f} {y2:.1f}"
    tooltip = "\n".join(printable(f"{each} ({kind}) {each.cause}").strip() for each in own)
    path = element("path", element("title", tooltip), d=curve, marker_end=f"url(#{kind})")
    # The point of the curve at two thirds of its way.
    lx, ly = (x1 + 4 * cx + 4 * x2) / 9, (y1 + 4 * cy + 4 * y2) / 9
    ports = ports_text(own[0].numbers)
    ports = ports if len(own) == 1 and len(ports) < 24 else f"{ports[:20]}…"
    label = element("text", ports, x=lx, y=ly) if is_labeled else None
    return element("g", path, label, class_=f"arrow {kind}")


def _workload(name: str, angles: dict[str, float], at: Point, finding: str | None) -> Element:
    angle, is_left = math.degrees(angles[name]), at[0] < -1
    turn = angle - 180 * is_left if len(angles) > MAX_HORIZONTAL else 0
    label = element(
        "text",
        printable(name),
        x=-12 if is_left else 12,
        y=4,
        text_anchor="end" if is_left else None,
    )
    kind = "outside" if name == OUTSIDE else "service" if "/service/" in name else ""
    return element(
        "g",
        element("title", printable(finding or name)),
        element("circle", r=7),
        label,
        class_=" ".join(filter(None, ("workload", kind, finding and "flagged"))),
        transform=f"translate({at[0]:.1f} {at[1]:.1f}) rotate({turn:.1f})",
    )


def _legend(kinds: set[str], has_findings: bool, omitted: int, at: Point) -> Element:
    names = {"limited": "partly open"}
    words = [(kind, f"→ {names.get(kind, kind)}") for kind in _KINDS[::-1] if kind in kinds]
    words += [("closed", "● has a finding")] * has_findings
    words += [("open", f"{omitted:,} more arrows are not drawn")] * bool(omitted)
    spans = (element("tspan", text, dx=16, class_=kind) for kind, text in words)
    return element("text", *spans, x=at[0], y=at[1], class_="legend")
