"""The content of a report, which text, Markdown and HTML share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.output.connections import PLUGIN, Line, Lister
from podwire.apps.reach.output.findings import finding_lines
from podwire.apps.reach.output.names import abbreviations
from podwire.emulator.base.text.phrases import abridged, counted

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.apps.reach.core.report import (
        Connection,
        FlowResult,
        PolicyChange,
    )
    from podwire.apps.reach.result import Reachability

_ABOUT_STAND_INS: Final = (
    "A stand-in, NAMESPACE/stand-in/LABELS, represents pods that are not in the input; * means any "
    "other namespace or pod."
)
_CHANGE_TEXTS: Final = {
    "added": "was added; it may select",
    "removed": "was removed; it may have selected",
    "edited": "was edited; it may select",
    "selection": "may start or cease to select",
    "peers": "names a label or a service account that has changed for",
}
# The workloads that are named for a changed policy; JSON has all.
MAX_SELECTED: Final = 10


class Section(NamedTuple):
    """A title and its entries; an urgent section comes first, and is shortened last."""

    title: str
    lines: list[Line]
    is_urgent: bool = False


def sections(report: Reachability) -> list[Section]:
    """Return the sections that have entries, in the order in which a reviewer needs them."""
    return [section for section in _all_sections(report) if section.lines]


def _all_sections(report: Reachability) -> Iterator[Section]:
    """Yield all sections; a diff or expectations replace the open connections."""
    lister = Lister(report)
    failed = [flow for flow in report.flows if flow.expected and not flow.ok]
    other_flows = [flow for flow in report.flows if flow.ok or not flow.expected]
    findings = finding_lines(report)
    yield Section("Warnings", _sentences("!", report.warnings), is_urgent=True)
    yield Section("Unmet expectations", list(map(_flow, failed)), is_urgent=True)
    yield Section("New findings" if report.is_diff else "Findings", findings, is_urgent=True)
    exposed, added = lister.exposed(is_added=False), lister.exposed(is_added=True)
    yield Section("Now open to every pod of the cluster", exposed, is_urgent=True)
    yield Section("Added or renamed, and open to every pod of the cluster", added, is_urgent=True)
    policy_changes = [_policy_change(change, report.stand_ins) for change in report.policy_changes]
    yield Section("Changes of policies that are not enforced", policy_changes, is_urgent=True)

    lists_all = not (report.is_diff or report.flows)
    known = [row for row in report.connections if row.verdict != "unknown"] if lists_all else []
    unknown = report.unknown if lists_all else ()
    yield Section("Open connections", lister.lines("", known))
    yield Section("Opened", lister.lines("+", report.opened))
    yield Section("Closed", lister.lines("-", report.closed))
    yield Section("Changed, with an unknown effect", lister.lines("?", report.uncertain))
    yield Section("Unknown", lister.lines("?", unknown))
    yield Section("Flows", list(map(_flow, other_flows)))
    yield Section("Remarks", _sentences("", report.remarks))

    listed = (*known, *report.opened, *report.closed, *report.uncertain, *unknown)
    notes = [*_about_stand_ins(report, listed), *report.notes]
    yield Section("Notes", _sentences("", notes))


def _about_stand_ins(report: Reachability, listed: Iterable[Connection]) -> Iterator[str]:
    """Yield notes that explain the names of stand-ins in the listed connections."""
    ends: set[str] = set()
    for row in listed:
        if row.has_stand_in:
            ends.update((row.source, row.target))
    if ends:
        yield _ABOUT_STAND_INS
    if report._is_grouped:
        for name, short in abbreviations(report.stand_ins).items():
            if name in ends:
                yield f"{short} is short for {name}."


def _sentences(mark: str, sentences: Iterable[str]) -> list[Line]:
    return [Line(mark, sentence) for sentence in sentences]


def _policy_change(change: PolicyChange, stand_ins: tuple[str, ...]) -> Line:
    stand_ins_last = sorted(change.workloads, key=lambda name: name in stand_ins)
    workloads = abridged(stand_ins_last, MAX_SELECTED) or "no workload of the input"
    return Line("?", f"{change.policy} {_CHANGE_TEXTS[change.change]} {workloads}")


def _flow(flow: FlowResult) -> Line:
    remarks = []
    if flow.expected and not flow.ok:
        remarks.append(f"expected {flow.expected}")
    if flow.is_still_unknown:
        remarks.append("unchanged")
    elif flow.before == flow.verdict == "unknown":
        remarks.append("was unknown for other reasons")
    elif flow.before:
        remarks.append(f"was {flow.before}")
    if flow.depends_on_plugin:
        remarks.append(PLUGIN)
    source = flow.source
    has_namespace = source.count("/") >= 2
    is_address = source.replace(".", "").isdigit()
    if not has_namespace and not is_address:
        source = f"{flow.namespace}/{source}"
    return Line(
        _flow_mark(flow),
        source,
        flow.target,
        ports=f"{flow.protocol.upper()} {flow.verdict}",
        remarks="; ".join(remarks),
        causes=(flow.cause,) if flow.cause else (),
    )


def _flow_mark(flow: FlowResult) -> str:
    if not flow.expected:
        return ""
    if flow.verdict == "unknown" and not flow.ok:
        return "?"
    return "ok" if flow.ok else "FAILED"


def summary(report: Reachability) -> str:
    """Return one sentence with the counts, or "" for a single flow."""
    unknown_count = len(report.unknown)
    parts = []
    if report.is_diff:
        parts.append(f"{counted(len(report.opened), 'connection')} opened")
        parts.append(f"{len(report.closed)} closed")
    elif report.names:
        parts.append(counted(len(report.connections) - unknown_count, "open connection"))
    if changes := len(report.policy_changes) + len(report.uncertain):
        parts.append(f"{counted(changes, 'change')} with an unknown effect")
    if unknown_count:
        parts.append(f"{unknown_count} unknown")
    if expected := [flow for flow in report.flows if flow.expected]:
        met = [flow for flow in expected if flow.ok]
        parts.append(f"{len(met)} of {counted(len(expected), 'expectation')} met")
    if report.names:
        new = finding_lines(report)
        parts.append(counted(len(new), "new finding" if report.is_diff else "finding"))
    if not parts:
        return ""
    return f"{', '.join(parts)}."
