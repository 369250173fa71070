"""Tells a run's writes to an object from other people's, by its ``managedFields`` (pure).

Comparing contents would not do: controllers change objects too, and a user who applies the run's
manifest again changes no value.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

    # The digests of the entries in ``managedFields`` that a run has caused, by their identity.
    Writes = Mapping[str, str]

LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
_TEST_API: Final = ("podwire", "podwire-test")
# How the field managers of the cluster's own programs begin.
_AGENTS: Final = ("kube-", "kubelet", "metallb", *networks.NAMES)
# The same for the tools that people use.
_TOOLS: Final = ("kubectl", "helm")


def is_tracked(obj: Object) -> bool:
    """Return whether an object's writers are known; not if it was created without any fields."""
    return bool(dig(obj, "metadata", "managedFields"))


def _records(obj: Object) -> list[Object]:
    """Return the entries of ``managedFields`` that can stand for somebody's work."""
    if not is_tracked(obj):  # its content stands in
        content = [obj.get(key) for key in ("spec", "data", "binaryData")]
        content += [dig(obj, "metadata", key) for key in ("labels", "annotations")]
        return [{"manager": _TEST_API[0], "content": content}] if obj else []
    return [
        record
        for record in obj["metadata"]["managedFields"]
        if record.get("subresource") != "status" and not _manager(record).startswith(_AGENTS)
    ]


def _manager(record: Object) -> str:
    return str(record.get("manager", ""))


def _identity(record: Object) -> str:
    return "/".join(record.get(key, "") for key in ("manager", "operation", "subresource"))


def _digest(record: Object) -> str:
    """Return a record's hash, and after a space its time."""
    hashed = hashlib.sha256(json.dumps(record, sort_keys=True).encode()).hexdigest()[:16]
    return f"{hashed} {record.get('time', '')}"


def writes_between(before: Object, after: Object) -> Writes:
    """Return the traces of the request that has turned one version of an object into the other."""
    earlier = _records(before)
    return {_identity(each): _digest(each) for each in _records(after) if each not in earlier}


def with_write(own: Writes, before: Object, after: Object) -> Writes:
    """Add a request's traces; a record from which it only took fields stays somebody else's."""
    foreign = {_identity(each) for each in _records(before) if own and _identity(each) not in own}
    traces = writes_between(before, after)
    return {**own, **{key: traces[key] for key in traces if key not in foreign}}


def _foreign_records(obj: Object, own: Writes) -> list[Object]:
    if not own:  # the run did not live to see the response, or its release recorded no writes
        return [each for each in _records(obj) if _manager(each) not in _TEST_API]
    return [each for each in _records(obj) if own.get(_identity(each)) != _digest(each)]


def is_changed_by_others(obj: Object, own: Writes) -> bool:
    """Return whether anybody but the run and the cluster has written to an object."""
    return bool(_foreign_records(obj, own))


def is_changed_by_hand(obj: Object, own: Writes) -> bool:
    """Return whether a person's tool has written to an object outside the run.

    If the object is not tracked, any other writer counts, because it may have been a person.
    """
    if own and not is_tracked(obj):
        return is_changed_by_others(obj, own)
    for record in _records(obj) if own else ():
        if record.get("subresource", "") not in ("", "scale"):
            continue  # a run does not record its own writes to these
        known = own.get(_identity(record))
        # A record also changes when it loses a field, but then it keeps its time.
        is_new = known is None or record.get("time", "") > known.partition(" ")[2]
        if is_new and _manager(record).startswith(_TOOLS):
            return True
    return False


def is_from_kubectl_expose(obj: Object) -> bool:
    """Return whether a Service was derived from an object that already existed."""
    return any(_manager(each) == "kubectl-expose" for each in _records(obj))


def is_applied_with_kubectl(obj: Object) -> bool:
    """Return whether ``kubectl apply`` may find nothing to write to an object."""
    return any(map(_is_kubectl_apply, _records(obj)))


def _is_kubectl_apply(record: Object) -> bool:
    if record.get("operation") == "Apply":
        return _manager(record) == "kubectl"
    return dig(record, "fieldsV1", "f:metadata", "f:annotations", f"f:{LAST_APPLIED}") is not None


def is_written_by_hand(obj: Object) -> bool:
    """Return whether a person's tool has written to an object, and not only controllers."""
    copies_annotations = obj.get("kind") == "ControllerRevision"
    if dig(obj, "metadata", "annotations", LAST_APPLIED) and not copies_annotations:
        return True
    return any(_manager(each).startswith(_TOOLS) for each in _records(obj))


def with_applied_values(restored: Object, current: Object, left: Object, own: Writes) -> Object:
    """Return ``restored`` with today's value of each field that somebody else has applied.

    ``left`` is the object as the run has left it.  A three-way merge cannot see that the user has
    since asked for the same value as the run.
    """
    selections = [
        _selection_of(record.get("fieldsV1") or {})
        for record in _foreign_records(current, own)
        if record.get("operation") == "Apply" and _manager(record) not in _TEST_API
    ]
    manifest = dig(current, "metadata", "annotations", LAST_APPLIED)
    if manifest and manifest != dig(left, "metadata", "annotations", LAST_APPLIED):
        with contextlib.suppress(ValueError):  # an annotation can have any text
            selections.append(json.loads(manifest))
    for selection in selections:
        restored = _overlaid(restored, current, selection)
    return restored


def _selection_of(fields: Object) -> Any:
    """Give a field set the form of a manifest, with None for its values."""
    items = [
        (_selection_of(below) or {}) | json.loads(key[2:])
        for key, below in fields.items()
        if key.startswith("k:")
    ]
    named = {key[2:]: _selection_of(below) for key, below in fields.items() if key.startswith("f:")}
    return items or named or None


def _overlaid(restored: Any, current: Any, selection: Any) -> Any:
    """Copy from ``current`` the fields that ``selection`` has."""
    versions = (restored, current, selection)
    if isinstance(current, dict) and isinstance(selection, dict):
        fields = dict(restored) if isinstance(restored, dict) else {}
        for key in selection:
            if key in current:
                fields[key] = _overlaid(fields.get(key), current[key], selection[key])
        return fields
    if all(map(_is_named_list, versions)):
        by_name = [{item["name"]: item for item in each} for each in versions]
        return [*_overlaid(*by_name).values()]
    return current


def _is_named_list(value: Any) -> bool:
    """Return whether a value is a list whose items have unique names, as containers do."""
    if not isinstance(value, list):
        return False
    names = [item.get("name") for item in value if isinstance(item, dict)]
    return len({name for name in names if isinstance(name, str)}) == len(value)
