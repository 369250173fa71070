"""The content of a report, which text, Markdown and HTML share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.reach.core.ranges import ports_text

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.reach.core.report import Connection, FlowResult, ReachFinding
    from podwire.emulator.reach.result import Reachability

PLUGIN: Final = "depends on the network plugin"
_VERDICTS: Final = {
    "by-address": "only by address: the name does not resolve",
    "partial": "only for some pods or nodes",
    "unknown": "unknown",
}


class Line(NamedTuple):
    """One entry; ``mark`` starts it in text, and a sentence has only a ``source``."""

    mark: str
    source: str
    target: str = ""
    ports: str = ""
    remarks: str = ""
    cause: str = ""


class Section(NamedTuple):
    """A title and its entries."""

    title: str
    lines: list[Line]


def sections(report: Reachability) -> Iterator[Section]:
    """Yield the sections that have entries; a diff or expectations replace the open connections."""
    lists_all = not (report.is_diff or report.flows)
    known = (each for each in report.connections if each.verdict != "unknown") if lists_all else ()
    unknown = report.unknown if lists_all or report.is_diff else ()
    findings = [each for each in report.findings if each.is_new]
    for each in (
        Section("Open connections", [_connection("", each) for each in known]),
        Section("Opened", [_connection("+", each) for each in report.opened]),
        Section("Closed", [_connection("-", each) for each in report.closed]),
        Section("Unknown", [_connection("?", each) for each in unknown]),
        Section("Flows", [*map(_flow, report.flows)]),
        Section("New findings" if report.is_diff else "Findings", [*map(_finding, findings)]),
        Section("Notes", [Line("", note) for note in report.notes]),
    ):
        if each.lines:
            yield each


def _remarks(*remarks: str, depends_on_plugin: bool) -> str:
    return "; ".join(filter(None, (*remarks, PLUGIN if depends_on_plugin else "")))


def _connection(mark: str, each: Connection) -> Line:
    verdict = _VERDICTS.get(each.verdict, "")
    remarks = _remarks(
        f"now {verdict}" if verdict and mark == "-" else verdict,
        depends_on_plugin=each.depends_on_plugin,
    )
    return Line(mark, each.source, each.target, ports_text(each.numbers), remarks, each.cause)


def _flow(each: FlowResult) -> Line:
    mark = "?" if each.verdict == "unknown" else "ok" if each.ok else "FAILED"
    remarks = _remarks(
        f"expected {each.expected}" if each.expected and not each.ok else "",
        f"was {each.before}" if each.before else "",
        depends_on_plugin=each.depends_on_plugin,
    )
    is_local = each.source.count("/") < 2 and not each.source.replace(".", "").isdigit()
    source = f"{each.namespace}/{each.source}" if is_local else each.source
    result = f"{each.protocol.upper()} {each.verdict}"
    return Line(mark if each.expected else "", source, each.target, result, remarks, each.cause)


def _finding(each: ReachFinding) -> Line:
    remarks = _remarks(depends_on_plugin=each.depends_on_plugin)
    return Line("!", each.summary, remarks=remarks, cause=each.cause)


def summary(report: Reachability) -> str:
    """Return one sentence with the counts, or "" for a single flow."""
    unknown, parts = len(report.unknown), []
    if report.is_diff:
        parts.append(f"{counted(len(report.opened), 'connection')} opened")
        parts.append(f"{len(report.closed)} closed")
    elif report.names:
        parts.append(counted(len(report.connections) - unknown, "open connection"))
    if unknown:
        parts.append(f"{unknown} unknown")
    if expected := [each for each in report.flows if each.expected]:
        parts.append(
            f"{sum(e.ok for e in expected)} of {counted(len(expected), 'expectation')} met"
        )
    if report.names:
        count = sum(each.is_new for each in report.findings)
        parts.append(counted(count, "new finding" if report.is_diff else "finding"))
    return f"{', '.join(parts)}." if parts else ""
