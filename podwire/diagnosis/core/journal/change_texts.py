"""Turns the journal's records into the ``Change``s that users see."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.commands.data_loss import describe_losses, losses_of
from podwire.diagnosis.core.journal.machine_changes import undo_line
from podwire.diagnosis.core.journal.undoing import application, command_line
from podwire.diagnosis.core.model.change import Change
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.kube.changes.records import key_of, object_of
from podwire.emulator.kube.changes.undo import described, differences_of, whole_undo
from podwire.emulator.kube.counterfactuals import named
from podwire.emulator.net.faults import Incident, LinkFault

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.views.helm import Revision
    from podwire.emulator.host.control.node_changes import KernelEffect, NodeChange
    from podwire.emulator.kube.changes.records import ObjectChange
    from podwire.emulator.net.faults import Fault

# Of one change; a further line counts the rest.
MAX_DETAILS: Final = 200
# A command is cut off after this many characters in a summary; the details have all of it.
MAX_COMMAND_CHARACTERS: Final = 200


def of_object(change: ObjectChange, evidence: Evidence) -> Change:
    """Return the entry of a change to an object; its summary is a clause that names the object."""
    key, parts = key_of(object_of(change)), differences_of(change)
    current = evidence.changed_objects.get(key)
    undo = whole_undo(change, current)
    commands = [*map(application, change.get("needs", ())), command_line(undo)] if undo else []
    undo_text, details = " && ".join(commands), _bounded([part.text for part in parts])
    if losses := losses_of(undo_text, evidence):
        undo_text = ""
        details += (f"there is no undo, because it would delete {describe_losses(losses)}",)
    return Change(
        change["time"],
        "object",
        named(key.kind, object_of(change)),
        described(change, parts),
        details=details,
        actor=change["actor"],
        undo=undo_text,
        is_in_effect=undo is not None or _remains_without_undo(change, current),
    )


def _remains_without_undo(change: ObjectChange, current: Object | None) -> bool:
    """Return whether a change whose values are unknown may still have its effect."""
    if not change["is_partial"] or change["is_replaced"]:
        return False
    return (current is None) == (change["after"] is None)


def of_revision(revision: Revision, creation: ObjectChange, *, is_latest: bool) -> Change:
    """Return the entry of a Helm revision; a rollback is no undo, as it discards later changes."""
    target = str(revision.release)
    summary = f"in {target}, revision {revision.number} was created"
    time, actor = creation["time"], creation["actor"]
    return Change(time, "object", target, summary, actor=actor, is_in_effect=is_latest)


def of_fault(fault: Fault, time: float) -> Change:
    """Return the entry of an injected fault that is active."""
    if isinstance(fault, LinkFault):
        target = fault.link
        sides = (side for side in (fault.near, fault.far) if side)
        arguments = [",".join(each.argument for each in side) for side in sides]
    elif isinstance(fault, Incident):
        target, arguments = fault.machine, [fault.name]
    else:
        target, arguments = fault.place, [fault.place]
    undo = str(suggest("heal", *arguments))
    return Change(time, "fault", target, f"injected fault: {fault}", undo=undo)


def of_machine(name: str, change: NodeChange) -> Change:
    """Return the entry of a change on a machine; its summary names the place and the command."""
    target = f"pod {change['pod'].removeprefix('default/')}" if change["pod"] else name
    command = str(Command.of(change["command"]))
    details = [_effect_text(effect) for effect in change["effects"]]
    if change["kind"] == "file":
        command = _edit_text(change)
    if len(command) > MAX_COMMAND_CHARACTERS:
        details.insert(0, command)
        command = f"{command[:MAX_COMMAND_CHARACTERS]}..."
    place = f"in {target}" if change["pod"] else f"on {target}"
    return Change(
        change["time"],
        change["kind"],
        target,
        f"{place}: {command}",
        details=_bounded(details),
        undo=undo_line(name, change),
        is_in_effect=change["is_in_effect"],
    )


def _edit_text(change: NodeChange) -> str:
    """Describe the edit of a file by its lines; the journal does not have the command."""
    parts = []
    removed = [each["before"] for each in change["effects"]]
    added = [each["after"] for each in change["effects"]]
    for verb, texts in (("lost", removed), ("gained", added)):
        lines = [" ".join(text.split()) for text in texts if text]
        if lines:
            others = f" and {len(lines) - 1} more" if len(lines) > 1 else ""
            parts.append(f'{verb} the line "{lines[0]}"{others}')
    return f"{change['command'][-1]} {', and '.join(parts) or 'was edited'}"


def _effect_text(effect: KernelEffect) -> str:
    before, after = effect["before"], effect["after"]
    thing = f"{effect['kind']} {effect['subject']}"
    if not before:
        return f"{thing} was added: {after}"
    if not after:
        return f"{thing} was removed: {before}"
    return f"{thing} changed from {before} to {after}"


def _bounded(details: list[str]) -> tuple[str, ...]:
    if len(details) <= MAX_DETAILS:
        return tuple(details)
    return (*details[:MAX_DETAILS], f"and {len(details) - MAX_DETAILS} more")
