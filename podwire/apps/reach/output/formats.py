"""A report as text and as JSON."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from podwire.apps.reach.core.ranges import address_spans
from podwire.apps.reach.output.sections import sections, summary
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.apps.reach.core.report import Connection, FlowResult, PolicyChange
    from podwire.apps.reach.output.connections import Line
    from podwire.apps.reach.result import Reachability


def text(report: Reachability) -> str:
    """Return the report as plain text, without a final newline."""
    blocks = []
    for section in sections(report):
        lines = [f"{section.title}:"]
        for line in section.lines:
            lines += _text_lines(line)
        blocks.append("\n".join(map(printable, lines)))
    if sentence := summary(report):
        blocks.append(printable(sentence))
    return "\n\n".join(blocks)


def _text_lines(line: Line) -> Iterator[str]:
    entry = line.source
    if line.target:
        entry += f" -> {line.target}: {line.ports}"
    yield "  " + _joined(" ", line.mark, entry, _in_parentheses(line.remarks))
    for cause in line.causes:
        yield f"      Cause: {cause}"


def _joined(separator: str, *parts: str) -> str:
    """Join the parts that are not empty."""
    return separator.join(filter(None, parts))


def _in_parentheses(remarks: str) -> str:
    return f"({remarks})" if remarks else ""


def document(report: Reachability) -> dict[str, Any]:
    """Return the JSON document; ``diff`` is null unless two states were compared."""
    diff = None
    if report.is_diff:
        diff = {
            "opened": list(map(_connection, report.opened)),
            "closed": list(map(_connection, report.closed)),
            "uncertain": list(map(_connection, report.uncertain)),
        }
    return {
        "ok": report.ok,
        "connections": list(map(_connection, report.connections)),
        "diff": diff,
        "flows": list(map(_flow, report.flows)),
        "policy_changes": list(map(_policy_change, report.policy_changes)),
        "findings": list(map(asdict, report.findings)),
        "guesses": list(map(asdict, report.guesses)),
        "warnings": list(report.warnings),
        "remarks": list(report.remarks),
        "notes": list(report.notes),
        "names": list(report.names),
        "stand_ins": list(report.stand_ins),
    }


def _flow(flow: FlowResult) -> dict[str, Any]:
    public = {name: value for name, value in asdict(flow).items() if not name.startswith("_")}
    return {**public, "ok": flow.ok}


def _policy_change(change: PolicyChange) -> dict[str, Any]:
    return {"policy": change.policy, "change": change.change, "workloads": list(change.workloads)}


def _connection(connection: Connection) -> dict[str, Any]:
    ports = {}
    for protocol, spans in connection.ports.items():
        ports[protocol] = [[first, last] for first, last in spans]
    return {
        "source": connection.source,
        "target": connection.target,
        "addresses": address_spans(connection.addresses),
        "ports": ports,
        "verdict": connection.verdict,
        "depends_on_plugin": connection.depends_on_plugin,
        "cause": connection.cause,
        "via": connection.via,
        "has_stand_in": connection.has_stand_in,
    }
