"""Completes every remedy before it is shown."""

from __future__ import annotations

from dataclasses import replace
from itertools import chain
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.commands.command_lines import pipelines_of
from podwire.diagnosis.core.commands.data_loss import without_data_loss
from podwire.diagnosis.core.model.finding import remedy_in, removal_of, removing
from podwire.diagnosis.core.model.obstacle import listed
from podwire.diagnosis.core.views.helm import release_of
from podwire.emulator.base.commands import suggest
from podwire.emulator.kube.changes.records import object_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding, Removal

# A patch or a manifest of up to this length is easier to read than its diff.
MAX_READABLE_CHARACTERS: Final = 90
MAX_OBJECTS: Final = 3
# By the word before "del" in a command of ``ip``.
_NOUNS: Final = {"route": "route", "rule": "ip rule", "addr": "address"}


def with_full_remedy(finding: Finding, evidence: Evidence) -> Finding:
    """Return a finding with the Helm release and the diff of its remedy; most have neither.

    A remedy that deletes something loses its command unless it has passed a trial, or deletes a
    rule that was seen to drop a packet.  For the deletion of data, see ``commands/data_loss.py``.
    """
    removal = removal_of(finding)
    if removal and not removal.is_of_drop:
        finding = without_command(finding, removal, f"'{suggest('diagnose')}' tries that first")
    finding = _without_empty_patch(finding, evidence)
    if " -f -" in remedy_in(finding).command_line:
        from podwire.diagnosis.core.diffs.creations import with_prerequisites

        finding = with_prerequisites(finding, evidence)
    if evidence.derived(_has_releases):
        from podwire.diagnosis.core.diffs.releases import with_release

        finding = with_release(finding, evidence)
    finding = without_data_loss(finding, evidence)
    diff = _diff(remedy_in(finding).command_line, evidence)
    return finding if diff == finding.diff else replace(finding, diff=diff)


def without_command(finding: Finding, removal: Removal, reason: str) -> Finding:
    """Return a finding whose remedy names what it would have deleted, and why it does not."""
    command = removal.deletions[0].command
    if command[0] == "ip":
        verb = command.index("del")
        what = f"{_NOUNS[command[verb - 1]]} '{' '.join(command[verb + 1 :])}'"
    else:
        what = f"rule in the chain {command[command.index('-D') + 1]}"
    machines = listed({deletion.node for deletion in removal.deletions})
    remedy = f"Review the {what} on {machines}. There is no command to remove it, because {reason}."
    return removing(replace(finding, remedy=remedy), None)


def _without_empty_patch(finding: Finding, evidence: Evidence) -> Finding:
    """Remove a remedy's command if it consists of patches that change nothing."""
    remedy = remedy_in(finding)
    command = remedy.command_line
    if " patch " not in command:
        return finding
    from podwire.diagnosis.core.diffs.writes import is_empty_patch

    if not all(is_empty_patch(pipeline, evidence) for pipeline in pipelines_of(command)):
        return finding
    advice = remedy.advice or "No repair is known"
    return replace(finding, remedy=f"{advice} (no command: the object already has these settings).")


def _has_releases(evidence: Evidence) -> bool:
    changed = map(object_of, evidence.object_changes)
    return any(map(release_of, chain(changed, *evidence.objects.values())))


def _diff(command_line: str, evidence: Evidence) -> tuple[str, ...]:
    pipelines = pipelines_of(command_line) if "{" in command_line else []
    words = (word for pipeline in pipelines for command in pipeline for word in command)
    if all(len(word) <= MAX_READABLE_CHARACTERS for word in words):
        return ()
    from podwire.diagnosis.core.diffs.rendering import diff_of
    from podwire.diagnosis.core.diffs.writes import writes_of

    diffs = [diff for diff in map(diff_of, writes_of(pipelines, evidence)) if diff]
    lines: list[str] = []
    for diff in diffs[:MAX_OBJECTS]:
        lines += diff
    if len(diffs) > MAX_OBJECTS:
        lines.append(f"... and {len(diffs) - MAX_OBJECTS} more")
    return tuple(lines)
