"""Decides whether the copy of a cluster has kept a fault; pure."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.blueprint.differences import LEFT_OUT, NO_CALLS, NODES_ARE_NEW
from podwire.apps.reach.blueprint.objects import identity
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import annotations_of, controller_of, labels_of
from tests.generated.diagnosis.changes.change import word

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from podwire.apps.reach.blueprint.objects import Identity
    from tests.generated.diagnosis.changes.change import Change
    from tests.generated.diagnosis.shapes import Object

SAME_CAUSE: Final = "same cause"
NOT_IN_DUMP: Final = "not in the dump"
WARNING: Final = "warning"
SAME_FAILURE: Final = "same failure"
NOT_CALLED: Final = "not called"
LOST: Final = "lost"


class Loaded(NamedTuple):
    """A dump, the warnings and notes about it, and the objects that its copy has."""

    objects: Sequence[Object]
    warnings: Sequence[str]
    copied: Collection[Identity]


def _settings(obj: Object | None) -> object:
    if obj is None:
        return None
    content = {key: value for key, value in obj.items() if key not in ("metadata", "status")}
    return content, labels_of(obj), annotations_of(obj)


def edited_objects(change: Change, before: Loaded, after: Loaded) -> list[Object]:
    """Return the objects that a change has edited, without the reactions of controllers."""
    commands = " ".join(each for each in change.commands if re.search("kubectl|calicoctl", each))
    old, new = ({identity(obj): obj for obj in dump.objects} for dump in (before, after))
    edited = []
    for key, obj in (old | new).items():
        is_named = re.search(word(name_of(obj)), commands) or re.search(" -l |--all", commands)
        is_replaced = controller_of(obj) and not (key in old and key in new)
        is_addressed = obj["kind"].lower() in commands.lower() and is_named and not is_replaced
        if is_addressed and _settings(old.get(key)) != _settings(new.get(key)):
            edited.append(obj)
    return edited


def _with_edited_annotations(edited: Sequence[Object], before: Loaded) -> set[str]:
    """Return the kinds of the edited objects whose annotations have changed."""
    old = {identity(obj): annotations_of(obj) for obj in before.objects}
    return {obj["kind"] for obj in edited if old.get(identity(obj), {}) != annotations_of(obj)}


def warning_about(change: Change, before: Loaded, after: Loaded, true_cause: str = "") -> str:
    """Return a warning that concerns a change or its cause in the original, or ""."""
    edited = edited_objects(change, before, after)
    involved = [obj for obj in after.objects if f"{obj['kind']} {name_of(obj)} " in true_cause]
    copied = {*before.copied, *after.copied}
    absent = [obj for obj in (*edited, *involved) if identity(obj) not in copied]
    annotated = tuple(f"{kind} fields" for kind in _with_edited_annotations(edited, before))
    for line in after.warnings:
        if line.startswith((LEFT_OUT, "Skipped kinds")):
            if any(f" {obj['kind']} (" in line for obj in absent):
                return line
        elif line.startswith(annotated) and "annotations" in line:
            return line
        elif line not in before.warnings:
            names = list(map(name_of, edited))
            if change.is_named_by(line) or (names and re.search(word(*names), line)):
                return line
    return ""


def outcome_of(
    change: Change,
    before: Loaded,
    after: Loaded,
    causes: Sequence[str],
    *,
    still_fails: bool,
    true_cause: str = "",
    is_behind_server: bool = False,
) -> str:
    """Return the outcome, given the causes that the copy's traces and findings have."""
    if any(map(change.is_named_by, causes)):
        return SAME_CAUSE
    if not edited_objects(change, before, after):
        is_explained = change.machines and f"{NODES_ARE_NEW}." in after.warnings
        return NOT_IN_DUMP if is_explained else LOST
    if warning_about(change, before, after, true_cause):
        return WARNING
    if still_fails:
        return SAME_FAILURE
    edited = {identity(obj) for obj in edited_objects(change, before, after)}
    is_kept = edited & set(map(identity, after.objects)) <= set(after.copied)
    return NOT_CALLED if is_behind_server and is_kept and f"{NO_CALLS}." in after.warnings else LOST
