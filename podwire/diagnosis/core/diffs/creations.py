"""Makes a remedy that creates objects first create the deleted ones that they need."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.commands.command_lines import pipelines_of
from podwire.diagnosis.core.diffs.writes import manifests_of
from podwire.diagnosis.core.journal.undoing import application
from podwire.diagnosis.core.model.finding import remedy_in
from podwire.emulator.kube.changes.prerequisites import namespace_key, prerequisites, restorable
from podwire.emulator.kube.changes.records import key_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding


def with_prerequisites(finding: Finding, evidence: Evidence) -> Finding:
    """Return a finding whose remedy begins with the creations that it lacks."""
    remedy = remedy_in(finding)
    manifests = (obj for each in pipelines_of(remedy.command_line) for obj in manifests_of(each))
    created = [obj for obj in manifests if "apiVersion" in obj]
    deleted = dict(restorable(evidence.object_changes, evidence.changed_objects))
    for obj in created:
        key = namespace_key(obj)
        # The journal may have lost the deletion.
        if key.name and evidence.all("Namespace") and not evidence.get("Namespace", key.name):
            deleted.setdefault(key, _namespace(key.name))
    for obj in created:
        deleted.pop(key_of(obj), None)
    needed = {key_of(each): each for obj in created for each in prerequisites(obj, deleted)}
    if not needed:
        return finding
    creations = map(application, needed.values())
    return replace(finding, remedy=remedy.with_commands(*creations, *remedy.commands))


def _namespace(name: str) -> Object:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
