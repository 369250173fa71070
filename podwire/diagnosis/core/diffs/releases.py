"""Names the Helm release that owns the object of a remedy.

A direct edit repairs the cluster, but not the release's values.  Helm 3 overwrites it in the next
upgrade, and Helm 4 rejects that upgrade because another manager owns the field.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.commands.command_lines import pipelines_of
from podwire.diagnosis.core.diffs.writes import targets_of
from podwire.diagnosis.core.model.finding import Depth, FindingKind, remedy_in
from podwire.diagnosis.core.services.pods import TRANSIENT
from podwire.diagnosis.core.views.claim_owners import CLAIM, claims_by_owner
from podwire.diagnosis.core.views.helm import Release, release_of, revision_in
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.emulator.kube.counterfactuals import named

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding


def with_release(finding: Finding, evidence: Evidence) -> Finding:
    """Return a finding whose remedy names the releases; it still ends with its command."""
    remedy = remedy_in(finding)
    command = remedy.command_line
    edited = targets_of(pipelines_of(command), evidence)
    advice = _advice(edited or _to_correct(finding, command, evidence), evidence)
    if not advice or advice in remedy.advice:
        return finding
    start = f"{remedy.advice.rstrip('.')}. " if remedy.advice else ""
    if edited:
        advice = f"{start}{advice} A direct edit can fail the next upgrade, or be lost in it"
    elif command:
        advice = f"{advice} {remedy.advice or 'Run'}"
    else:
        advice = start + advice
    return replace(finding, remedy=remedy.with_advice(advice))


def _to_correct(finding: Finding, command: str, evidence: Evidence) -> list[tuple[str, Object]]:
    """Return the object that the user has to correct if a remedy edits none, after its kind."""
    is_on_machine = command.startswith(("podwire exec", "podwire heal"))
    if is_on_machine or finding.is_note or finding.kind in TRANSIENT:
        return []
    if finding.kind == FindingKind.POD_NODE_DOWN:
        return []
    if finding.depth is Depth.UNKNOWN and not finding.changes:
        return []
    about = finding.subject
    if about.kind == "Pod" and (pod := evidence.get(*about)):
        about = workload_of(pod)
    obj = evidence.get(*about)
    return [(about.kind.partition(".")[0], obj)] if obj else []


def _advice(objects: list[tuple[str, Object]], evidence: Evidence) -> str:
    """Return a sentence for each release that owns one of the objects."""
    sentences: dict[Release, str] = {}
    for kind, obj in objects:
        release = release_of(obj)
        if release and release not in sentences:
            advice = f"{named(kind, obj)} belongs to the {release}, so correct its values"
            if release not in evidence.derived(_never_upgraded) | evidence.derived(_with_data):
                advice += f", or run '{release.rollback}' if the last upgrade is at fault"
            sentences[release] = f"{advice}."
    return " ".join(sentences.values())


def _with_data(evidence: Evidence) -> set[Release]:
    """Return the releases whose rollback could delete a claim or a namespace that it has added."""
    owners = (evidence.get(*owner) for owner in evidence.derived(claims_by_owner))
    objects = (*evidence.all(CLAIM), *evidence.all("Namespace"), *filter(None, owners))
    return {*filter(None, map(release_of, objects))}


def _never_upgraded(evidence: Evidence) -> set[Release]:
    """Return the releases of which the journal shows that they have only their first revision."""
    stored = [*filter(None, map(revision_in, evidence.changed_objects.values()))]
    upgraded = {each.release for each in stored if each.number > 1}
    return {each.release for each in stored} - upgraded
