"""The self-contained files of ``podwire trace --svg`` and ``--html``; they have no scripts."""

from __future__ import annotations

import textwrap
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.map.core.element import element
from podwire.emulator.map.core.probe.legs import path_of
from podwire.emulator.map.core.probe.overlay import badge, overlay_of
from podwire.emulator.map.core.probe.report import report_of
from podwire.emulator.map.core.scene import draw, layout
from podwire.emulator.map.core.scene.markup import markup, svg_file
from podwire.emulator.map.core.snapshot import LAYERS, View

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.trace_result import Traced
    from podwire.emulator.map.core.element import Element
    from podwire.emulator.map.core.probe.legs import ProbePath
    from podwire.emulator.map.core.probe.report import Entry, Packet, Report, Table
    from podwire.emulator.map.core.scene import Layout
    from podwire.emulator.map.core.snapshot import Snapshot

_MARGIN: Final = 24
_TITLE_HEIGHT: Final = 44
_LINE_HEIGHT: Final = 19
_ROW_GAP: Final = 7
_CHARACTER_WIDTH: Final = 7.8
# Where the kind, the place and the summary of a stage begin.
_KIND_X, _PLACE_X, _SUMMARY_X = 56, 184, 378
_MAX_FINDINGS: Final = 9
_POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'"


def _view(traced: Traced) -> View:
    layers = frozenset(LAYERS) - {"traffic"}
    return View(layers, traced.attempt.client.namespace, pinned=path_of(traced).pinned)


def _verdict(report: Report) -> str:
    return "✓ Delivered" if report["delivered"] else "✗ Failed"


def as_svg(traced: Traced, snapshot: Snapshot, css: str) -> str:
    """Return the map with the probe's path, above its stages, result, cause and remedy."""
    report, path, view = report_of(traced), path_of(traced), _view(traced)
    placed, scene = layout(snapshot, view), draw(snapshot, view, overlay_of(path))
    width = placed.width
    frame = element("svg", y=_TITLE_HEIGHT, width=width, height=placed.height)
    top = _TITLE_HEIGHT + placed.height + 2 * _LINE_HEIGHT
    rows, bottom = _rows(report, path, _findings(snapshot), width, top)
    tone = "good" if report["delivered"] else "bad"
    picture = element(
        "svg",
        element("title", f"podwire trace: {report['heading']}"),
        element("text", _short(report["heading"], 70), x=_MARGIN, y=32, class_="heading"),
        element("text", _verdict(report), x=width - _MARGIN, y=32, class_=f"verdict {tone}"),
        scene._replace(attributes=scene.attributes | frame.attributes),
        element("g", *rows, class_="rows probe-way"),
        class_="trace-sheet",
        viewBox=f"0 0 {width:g} {bottom:g}",
        width=width,
        height=bottom,
    )
    return svg_file(picture, css)


def _findings(snapshot: Snapshot) -> list[tuple[str, str]]:
    """Return the meaning of the round numbers on the map."""
    shown = enumerate(snapshot.findings[:_MAX_FINDINGS], 1)
    rows = [(f"Finding {number}", finding.cause) for number, finding in shown]
    if rest := len(snapshot.findings[_MAX_FINDINGS:]):
        rows.append(("Findings", f"{rest} more; podwire diagnose lists them all."))
    return rows


def _rows(
    report: Report, path: ProbePath, findings: Sequence[tuple[str, str]], width: float, y: float
) -> tuple[list[Element], float]:
    """Return the list below the picture, and the height of the whole sheet."""
    rows = []
    for index, stage in enumerate(report["stages"]):
        summary = [*_wrapped(stage["summary"], _SUMMARY_X, y, width)]
        number = badge(path.legs[index], index, (_MARGIN + 11, y - 5))
        tone = "label bad" if stage["dropped"] else "label"
        kind = element("text", _kind(stage), x=_KIND_X, y=y, class_=tone)
        place = element("text", _short(stage["place"], 25), x=_PLACE_X, y=y, class_="place")
        rows.append(element("g", number, kind, place, *summary, class_="stage"))
        y += len(summary) * _LINE_HEIGHT + _ROW_GAP
    rows.append(element("line", x1=_MARGIN, x2=width - _MARGIN, y1=y - 8, y2=y - 8, class_="rule"))
    y += _LINE_HEIGHT
    for label, text in (*report["ending"], *findings):
        lines = [*_wrapped(text, _MARGIN + 88, y, width)]
        tone = "label bad" if label == "Cause" else "label"
        rows.append(element("g", element("text", label, x=_MARGIN, y=y, class_=tone), *lines))
        y += len(lines) * _LINE_HEIGHT + _ROW_GAP
    return rows, y


def _wrapped(text: str, x: float, y: float, width: float) -> Iterator[Element]:
    columns = int((width - _MARGIN - x) / _CHARACTER_WIDTH)
    for row, line in enumerate(textwrap.wrap(text, columns, break_on_hyphens=False)):
        yield element("text", line, x=x, y=y + row * _LINE_HEIGHT)


def _short(text: str, limit: int) -> str:
    return text if len(text) <= limit else text[: limit - 1] + "…"


def _kind(stage: Entry) -> str:
    return f"✗ {stage['kind']}" if stage["dropped"] else stage["kind"]


def as_html(traced: Traced, snapshot: Snapshot, css: str) -> str:
    """Return a page with the map and the stages; radio buttons choose the current stage."""
    report, path, view = report_of(traced), path_of(traced), _view(traced)
    steps = range(len(path.legs))

    def overlays(placed: Layout) -> Element:
        drawn = ((step, overlay_of(path, step)(placed)) for step in (None, *steps))
        return element("g", *(element("g", each, data_for=_id(step)) for step, each in drawn))

    shown = ",\n".join(
        f'body:has(#{_id(step)}:checked) [data-for="{_id(step)}"]' for step in (None, *steps)
    )
    result = element(
        "div",
        element("p", element("strong", _verdict(report))),
        _facts(report["ending"]),
        class_="probe-result",
        data_delivered=str(report["delivered"]).lower(),
    )
    whole = element("label", _radio(None), " Whole path (arrow keys step through it)")
    stages = element("ol", *map(_stage, report["stages"], steps), class_="probe-stages")
    findings = _findings(snapshot)
    body = element(
        "body",
        element("h1", report["heading"]),
        element("main", draw(snapshot, view, overlays)),
        element("aside", result, whole, stages, _facts(findings) if findings else None),
        class_="trace-page",
    )
    head = (
        '<meta charset="utf-8">',
        f'<meta http-equiv="Content-Security-Policy" content="{_POLICY}">',
        '<meta name="viewport" content="width=device-width, initial-scale=1">',
        markup(element("title", f"podwire trace: {report['heading']}")),
        f"<style>\n{css}\n{shown} {{ display: inline; }}\n</style>",
    )
    content = markup(body).replace("</input>", "")  # HTML has no such end tag
    lines = ("<!doctype html>", '<html lang="en">', "<head>", *head, "</head>", content)
    return "\n".join((*lines, "</html>\n"))


def _id(step: int | None) -> str:
    return "whole-path" if step is None else f"stage-{step + 1}"


def _radio(step: int | None) -> Element:
    on = "" if step is None else None
    return element("input", type="radio", name="stage", id=_id(step), checked=on, autofocus=on)


def _facts(pairs: Sequence[tuple[str, str]]) -> Element:
    parts: list[Element] = []
    for label, text in pairs:
        parts += element("dt", label), element("dd", text, data_label=label)
    return element("dl", *parts, class_="probe-facts")


def _stage(stage: Entry, index: int) -> Element:
    """Return a stage with the structure that view/stages.js gives it in the dashboard."""
    heading = element(
        "label",
        _radio(index),
        element("span", str(index + 1), class_="stage-number"),
        element("span", _kind(stage), class_="stage-kind"),
        element("span", stage["place"], class_="stage-place"),
        element("span", stage["summary"], class_="stage-summary"),
        class_="stage-heading",
    )
    count = len(stage["steps"])
    steps = element(
        "details",
        element("summary", counted(count, "raw step")),
        element("ol", *(element("li", step) for step in stage["steps"])),
    )
    body = element(
        "div",
        _facts(stage["facts"]) if stage["facts"] else None,
        *map(_packet, stage["packets"]),
        steps if count else None,
        class_="stage-body",
    )
    dropped = "" if stage["dropped"] else None
    return element("li", heading, body, data_kind=stage["kind"], data_dropped=dropped)


def _packet(packet: Packet) -> Element:
    whole, outer = _header(packet["inner"]), packet["outer"]
    if outer is not None:
        whole = element("div", _header(outer), whole, class_="probe-outer")
    return element("div", element("span", packet["title"]), whole, class_="probe-packet")


def _header(table: Table) -> Element:
    rows = []
    for field in table["fields"]:
        marked = element("mark", field["value"]), " ", element("small", "changed")
        cell = element("td", *marked) if field["changed"] else element("td", field["value"])
        rows.append(element("tr", element("th", field["label"], scope="row"), cell))
    caption = element("caption", table["title"])
    return element("table", caption, element("tbody", *rows), class_="probe-header")
