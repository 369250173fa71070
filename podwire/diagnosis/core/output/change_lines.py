"""Prints the changes that touch a failure, above its remedy."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import remedy_in
from podwire.emulator.base.commands import suggest
from podwire.emulator.kube.apimachinery.times import human_duration

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

MAX_CHANGES_SHOWN: Final = 3
# A longer undo would push the cause off the screen.
MAX_UNDO_CHARACTERS: Final = 160
_LABEL: Final = "Change: "


def fitted_change_lines(finding: Finding, limit: int) -> list[str]:
    """Return at most ``limit`` lines, but at least one; undos are omitted before older changes."""
    lines = change_lines(finding)
    limit = max(limit, 1)
    if len(lines) <= limit:
        return lines
    *newer, last = [line for line in lines if line.startswith(_LABEL)][:limit]
    return [*newer, f"{last} (more: {suggest('changes', '-v')})"]


def change_lines(finding: Finding) -> list[str]:
    """Return a line for each of the newest changes, and one for its undo.

    If the remedy undoes some of them, the others are not to blame, and get no undo either.
    """
    lines = []
    is_cause_known = any(remedy_in(finding).runs(change.undo) for change in finding.changes)
    is_abridged = len(finding.changes) > MAX_CHANGES_SHOWN
    for change in finding.changes[:MAX_CHANGES_SHOWN]:
        lines.append(f"{_LABEL}{human_duration(change.age_s)} ago, {change.summary}")
        if is_cause_known or not change.undo:
            continue
        if len(change.undo) > MAX_UNDO_CHARACTERS:
            is_abridged = True
        else:
            lines.append(f"{'':{len(_LABEL)}}undo: {change.undo}")
    if is_abridged:
        lines.append(f"{'':{len(_LABEL)}}all changes and undos: {suggest('changes', '-v')}")
    return lines
