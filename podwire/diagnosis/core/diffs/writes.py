"""Predicts what the kubectl and calicoctl commands of a remedy do to the cluster's objects."""

from __future__ import annotations

import json
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.diagnosis.core.commands.kubectl_calls import Call, parse_call, printed_objects
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.apimachinery.patch import jsonpatches, mergepatch, strategic
from podwire.emulator.kube.changes.records import settings_of
from podwire.emulator.kube.counterfactuals import named

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.commands.command_lines import Pipeline
    from podwire.diagnosis.core.model.evidence import Evidence, Object

_EDITING_VERBS: Final = ("patch", "delete", "label", "annotate", "scale", "edit", "set", "rollout")
_MAPS_OF_METADATA: Final = ("labels", "annotations")
_APPS: Final = ("Deployment", "DaemonSet", "StatefulSet", "ReplicaSet")


class Write(NamedTuple):
    """The settings of an object before and after a remedy; None if it does not exist."""

    kind: str
    before: Object | None
    after: Object | None

    @property
    def label(self) -> str:
        """The kind and the name, with the namespace unless that is ``default``."""
        return named(self.kind, self.after or self.before or {})


def writes_of(pipelines: Sequence[Pipeline], evidence: Evidence) -> list[Write]:
    """Return one write for each known object that the commands patch, create or delete."""
    writes: dict[str, Write] = {}
    for pipeline in pipelines:
        try:
            write = _created(pipeline, evidence) or _edited(pipeline[0], evidence, writes)
        except jsonpatches.PatchError, strategic.PatchError, ValueError:
            continue  # the server would reject it too
        if write is not None:
            earlier = writes.get(write.label, write)
            writes[write.label] = write._replace(before=earlier.before)
    return list(writes.values())


def is_empty_patch(pipeline: Pipeline, evidence: Evidence) -> bool:
    """Return whether a pipeline patches a known object, and certainly leaves it as it is."""
    call = parse_call(pipeline[0])
    if call is None or call.verb != "patch" or len(call.operands) != 2:
        return False
    found = _lookup(call.operands[0], call.operands[1], call.namespace, evidence)
    if found is None:
        return False
    kind, obj = found
    try:
        patch, patch_type = _patch_of(pipeline[0], call)
        patched = _patched(kind, obj, patch, patch_type)
    except jsonpatches.PatchError, strategic.PatchError, ValueError:
        return False
    return _normalized(patched) == _normalized(obj) and not _has_unknown_field(patch, obj)


def _normalized(value: Any) -> Any:
    """Return an object without empty labels and annotations, which the API server drops too."""
    if not isinstance(value, dict):
        return value
    kept = (key for key in value if value[key] or key not in _MAPS_OF_METADATA)
    return {key: _normalized(value[key]) for key in kept}


def _has_unknown_field(patch: Any, obj: Object) -> bool:
    """Return whether a patch may remove something that our copy of the object omits."""
    if not isinstance(patch, dict):
        return False  # a JSON patch fails on a missing field
    metadata = set(patch.get("metadata") or ())
    if "resourceVersion" in obj["metadata"]:
        return "managedFields" in metadata
    # The journal has only an object's settings.
    return "status" in patch or not metadata.issubset(_MAPS_OF_METADATA)


def targets_of(pipelines: Sequence[Pipeline], evidence: Evidence) -> list[tuple[str, Object]]:
    """Return the kind and the settings of each known object that commands change in any way."""
    found = [_target(pipeline[0], evidence) for pipeline in pipelines]
    writes = [*filter(None, found), *writes_of(pipelines, evidence)]
    return [(write.kind, write.before or write.after or {}) for write in writes]


def _target(words: Sequence[str], evidence: Evidence) -> Write | None:
    """Return the unchanged object that a command edits or deletes."""
    call = parse_call(words)
    if call is None or call.verb not in _EDITING_VERBS:
        return None
    if call.verb == "rollout" and call.operands[:1] not in (["undo"], ["resume"]):
        return None
    operands = call.operands[1:] if call.verb in ("set", "rollout") else call.operands
    return _find(operands[0], operands[1], call.namespace, evidence) if operands[1:] else None


def manifests_of(pipeline: Pipeline) -> list[Object]:
    """Return the objects that a pipeline gives to kubectl or calicoctl, perhaps in a shell."""
    words = list(chain.from_iterable(pipeline))
    if "-f -" not in " ".join(words) or "patch" in words:
        return []
    return printed_objects(words)


def _created(pipeline: Pipeline, evidence: Evidence) -> Write | None:
    """Return the write of a pipeline that creates a single object."""
    match manifests_of(pipeline):
        case [manifest]:
            found = _find(manifest["kind"], name_of(manifest), namespace_of(manifest), evidence)
            return Write(manifest["kind"], found and found.before, _settings(manifest))
    return None


def _edited(words: Sequence[str], evidence: Evidence, earlier: dict[str, Write]) -> Write | None:
    """Return the write of a ``patch`` or ``delete``, which follows the ``earlier`` writes."""
    call = parse_call(words)
    if call is None or call.verb not in ("patch", "delete") or len(call.operands) != 2:
        return None
    found = _target(words, evidence)
    if found is None:
        return None
    current = earlier.get(found.label, found).after
    if call.verb == "delete" or current is None:
        return found._replace(after=None)
    return found._replace(after=_patched(found.kind, current, *_patch_of(words, call)))


def _patch_of(words: Sequence[str], call: Call) -> tuple[Any, str]:
    """Return the patch of a command, and its type."""
    patch = json.loads(call.patch)
    default_type = "merge" if "calicoctl" in words[:2] else "strategic"
    return patch, call.options.get("--type", default_type)


def _find(resource: str, name: str, namespace: str, evidence: Evidence) -> Write | None:
    """Return the settings of an object as a write that changes nothing."""
    found = _lookup(resource, name, namespace, evidence)
    if found is None:
        return None
    kind, obj = found
    return Write(kind, _settings(obj), _settings(obj))


def _lookup(
    resource: str, name: str, namespace: str, evidence: Evidence
) -> tuple[str, Object] | None:
    """Return a kind and an object by kubectl's name for that kind, which may have a group."""
    namespaces = (namespace,) if namespace else ("default", "")
    for qualified_kind, obj in _known_objects(evidence):
        kind = qualified_kind.partition(".")[0]
        is_kind = resource.lower() in (kind.lower(), qualified_kind.lower())
        if is_kind and name_of(obj) == name and namespace_of(obj) in namespaces:
            return kind, obj
    return None


def _known_objects(evidence: Evidence) -> Iterator[tuple[str, Object]]:
    """Yield each object after its kind, which has its group if it is a custom resource."""
    origin = evidence.origin or evidence
    for kind, objects in origin.objects.items():
        for obj in objects:
            yield kind, obj
    for key, obj in origin.changed_objects.items():
        yield f"{key.kind}.{key.group}".removesuffix("."), obj


def _settings(obj: Object) -> Object:
    """Return what users write, without the type, which the items of a list lack."""
    settings = settings_of(obj)
    return {key: value for key, value in settings.items() if key not in ("apiVersion", "kind")}


def _patched(kind: str, obj: Object, patch: Any, patch_type: str) -> Any:
    if patch_type == "json":
        return jsonpatches.apply(patch, obj)
    if patch_type == "merge" or not _has_list(patch):
        return mergepatch.apply(obj, patch)
    # Only the merging of lists needs the definitions of the types, which are slow to load.
    from podwire.agents.apiserver.definitions import shapes

    group = "apps" if kind in _APPS else "core"
    return strategic.apply(obj, patch, f"{group}.v1.{kind}", shapes())


def _has_list(value: Any) -> bool:
    if isinstance(value, dict):
        return any(map(_has_list, value.values()))
    return isinstance(value, list)
