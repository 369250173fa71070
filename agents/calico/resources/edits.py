"""The differences between resources and their expected form, and the commands that undo them."""

from __future__ import annotations

import json
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.calico.resources.annotations import BGP_FIELDS, KUBE_BGP
from podwire.agents.calico.resources.effective_fields import EFFECTIVE
from podwire.agents.calico.resources.kinds import labels_of, name_of, spec_of
from podwire.agents.calico.resources.validation.resource import checked
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.patch import mergepatch

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from podwire.agents.calico.resources.kinds import Resource

    # By kind and name.
    Resources = Mapping[tuple[str, str], Resource]

# Each is tried by a run of the daemons' cores.
MAX_EDITS: Final = 48
_FIELDS: Final = {**EFFECTIVE, "ClusterInformation": frozenset(["datastoreReady"])}
# Resetting these repairs many faults, but replaces the design that the user has chosen.
_OF_DESIGN: Final = ("nodeToNodeMeshEnabled", "routeReflectorClusterID", "filters")


class Edit(NamedTuple):
    """Sets the field at ``path``, or without one the whole resource; None stands for absence.

    ``rule`` is the number of the item that it removes from a list, or 0.
    """

    kind: str
    name: str
    path: tuple[str, ...]
    old: Any
    new: Any
    rule: int = 0

    @property
    def field(self) -> str:
        """The last part of the path, or ""."""
        return self.path[-1] if self.path else ""

    @property
    def problem(self) -> str:
        """The present state, as a clause."""
        subject, field = f"{self.kind} {self.name}", self.field
        if not self.path:
            return f"{subject} does not exist" if self.old is None else f"{subject} exists"
        if self.rule:
            return f"{subject} has {field} rule {self.rule}, {_text(self.old[self.rule - 1])}"
        if self.path[0] == "metadata":
            field = f"the label {field}"
        if self.old is None:
            return f"{subject} lacks {field}: {_text(self.new)}"
        expected = "" if self.new is None else f" instead of {_text(self.new)}"
        return f"{subject} has {field}: {_text(self.old)}{expected}"


def _text(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def edits_of(resources: Resources, expected: Resources) -> list[Edit]:
    """Return the edits that lead to the expected resources, the least invasive first."""
    found = [Edit(*key, (), None, each) for key, each in expected.items() if key not in resources]
    for key, resource in resources.items():
        found += islice(_edits(resource, expected.get(key)), MAX_EDITS)

    def rank(edit: Edit) -> tuple[bool, bool, bool]:
        is_deletion = not edit.path and edit.new is None
        return is_deletion, edit.field in _OF_DESIGN, not edit.rule

    return sorted(found, key=rank)[:MAX_EDITS]


def _edits(resource: Resource, expected: Resource | None) -> Iterator[Edit]:
    kind, name, spec = resource["kind"], name_of(resource), spec_of(resource)
    paths = [("spec", *each.split(".")) for each in sorted(_FIELDS[kind])]
    if kind == "Node" and expected is not None:
        labels = {*labels_of(resource), *labels_of(expected)}
        paths += [("metadata", "labels", each) for each in sorted(labels)]
    for path in paths:
        old, new = dig(resource, *path), dig(expected or {}, *path)
        if kind == "BGPFilter" and old != new and not new:
            for at in range(len(old or ())):
                yield Edit(kind, name, path, old, [*old[:at], *old[at + 1 :]], at + 1)
        if old != new and (old or new or old is False):
            yield Edit(kind, name, path, old, new)
    if kind == "BGPPeer" and spec and not dig(expected or {}, "spec", "peerIP"):
        yield Edit(kind, name, (), resource, None)


def applied(resources: Resources, edits: Sequence[Edit]) -> Resources | None:
    """Return the resources after some edits; None if Calico would reject one of them."""
    result = dict(resources)
    for edit in edits:
        key = edit.kind, edit.name
        if edit.path and key in result:
            result[key] = mergepatch.apply(result[key], _patch([edit]))
        elif edit.new is None:
            result.pop(key, None)
        elif not edit.path:
            result[key] = edit.new
    try:
        for key in result.keys() & {(each.kind, each.name) for each in edits}:
            checked(result[key])
    except UsageError:
        return None
    return result


def _patch(edits: Sequence[Edit]) -> dict[str, Any]:
    patch: dict[str, Any] = {}
    for edit in edits:
        parent = patch
        for name in edit.path[:-1]:
            parent = parent.setdefault(name, {})
        parent[edit.field] = edit.new
    return patch


def smallest_repair(edits: Sequence[Edit], works: Callable[[Sequence[Edit]], bool]) -> list[Edit]:
    """Return the first edit with which something works, or else several of which none is spare.

    The result is empty if it works without any, or not even with all.
    """
    if not edits or works(()):
        return []
    if single := next((each for each in edits if works([each])), None):
        return [single]
    needed = [each for each in edits if not each.rule]
    if not works(needed):
        return []
    for edit in reversed(needed):
        if works(fewer := [each for each in needed if each is not edit]):
            needed = fewer
    return needed


def commands(
    edits: Sequence[Edit], resources: Resources, machine: str
) -> tuple[tuple[str, ...], ...]:
    """Return the commands that make some edits; ``machine`` is any node that runs."""
    found: list[Sequence[str]] = []
    patched: dict[tuple[str, str], list[Edit]] = {}
    for edit in edits:
        key = edit.kind, edit.name
        if not edit.path and edit.new is None:
            found.append(["podwire", "calicoctl", "delete", edit.kind.lower(), edit.name])
        elif not edit.path:
            script = 'echo "$0" | calicoctl create -f -'
            found.append(["podwire", "exec", machine, "--", "sh", "-c", script, _text(edit.new)])
        elif edit.path[0] == "metadata":
            found.append(_on_kubernetes_node("label", edit.field, edit))
        elif annotation := _annotation(edit, resources[key]):
            found.append(_on_kubernetes_node("annotate", annotation, edit))
        else:
            patched.setdefault(key, []).append(edit)
    for (kind, name), own in patched.items():
        spec = _patch(own)["spec"]
        found.append(patch_command(kind.lower(), name, **spec))
    return tuple(map(tuple, found))


def _annotation(edit: Edit, resource: Resource) -> str:
    """Return the annotation of Kubernetes' Node from which a field has its value, or ""."""
    copied = str(dig(resource, "metadata", "annotations", KUBE_BGP))
    is_copied = f'"{edit.field}":{_text(edit.old)}' in copied
    return next((key for key, field in BGP_FIELDS.items() if field == edit.field and is_copied), "")


def _on_kubernetes_node(verb: str, key: str, edit: Edit) -> list[str]:
    change = [f"{key}-"] if edit.new is None else [f"{key}={edit.new}", "--overwrite"]
    return ["kubectl", verb, "node", edit.name, *change]


def patch_command(kind: str, name: str, **spec: object) -> tuple[str, ...]:
    """Return the command that sets fields of a resource's spec."""
    return "podwire", "calicoctl", "patch", kind, name, "-p", _text({"spec": spec})
