"""Builds the self-contained files of ``podwire trace --svg`` and ``--html``, which have no scripts.

The SVG file is a sheet with a title, the map, and a list of the stages below it.  The HTML file can
step through the stages: it contains one overlay for each, and a CSS rule shows the one whose radio
button is checked.
"""

from __future__ import annotations

import textwrap
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.map.core.element import element
from podwire.map.core.probe.legs import path_of
from podwire.map.core.probe.overlay import badge, overlay_of
from podwire.map.core.probe.report import report_of
from podwire.map.core.scene import draw, layout
from podwire.map.core.scene.markup import markup, svg_file
from podwire.map.core.snapshot import LAYERS, View

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.trace_result import Traced
    from podwire.map.core.element import Element
    from podwire.map.core.probe.legs import Leg, ProbePath
    from podwire.map.core.probe.report import Entry, Packet, Report, Table
    from podwire.map.core.scene import Layout
    from podwire.map.core.snapshot import Snapshot

# The sheet of the SVG file.
_MARGIN: Final = 24
_TITLE_HEIGHT: Final = 44
_TITLE_BASELINE: Final = 32
_LINE_HEIGHT: Final = 19
_ROW_GAP: Final = 7
_CHARACTER_WIDTH: Final = 7.8
# Where the columns of a stage begin, and where the text after a label such as "Cause" does.
_BADGE_X: Final = _MARGIN + 11
_KIND_X: Final = 56
_PLACE_X: Final = 184
_SUMMARY_X: Final = 378
_LABELLED_TEXT_X: Final = _MARGIN + 88
# The characters that fit the title and the column of places.
_MAX_HEADING_LENGTH: Final = 70
_MAX_PLACE_LENGTH: Final = 25
_MAX_FINDINGS: Final = 9
_CONTENT_SECURITY_POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'"


def _view(traced: Traced, path: ProbePath) -> View:
    """Return the view of a file: the client's namespace, without the layer of live traffic."""
    return View(
        layers=frozenset(LAYERS) - {"traffic"},
        namespace=traced.attempt.client.namespace,
        pinned=path.pinned,
    )


def _result(report: Report) -> str:
    return "✓ Delivered" if report["delivered"] else "✗ Failed"


def _kind(stage: Entry) -> str:
    return f"✗ {stage['kind']}" if stage["dropped"] else stage["kind"]


def _findings(snapshot: Snapshot) -> list[tuple[str, str]]:
    """Return the meaning of the round numbers on the map, as labels and texts."""
    rows = []
    for number, finding in enumerate(snapshot.findings[:_MAX_FINDINGS], start=1):
        rows.append((f"Finding {number}", finding.cause))
    if omitted := snapshot.findings[_MAX_FINDINGS:]:
        rows.append(("Findings", f"{len(omitted)} more; podwire diagnose lists them all."))
    return rows


def as_svg(traced: Traced, snapshot: Snapshot, css: str) -> str:
    """Return the map with the probe's path, above its stages, result, cause and remedy."""
    report, path = report_of(traced), path_of(traced)
    view = _view(traced, path)
    places = layout(snapshot, view)
    width = places.width
    scene = draw(snapshot, view, overlay_of(path))
    position = element("svg", y=_TITLE_HEIGHT, width=width, height=places.height).attributes

    text_list = _TextList(width, top=_TITLE_HEIGHT + places.height + 2 * _LINE_HEIGHT)
    for index, stage in enumerate(report["stages"]):
        text_list.add_stage(index, stage, path.legs[index])
    text_list.add_rule()
    for label, text in (*report["ending"], *_findings(snapshot)):
        text_list.add_labelled(label, text)

    heading = _shortened(report["heading"], _MAX_HEADING_LENGTH)
    result_style = "verdict good" if report["delivered"] else "verdict bad"
    sheet = element(
        "svg",
        element("title", f"podwire trace: {report['heading']}"),
        element("text", heading, x=_MARGIN, y=_TITLE_BASELINE, class_="heading"),
        element("text", _result(report), x=width - _MARGIN, y=_TITLE_BASELINE, class_=result_style),
        scene._replace(attributes=scene.attributes | position),
        element("g", *text_list.rows, class_="rows probe-way"),
        class_="trace-sheet",
        viewBox=f"0 0 {width:g} {text_list.y:g}",
        width=width,
        height=text_list.y,
    )
    return svg_file(sheet, css)


class _TextList:
    """The rows of text below the map in the SVG file, which are added from the top."""

    def __init__(self, width: float, top: float) -> None:
        self._width = width
        self.rows: list[Element] = []
        # The baseline of the next row.
        self.y = top

    def add_stage(self, index: int, stage: Entry, leg: Leg) -> None:
        """Add a row with the number, the kind, the place and the summary of a stage."""
        number = badge(leg, index, (_BADGE_X, self.y - 5))
        kind_style = "label bad" if stage["dropped"] else "label"
        kind = element("text", _kind(stage), x=_KIND_X, y=self.y, class_=kind_style)
        short_place = _shortened(stage["place"], _MAX_PLACE_LENGTH)
        place = element("text", short_place, x=_PLACE_X, y=self.y, class_="place")
        summary = self._add_wrapped(stage["summary"], _SUMMARY_X)
        self.rows.append(element("g", number, kind, place, *summary, class_="stage"))

    def add_rule(self) -> None:
        """Add a horizontal line."""
        left, right, y = _MARGIN, self._width - _MARGIN, self.y - 8
        self.rows.append(element("line", x1=left, x2=right, y1=y, y2=y, class_="rule"))
        self.y += _LINE_HEIGHT

    def add_labelled(self, label: str, text: str) -> None:
        """Add a text after a label such as "Remedy"."""
        style = "label bad" if label == "Cause" else "label"
        caption = element("text", label, x=_MARGIN, y=self.y, class_=style)
        self.rows.append(element("g", caption, *self._add_wrapped(text, _LABELLED_TEXT_X)))

    def _add_wrapped(self, text: str, x: float) -> list[Element]:
        """Return the lines of the text that ends a row, and move on to the next row."""
        columns = int((self._width - _MARGIN - x) / _CHARACTER_WIDTH)
        lines = []
        for paragraph in text.split("\n"):
            for line in textwrap.wrap(paragraph, columns, break_on_hyphens=False):
                lines.append(element("text", line, x=x, y=self.y))
                self.y += _LINE_HEIGHT
        self.y += _ROW_GAP
        return lines


def _shortened(text: str, max_length: int) -> str:
    if len(text) <= max_length:
        return text
    return text[: max_length - 1] + "…"


def as_html(traced: Traced, snapshot: Snapshot, css: str) -> str:
    """Return a page with the map and the stages; radio buttons choose the current stage."""
    report, path = report_of(traced), path_of(traced)
    # None stands for the whole path, without a current stage.
    steps = (None, *range(len(path.legs)))

    def all_overlays(places: Layout) -> Element:
        overlays = []
        for step in steps:
            overlay = overlay_of(path, step)(places)
            overlays.append(element("g", overlay, data_for=_radio_id(step)))
        return element("g", *overlays)

    body = element(
        "body",
        element("h1", report["heading"]),
        element("main", draw(snapshot, _view(traced, path), all_overlays)),
        _side_panel(report, _findings(snapshot)),
        class_="trace-page",
    )
    lines = (
        "<!doctype html>",
        '<html lang="en">',
        "<head>",
        '<meta charset="utf-8">',
        f'<meta http-equiv="Content-Security-Policy" content="{_CONTENT_SECURITY_POLICY}">',
        '<meta name="viewport" content="width=device-width, initial-scale=1">',
        markup(element("title", f"podwire trace: {report['heading']}")),
        f"<style>\n{css}\n{_overlay_rule(steps)}\n</style>",
        "</head>",
        markup(body).replace("</input>", ""),  # HTML has no such end tag
        "</html>",
    )
    return "\n".join(lines) + "\n"


def _radio_id(step: int | None) -> str:
    return "whole-path" if step is None else f"stage-{step + 1}"


def _radio(step: int | None) -> Element:
    """Return the radio button of a stage; that of the whole path starts checked and focused."""
    button = element("input", type="radio", name="stage", id=_radio_id(step))
    if step is None:
        button.attributes.update(checked="", autofocus="")
    return button


def _overlay_rule(steps: Sequence[int | None]) -> str:
    """Return the CSS rule that shows the overlay of the checked radio button."""
    selectors = []
    for radio_id in map(_radio_id, steps):
        selectors.append(f'body:has(#{radio_id}:checked) [data-for="{radio_id}"]')
    return ",\n".join(selectors) + " { display: inline; }"


def _side_panel(report: Report, findings: Sequence[tuple[str, str]]) -> Element:
    result = element(
        "div",
        element("p", element("strong", _result(report))),
        _facts(report["ending"]),
        class_="probe-result",
        data_delivered=str(report["delivered"]).lower(),
    )
    stages = [_stage(stage, index) for index, stage in enumerate(report["stages"])]
    return element(
        "aside",
        result,
        element("label", _radio(None), " Whole path (arrow keys step through it)"),
        element("ol", *stages, class_="probe-stages"),
        _facts(findings) if findings else None,
    )


def _facts(pairs: Sequence[tuple[str, str]]) -> Element:
    """Return a definition list of labels and texts."""
    parts: list[Element] = []
    for label, text in pairs:
        parts += element("dt", label), element("dd", text, data_label=label)
    return element("dl", *parts, class_="probe-facts")


def _stage(stage: Entry, index: int) -> Element:
    """Return a stage with the structure that ``app/view/stages.js`` gives it on the page."""
    heading = element(
        "label",
        _radio(index),
        element("span", str(index + 1), class_="stage-number"),
        element("span", _kind(stage), class_="stage-kind"),
        element("span", stage["place"], class_="stage-place"),
        element("span", stage["summary"], class_="stage-summary"),
        class_="stage-heading",
    )
    content = []
    if stage["facts"]:
        content.append(_facts(stage["facts"]))
    content += map(_packet, stage["packets"])
    if stage["steps"]:
        summary = element("summary", counted(len(stage["steps"]), "raw step"))
        items = [element("li", step) for step in stage["steps"]]
        content.append(element("details", summary, element("ol", *items)))
    body = element("div", *content, class_="stage-body")
    # The attribute has no value; it is present or absent.
    dropped = "" if stage["dropped"] else None
    return element("li", heading, body, data_kind=stage["kind"], data_dropped=dropped)


def _packet(packet: Packet) -> Element:
    """Return a packet's header, inside that of its tunnel if it has one."""
    headers = _header(packet["inner"])
    if outer := packet["outer"]:
        headers = element("div", _header(outer), headers, class_="probe-outer")
    return element("div", element("span", packet["title"]), headers, class_="probe-packet")


def _header(table: Table) -> Element:
    rows = []
    for field in table["fields"]:
        if field["changed"]:
            cell = element("td", element("mark", field["value"]), " ", element("small", "changed"))
        else:
            cell = element("td", field["value"])
        rows.append(element("tr", element("th", field["label"], scope="row"), cell))
    caption = element("caption", table["title"])
    return element("table", caption, element("tbody", *rows), class_="probe-header")
