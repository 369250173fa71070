"""Attaches to findings the changes that touch them, and the one that is to blame.

Labels and annotations without a prefix are left out, unless an object refers to their key, as a
selector does.  Those with a prefix may configure a controller, so they stay, but they follow all
other changes unless an object or the cause refers to their key.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.changes.blame import blamed, with_suspect
from podwire.diagnosis.core.changes.references import breaking_change, with_breaking_change
from podwire.diagnosis.core.changes.relevance import touches, touches_on, unreferenced_keys
from podwire.diagnosis.core.changes.scope import scope_of
from podwire.diagnosis.core.datapath.user_addresses import is_of_cluster
from podwire.diagnosis.core.explainers.silent_neighbors import explain_silent_neighbor
from podwire.diagnosis.core.journal.change_texts import of_machine, of_object
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import Depth, FindingKind, remedy_in, replacing
from podwire.diagnosis.core.services.moved_pods import with_moved_pods
from podwire.diagnosis.core.views.objects import subject
from podwire.emulator.kube.changes.records import object_of
from podwire.emulator.kube.changes.undo import differences_of, joined

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.diagnosis.core.changes.scope import Scope
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.change import Change
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_changes import NodeChange
    from podwire.emulator.kube.changes.differences import Difference
    from podwire.emulator.kube.changes.records import ObjectChange

# Of one finding; ``podwire changes`` has the older ones.
MAX_CHANGES: Final = 10
# Each finding costs a pass over the whole journal, so the least fundamental ones get no changes.
MAX_FINDINGS: Final = 32
# The annotation with which ``kubectl rollout restart`` replaces pods; it changes nothing else.
_RESTART: Final = "kubectl.kubernetes.io/restartedAt"
# The API server adds a volume with a random name to each pod.
_TOKEN_VOLUME: Final = "kube-api-access-"


class _Touching(NamedTuple):
    """A change that touches a failure, and whether it was made where the packets end."""

    change: Change
    is_at_end: bool = False
    is_creation: bool = False
    # See ``unreferenced_keys``.
    metadata_keys: Collection[str] = ()
    # Whether the target of the failed attempt would not exist without it.
    creates_target: bool = False


def with_changes(finding: Finding, attempt: Attempt | None, evidence: Evidence) -> Finding:
    """Return a finding with its ``changes``; its cause names the one behind it, if that is new."""
    if finding.kind == FindingKind.FLAPPING and finding.depth is Depth.CONFIGURATION:
        # Its cause names the change; the newest one is often the loop's repair, which must stay.
        return finding
    scope = scope_of(finding, attempt, evidence)
    touching = [*_of_objects(scope, attempt, evidence), *_of_machines(scope, attempt, evidence)]
    explained = with_moved_pods(finding, attempt, evidence)
    if undo := breaking_change(finding, evidence):
        explained = with_breaking_change(finding, undo, evidence)
        # A broken reference leads nowhere, so the scope may lack the changed object.
        breaking = _Touching(_with_age(of_object(undo.change, evidence), evidence))
        if all(each.change != breaking.change for each in touching):
            touching.append(breaking)
    if not touching:
        return explained or _from_path(finding, attempt, evidence)
    touching.sort(key=lambda each: each.change.age_s)
    explained = explained or blamed(finding, attempt, scope, evidence)
    if finding.depth is Depth.UNKNOWN and explained == finding:
        explained = _from_path(finding, attempt, evidence)
        if suspects := [each for each in touching if not each.creates_target]:
            at_end = [each for each in suspects if each.is_at_end]
            explained = with_suspect(explained, (at_end or suspects)[0].change.summary)
    touching.sort(key=lambda each: _is_incidental(each, explained))
    return replace(explained, changes=tuple(_without_setup(touching, explained))[:MAX_CHANGES])


def _from_path(finding: Finding, attempt: Attempt | None, evidence: Evidence) -> Finding:
    """Replace an unknown cause, which no change explains either, with what the path shows."""
    if finding.depth is not Depth.UNKNOWN or attempt is None:
        return finding
    cause = explain_silent_neighbor(attempt.backend or attempt, evidence)
    return replacing(cause, finding) if cause else finding


def _is_incidental(touching: _Touching, finding: Finding) -> bool:
    """Return whether a change sets only metadata to which neither objects nor a finding refer."""
    keys = touching.metadata_keys
    return bool(keys) and not any(key in finding.cause or key in finding.remedy for key in keys)


def _without_setup(touching: Sequence[_Touching], finding: Finding) -> Iterator[Change]:
    """Omit the creations that precede an edit of something that a finding names.

    They are the setup that this edit has broken, and their undos would delete it.
    """
    has_found_edit = False
    for change, _, is_creation, *_ in touching:
        is_remedy = remedy_in(finding).runs(change.undo)
        if is_remedy or not (is_creation and has_found_edit):
            yield change
        name = rf"(?<![\w-]){re.escape(change.target)}(?![\w-])"
        if is_remedy or (not is_creation and re.search(name, finding.cause)):
            has_found_edit = True


def all_with_changes(
    findings: Sequence[Finding], attempts: Mapping[object, Attempt], evidence: Evidence
) -> list[Finding]:
    """Apply ``with_changes`` to the problems of ``diagnose``.

    ``attempts`` has a failed connection for some of them, by their kind and subject.
    """
    result = list(findings)
    problems = [index for index, finding in enumerate(findings) if not finding.is_note]
    listed = set(problems[:MAX_FINDINGS])
    for index, finding in enumerate(findings):
        attempt = attempts.get((finding.kind, finding.subject))
        view = evidence.of_version(version_of(attempt.client.ip)) if attempt else evidence
        if index in listed:
            result[index] = with_changes(finding, attempt, view)
        else:
            result[index] = with_moved_pods(finding, attempt, view) or finding
    return result


def _joined_changes(evidence: Evidence) -> list[ObjectChange]:
    return joined(evidence.object_changes)


def _of_objects(scope: Scope, attempt: Attempt | None, evidence: Evidence) -> Iterator[_Touching]:
    """Yield the newest changes of objects that touch a scope and are still in effect."""
    # A change that was taken back and made again counts once.
    seen: set[str] = set()
    # Edits of mere metadata have a separate limit, so that they displace no other change.
    metadata_edits = 0
    for record in reversed(evidence.derived(_joined_changes)):
        if not touches(record, scope, evidence):
            continue
        keys = unreferenced_keys(record, evidence)
        if keys and metadata_edits == MAX_CHANGES:
            continue
        change = of_object(record, evidence)
        parts = differences_of(record)
        is_restart = parts and all(_is_of_restart(record, part) for part in parts)
        if not change.is_in_effect or is_restart or change.summary in seen:
            continue
        is_creation = record["before"] is None
        yield _Touching(
            _with_age(change, evidence),
            is_creation=is_creation,
            metadata_keys=keys,
            creates_target=is_creation and _is_target(record, attempt),
        )
        seen.add(change.summary)
        metadata_edits += bool(keys)
        if len(seen) - metadata_edits == MAX_CHANGES:
            return


def _is_target(record: ObjectChange, attempt: Attempt | None) -> bool:
    """Return whether a change is about the object that a client has dialed."""
    if attempt is None:
        return False
    obj, target = object_of(record), attempt.destination
    return subject(obj["kind"], obj) == (target.kind, target.name, target.namespace)


def _adds_target(record: NodeChange, attempt: Attempt | None, evidence: Evidence) -> bool:
    """Return whether a command has added the dialed address, which the cluster itself lacks."""
    dialed = {exchange.address for exchange in attempt.made_for("connect")} if attempt else set()
    for effect in record["effects"]:
        address = effect["subject"].partition("/")[0]
        is_addition = effect["kind"] == "address" and not effect["before"]
        if is_addition and address in dialed and not is_of_cluster(address, evidence):
            return True
    return False


def _with_age(change: Change, evidence: Evidence) -> Change:
    return replace(change, age_s=evidence.journal_time - change.time)


def _is_of_restart(record: ObjectChange, part: Difference) -> bool:
    """Return whether a difference arises when pods are restarted, or created again as they were."""
    if object_of(record)["kind"] != "Pod":
        return part.path[-1] == _RESTART
    return part.path[-1] == "nodeName" or str(part.after).startswith(_TOKEN_VOLUME)


def _of_machines(scope: Scope, attempt: Attempt | None, evidence: Evidence) -> Iterator[_Touching]:
    """Yield the changes on machines that touch a scope and are still in effect."""
    versions = (evidence.version,) if attempt else evidence.versions
    for name, node in evidence.nodes.items():
        history = node["history"]
        if history is None:
            continue
        for record in reversed(history["changes"]):
            if record["is_in_effect"] and touches_on(name, record, scope, versions):
                change = replace(of_machine(name, record), age_s=history["now"] - record["time"])
                yield _Touching(
                    change,
                    is_at_end=(name, record["netns"]) in scope.ends,
                    creates_target=_adds_target(record, attempt, evidence),
                )
