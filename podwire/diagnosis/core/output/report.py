"""Formats findings as the text and the JSON that ``podwire diagnose`` prints."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final

from podwire.diagnosis.core import stuck_pods
from podwire.diagnosis.core.diffs.layout import remedy_lines
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.model.groups import partition
from podwire.diagnosis.core.output.change_lines import change_lines
from podwire.emulator.base.text.phrases import counted

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding

# The text lists this many effects of a finding, and this many notes; JSON has all of them.
MAX_EFFECTS_SHOWN: Final = 5
MAX_NOTES_SHOWN: Final = 10
# By the keys of ``checked``: the singular and the plural.
_NOUNS: Final = {
    "machines": ("machine", "machines"),
    "sessions": ("session", "sessions"),
    "pods": ("pod", "pods"),
    "services": ("Service", "Services"),
    "policies": ("NetworkPolicy", "NetworkPolicies"),
}


def checked(evidence: Evidence) -> dict[str, int]:
    """Return how many things of each kind were examined."""
    sessions = 0
    for node in evidence.nodes.values():
        for _up, total in node["session_counts"].values():
            sessions += total
    return {
        "machines": len(evidence.nodes) + len(evidence.silent),
        "sessions": sessions,
        "pods": len(evidence.all("Pod")),
        "services": len(evidence.all("Service")),
        "policies": len(evidence.all("NetworkPolicy")),
    }


def finding_as_json(finding: Finding) -> dict[str, Any]:
    """Return a finding as plain values."""
    return {
        **{name: value for name, value in asdict(finding).items() if not name.startswith("_")},
        "remedy": str(finding.remedy),
        "commands": list(finding.commands),
        "kind": finding.kind.value,
        "depth": finding.depth.name.lower(),
        "subject": finding.subject._asdict(),
        "effects": list(finding.effects),
        "changes": [asdict(change) for change in finding.changes],
        "diff": list(finding.diff),
        "replaced_kinds": [kind.value for kind in finding.replaced_kinds],
    }


def as_json(findings: Sequence[Finding], evidence: Evidence) -> dict[str, Any]:
    """Return the document of ``-o json``."""
    notes, problems = partition(findings, lambda finding: finding.is_note)
    return {
        "findings": [
            finding_as_json(problem) | _outage_fields(problem, evidence) for problem in problems
        ],
        "notes": [finding_as_json(note) for note in notes],
        "checked": checked(evidence),
    }


def _outage_fields(finding: Finding, evidence: Evidence) -> dict[str, Any]:
    """Return the component that a finding reports as out of service, and what restores it."""
    outage = evidence.outages.get(finding.node)
    if outage is None or finding.kind != FindingKind.MACHINE_DOWN:
        return {}
    return {"component": finding.node, "commands": [outage["command"]] if outage["command"] else []}


def as_text(findings: Sequence[Finding], evidence: Evidence) -> str:
    """Return a numbered list of the problems, or one line on what was checked; then the notes."""
    notes, problems = partition(findings, lambda finding: finding.is_note)
    paragraphs = [_entry(number, problem) for number, problem in enumerate(problems, start=1)]
    stuck, others = partition(notes, lambda note: note.kind in stuck_pods.NOTE_KINDS)
    if not problems:
        paragraphs.append(_all_clear(evidence, len(stuck)))
    if notes:
        notes = [*stuck_pods.grouped(stuck), *others]
        causes = _abridged([note.cause for note in notes], MAX_NOTES_SHOWN)
        paragraphs.append("\n".join(f"Note: {cause}" for cause in causes))
    return "\n\n".join(paragraphs)


def _all_clear(evidence: Evidence, stuck_count: int) -> str:
    """Return the line for a cluster without problems."""
    counts = []
    for key, count in checked(evidence).items():
        singular, plural = _NOUNS[key]
        if count:
            counts.append(f"{count} {singular if count == 1 else plural}")
    doubt = f", but {counted(stuck_count, 'pod')} may be stuck" if stuck_count else ""
    return f"No problems found{doubt}; checked {', '.join(counts) or 'the control plane'}."


def _entry(number: int, finding: Finding) -> str:
    """Return a problem's numbered cause, with its effects and its remedy indented below."""
    label = f"{number}. "
    indent = " " * len(label)
    lines = [label + finding.cause]
    for effect in _abridged(finding.effects, MAX_EFFECTS_SHOWN):
        lines.append(f"{indent}Effect: {effect}")
    lines += [indent + line for line in change_lines(finding)]
    lines += remedy_lines(finding, f"{indent}Remedy: ")
    return "\n".join(lines)


def _abridged(lines: Sequence[str], limit: int) -> Sequence[str]:
    """Return up to ``limit`` lines, and one that counts the rest."""
    if len(lines) <= limit:
        return lines
    return [*lines[:limit], f"{len(lines) - limit} more, which '-o json' lists"]
