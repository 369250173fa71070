"""The output of ``podwire diagnose``."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding

# The text lists this many effects of a finding; JSON has all of them.
MAX_EFFECTS_SHOWN: Final = 5
MAX_NOTES_SHOWN: Final = 10


def checked(evidence: Evidence) -> dict[str, int]:
    """Return how many things of each kind were examined."""
    counts = (each for node in evidence.nodes.values() for each in node["session_counts"].values())
    return {
        "machines": len(evidence.nodes) + len(evidence.silent),
        "sessions": sum(total for _, total in counts),
        "pods": len(evidence.all("Pod")),
        "services": len(evidence.all("Service")),
        "policies": len(evidence.all("NetworkPolicy")),
    }


def finding_as_json(finding: Finding) -> dict[str, Any]:
    """Return a finding as plain values."""
    return {
        **asdict(finding),
        "kind": finding.kind.value,
        "depth": finding.depth.name.lower(),
        "subject": finding.subject._asdict(),
        "effects": list(finding.effects),
    }


def as_json(findings: Sequence[Finding], evidence: Evidence) -> dict[str, Any]:
    """Return the document of ``-o json``."""
    return {
        "findings": [finding_as_json(each) for each in findings if not each.is_note],
        "notes": [finding_as_json(each) for each in findings if each.is_note],
        "checked": checked(evidence),
    }


def as_text(findings: Sequence[Finding], evidence: Evidence) -> str:
    """Return a numbered list of the problems, or one line on what was checked; then the notes."""
    notes = [f"Note: {each.cause}" for each in findings if each.is_note]
    if hidden := len(notes[MAX_NOTES_SHOWN:]):
        notes[MAX_NOTES_SHOWN:] = [f"Note: {hidden} more, which '-o json' lists"]
    problems = _problems([each for each in findings if not each.is_note], evidence)
    return "\n\n".join(filter(None, (problems, "\n".join(notes))))


def _problems(findings: Sequence[Finding], evidence: Evidence) -> str:
    if not findings:
        counts = checked(evidence)
        parts = [
            f"{counts[key]} {one if counts[key] == 1 else many}"
            for key, one, many in (
                ("machines", "machine", "machines"),
                ("sessions", "session", "sessions"),
                ("pods", "pod", "pods"),
                ("services", "Service", "Services"),
                ("policies", "NetworkPolicy", "NetworkPolicies"),
            )
            if counts[key]
        ]
        return f"No problems found; checked {', '.join(parts) or 'the control plane'}."
    return "\n\n".join(_entry(number, each) for number, each in enumerate(findings, 1))


def _entry(number: int, finding: Finding) -> str:
    effects = list(finding.effects[:MAX_EFFECTS_SHOWN])
    if hidden := len(finding.effects) - len(effects):
        effects.append(f"{hidden} more, which '-o json' lists")
    label = f"{number}. "
    details = [*(f"Effect: {each}" for each in effects), f"Remedy: {finding.remedy}"]
    return "\n".join([label + finding.cause, *(" " * len(label) + each for each in details)])
