"""Names the object of an undo, and writes the undo into a finding: its cause and its commands."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Finding, Subject
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import capitalized
from podwire.emulator.kube.changes.commands import edit, merge_patch, needs_new_object, resource_of
from podwire.emulator.kube.counterfactuals import compact_json, kubectl

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.kube.changes.records import ObjectKey
    from podwire.emulator.kube.changes.undo import Undo

# The journal's group for those of Calico's kinds that kubectl does not know, such as its Node.
CALICOCTL_GROUP: Final = "projectcalico.org"


def changed_subject(undo: Undo) -> Subject:
    """Return the object of an undo as the subject of a finding."""
    key = undo.key
    return Subject(key.kind, key.name, key.namespace)


def kind_in(evidence: Evidence, key: ObjectKey) -> str:
    """Return the name of an object's kind in ``Evidence.objects``; "" if it was not read."""
    is_built_in = "." not in key.group or key.group in ("networking.k8s.io", "discovery.k8s.io")
    kind = key.kind if is_built_in else f"{key.kind}.{key.group}"
    return kind if kind in evidence.objects else ""


def caused_by(undo: Undo, finding: Finding, consequence: str) -> Finding:
    """Return a finding about a changed object, whose cause is the change and its consequence."""
    problem = capitalized(undo.clause)
    return replace(
        finding,
        cause=f"{problem}, so {consequence}",
        problem=problem,
        consequence=consequence,
        subject=changed_subject(undo),
    )


def continued(finding: Finding, clause: str, remedy: str | None = None) -> Finding:
    """Return a finding whose cause ends with another clause, optionally with another remedy."""
    cause = f"{finding.cause.removesuffix('.')}; {clause.removesuffix('.')}."
    return replace(finding, cause=cause, remedy=finding.remedy if remedy is None else remedy)


def by_undoing(undo: Undo, advice: str = "Undo that change") -> Remedy:
    """Return the remedy that takes a change back."""
    return Remedy(advice, command_line(undo), purpose="undo")


def command_line(undo: Undo) -> str:
    """Return the commands of an undo, quoted for the user's shell."""
    current, result = undo.current, undo.result
    if undo.key.group == CALICOCTL_GROUP:
        return _with_calicoctl(undo)
    if current is None:
        assert result is not None
        return creation(result)
    deletion = str(Command.of(kubectl("delete", resource_of(current), current)))
    if result is None:
        return deletion
    if needs_new_object(current, result):
        return f"{deletion} && {creation(result)}"
    return str(Command.of(edit(current, result)))


def _with_calicoctl(undo: Undo) -> str:
    key = undo.key
    words = [key.kind, key.name, *(("-n", key.namespace) if key.namespace else ())]
    if undo.result is None:
        return str(suggest("calicoctl", "delete", *words))
    if undo.current is None:
        return f"{_printed(undo.result)} | {suggest('calicoctl', 'create', '-f', '-')}"
    patch = compact_json(merge_patch(undo.current, undo.result))
    return str(suggest("calicoctl", "patch", *words, "-p", patch))


def creation(obj: Object) -> str:
    """Return the command line that creates an object."""
    return f"{_printed(obj)} | kubectl create -f -"


def application(obj: Object) -> str:
    """Return the command line that creates an object, unless another remedy already has."""
    return f"{_printed(obj)} | kubectl apply -f -"


def _printed(obj: Object) -> str:
    manifest = compact_json(obj)
    if "\\" in manifest:
        # Some shells' echo would interpret the backslashes.
        return str(Command("printf", ("%s", manifest)))
    return str(Command("echo", (manifest,)))
