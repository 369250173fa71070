"""Draws the workloads on a circle, with an arrow for each connection, as SVG or in a web page.

A report with many workloads becomes a matrix instead; see ``grid``.

The origin is the center of the circle, and lengths are in pixels.  Each workload is grouped with
the arrows that leave it, so that ``picture.css`` can highlight these without a script.
"""

from __future__ import annotations

import itertools
import math
from collections import defaultdict
from dataclasses import replace
from importlib import resources
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.core.ranges import Ranges, ports_text, union
from podwire.apps.reach.core.report import OUTSIDE, without_addresses
from podwire.apps.reach.output import grid
from podwire.apps.reach.output.names import abbreviations, is_service
from podwire.apps.reach.output.sections import sections, summary
from podwire.emulator.base.text.printable import printable
from podwire.map.core.element import Element, element
from podwire.map.core.scene.markup import markup, svg_file

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.apps.reach.core.report import Connection
    from podwire.apps.reach.output.sections import Section
    from podwire.apps.reach.result import Reachability

# With more dots or arrows than this, the arrows cannot be followed.
MAX_DOTS: Final = 14
MAX_ARROWS: Final = 100
# The characters below a name; each arrow has its own ports in a tooltip.
MAX_PORTS_TEXT: Final = 28
# The kinds of arrows, the most important one first; each is a class in picture.css.
_KINDS: Final = ("closed", "opened", "unknown", "limited", "open")
_CHARACTER_WIDTH: Final = 7.4
_MIN_RADIUS: Final = 220.0
# The length of the arc between two workloads.
_SPACING: Final = 130
# The space beyond the longest name, and above and below the circle.
_PADDING: Final = 30
_VERTICAL_MARGIN: Final = 40
_LEGEND_HEIGHT: Final = 30
# From the center of a dot to its name.
_LABEL_OFFSET: Final = 12
# How far an arrow bends sideways, relative to its length: at least, and for each further kind.
_MIN_BEND: Final = 0.08
_BEND_PER_KIND: Final = 0.05


class _Point(NamedTuple):
    x: float
    y: float


class _Arrow(NamedTuple):
    """What the connections that are drawn as one arrow have in common."""

    kind: str
    source: str
    target: str


class _Circle:
    """The positions of the names, which run clockwise from the top."""

    def __init__(self, names: Sequence[str]) -> None:
        step = math.tau / max(len(names), 1)
        self._radius = max(_MIN_RADIUS, _SPACING / step)
        self._angles = {}
        for index, name in enumerate(names):
            self._angles[name] = step * (index + 0.5) - math.pi / 2

    def point(self, name: str) -> _Point:
        angle = self._angles[name]
        return _Point(self._radius * math.cos(angle), self._radius * math.sin(angle))

    def is_left(self, name: str) -> bool:
        """Return whether a name is on the left half, where its text ends at its dot."""
        return self.point(name).x < -1

    def corner(self) -> _Point:
        """Return the lower right corner of the picture without its legend."""
        margin = _PADDING + _CHARACTER_WIDTH * max([MAX_PORTS_TEXT, *map(len, self._angles)])
        return _Point(self._radius + margin, self._radius + _VERTICAL_MARGIN)


def svg(report: Reachability) -> str:
    """Return the picture as an SVG file."""
    return svg_file(_scene(report), _css())


def html(report: Reachability) -> str:
    """Return a web page with the picture, and the report's sections as tables."""
    policy = "default-src 'none'; style-src 'unsafe-inline'"
    head = (
        f'<meta charset="utf-8"><meta http-equiv="Content-Security-Policy" content="{policy}">'
        f"<title>podwire reach</title><style>{_css()}</style>"
    )
    urgent: list[Element] = []
    others: list[Element] = []
    for section in sections(report):
        parts = urgent if section.is_urgent else others
        parts += [element("h2", section.title), _table(section)]
    body = element("body", element("h1", summary(report)), *urgent, _scene(report), *others)
    return f'<!doctype html>\n<html lang="en"><head>{head}</head>{markup(body)}</html>\n'


def _css() -> str:
    return resources.files(__package__).joinpath("picture.css").read_text(encoding="utf-8")


def _table(section: Section) -> Element:
    """Return a table without the columns that are empty in all lines."""
    is_column_used = [any(column) for column in zip(*section.lines, strict=True)]
    rows = []
    for line in section.lines:
        *texts, causes = line
        cells = [element("td", printable(text)) for text in texts]
        cells.append(element("td", *(element("div", printable(cause)) for cause in causes)))
        rows.append(element("tr", *itertools.compress(cells, is_column_used)))
    return element("table", *rows)


def _with_kinds(report: Reachability) -> Iterator[tuple[str, Connection]]:
    """Yield each connection once, with the kind of its arrow."""
    for connection in report.closed:
        yield "closed", connection
    for connection in report.opened:
        yield "opened", connection
    opened = set(report.opened)
    for connection in report.connections:
        if connection in opened:
            continue
        if connection.verdict in ("open", "unknown"):
            yield connection.verdict, connection
        else:
            yield "limited", connection


def _drawn(report: Reachability, services: Collection[str]) -> dict[str, list[Connection]]:
    """Return the connections of each kind; of other Services, only changed and limited ones."""
    by_kind = defaultdict(list)
    for kind, row in _with_kinds(report):
        if kind not in ("open", "unknown") or row.target in services or not is_service(row.target):
            by_kind[kind].append(row)
    return by_kind


def _scene(report: Reachability) -> Element:
    """Return the whole picture: a graph if that is readable, or else a matrix."""
    by_kind = _drawn(report, services=())
    # The subject of a finding can also be a policy, which is not drawn.
    findings = {}
    for finding in report.findings:
        if "/" in finding.subject:
            findings[finding.subject] = finding.summary
    names = {name for name in report.names if "/service/" not in name}
    names.update(findings)
    if len(names) > MAX_DOTS:
        return _matrix(report, by_kind, names, findings)

    short = abbreviations(report.stand_ins)
    arrows: dict[_Arrow, list[Connection]] = defaultdict(list)
    for kind, connections in by_kind.items():
        for row in connections:
            source, target = without_addresses(row.source), without_addresses(row.target)
            if source != target:
                arrow = _Arrow(kind, short.get(source, source), short.get(target, target))
                arrows[arrow].append(row)
    dots = names | {arrow.source for arrow in arrows} | {arrow.target for arrow in arrows}
    if len(dots) > MAX_DOTS or len(arrows) > MAX_ARROWS:
        return _matrix(report, by_kind, names, findings)
    return _graph(arrows, dots, findings)


def _matrix(
    report: Reachability,
    by_kind: Mapping[str, Sequence[Connection]],
    names: Collection[str],
    findings: Mapping[str, str],
) -> Element:
    """Draw a matrix; an empty cell means "blocked", so a Service needs all of its connections."""
    targets = set(names)
    for connections in by_kind.values():
        targets.update(row.target for row in connections)
    complete = {}
    for kind, connections in _drawn(report, services=targets).items():
        complete[kind] = list(map(_with_one_outside, connections))
    return grid.scene(report, complete, names, findings)


def _with_one_outside(row: Connection) -> Connection:
    """Drop the addresses from the name of the outside, because those of two rows can overlap."""
    if not row.addresses:
        return row
    return replace(row, source=without_addresses(row.source), target=without_addresses(row.target))


def _graph(
    arrows: Mapping[_Arrow, Sequence[Connection]],
    names: Collection[str],
    findings: Mapping[str, str],
) -> Element:
    """Draw a dot for each name, and the arrows between them."""
    drawn = sorted(arrows, key=lambda arrow: _KINDS.index(arrow.kind))
    circle = _Circle(sorted(names))
    curves_from: dict[str, list[Element]] = defaultdict(list)
    open_ports: dict[str, list[Ranges]] = defaultdict(list)
    # Later elements are on top, so the most important arrows come last.
    for arrow in reversed(drawn):
        curves_from[arrow.source].append(_curve(arrow, circle, arrows[arrow]))
        if arrow.kind not in ("closed", "unknown"):
            open_ports[arrow.target] += [connection.numbers for connection in arrows[arrow]]
    groups = []
    for name in sorted(names):
        dot = _workload(name, circle, union(open_ports[name]), findings.get(name))
        groups.append(element("g", *curves_from[name], dot, class_="source"))

    right, bottom = circle.corner()
    legend = _legend(
        {arrow.kind for arrow in drawn},
        _Point(12 - right, bottom + 10),
        has_findings=bool(findings),
    )
    width, height = 2 * right, 2 * bottom + _LEGEND_HEIGHT
    box = f"{-right:.0f} {-bottom:.0f} {width:.0f} {height:.0f}"
    markers = element("defs", *map(_marker, _KINDS))
    return element("svg", markers, *groups, legend, viewBox=box, width=round(width), role="img")


def _marker(kind: str) -> Element:
    """Return the tip of one kind of arrow; ``refX`` makes it end at the edge of a dot."""
    tip = element("path", d="M0 0L9 4L0 8z", class_=f"tip {kind}")
    size = {"markerWidth": "9", "markerHeight": "8", "markerUnits": "userSpaceOnUse"}
    return element("marker", tip, id=kind, refX=17, refY=4, orient="auto", **size)


def _curve(arrow: _Arrow, circle: _Circle, connections: Sequence[Connection]) -> Element:
    """Draw an arrow, with its connections in a tooltip."""
    kind = arrow.kind
    start, end = circle.point(arrow.source), circle.point(arrow.target)
    # The control point is halfway from the middle of the chord to the center of the circle.  It
    # moves sideways by the direction and the kind, so that no two arrows coincide.
    bend = _MIN_BEND + _BEND_PER_KIND * _KINDS[::-1].index(kind)
    control = _Point(
        (start.x + end.x) / 4 + (end.y - start.y) * bend,
        (start.y + end.y) / 4 - (end.x - start.x) * bend,
    )
    curve = f"M{_coordinates(start)}Q{_coordinates(control)} {_coordinates(end)}"
    tooltip = []
    for connection in connections:
        tooltip.append(printable(f"{connection} ({kind}) {connection.cause}").strip())
    title = element("title", "\n".join(tooltip))
    return element("path", title, d=curve, marker_end=f"url(#{kind})", class_=f"arrow {kind}")


def _coordinates(point: _Point) -> str:
    return f"{point.x:.1f} {point.y:.1f}"


def _workload(name: str, circle: _Circle, ports: Ranges, finding: str | None) -> Element:
    """Draw a dot with its name, and below that the ports on which it can be reached."""
    if circle.is_left(name):
        x, anchor = -_LABEL_OFFSET, "end"
    else:
        x, anchor = _LABEL_OFFSET, "start"
    text = ports_text(ports)
    if len(text) > MAX_PORTS_TEXT:
        text = f"{text[: MAX_PORTS_TEXT - 1]}…"
    classes = ["workload"]
    if name == OUTSIDE:
        classes.append("outside")
    elif "/service/" in name:
        classes.append("service")
    if finding:
        classes.append("flagged")
    position = _coordinates(circle.point(name))
    return element(
        "g",
        element("title", printable(finding or name)),
        element("circle", r=7),
        element("text", printable(name), x=x, y=4, text_anchor=anchor),
        element("text", text, x=x, y=17, text_anchor=anchor, class_="ports"),
        class_=" ".join(classes),
        transform=f"translate({position})",
    )


def _legend(kinds: Collection[str], start: _Point, *, has_findings: bool) -> Element:
    """Draw one line that explains the colors of the arrows that occur."""
    entries = []
    for kind in reversed(_KINDS):
        if kind in kinds:
            entries.append((kind, "→ partly open" if kind == "limited" else f"→ {kind}"))
    if has_findings:
        entries.append(("closed", "● has a finding"))
    spans = [element("tspan", text, dx=16, class_=color) for color, text in entries]
    return element("text", *spans, x=start.x, y=start.y, class_="legend")
