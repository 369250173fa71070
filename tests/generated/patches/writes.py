"""Generates the writes of an object: updates and all kinds of patches, by a few managers."""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from tests.generated.patches.objects import METADATA, Kind, Obj

if TYPE_CHECKING:
    import random
    from collections.abc import Iterator

JSON: Final = "application/json"
APPLY: Final = "application/apply-patch+yaml"
MERGE: Final = "application/merge-patch+json"
STRATEGIC: Final = "application/strategic-merge-patch+json"
JSON_PATCH: Final = "application/json-patch+json"
_MERGE_KEYS: Final = ("uid", "containerPort", "port", "name", "type")
_SERVERS_OWN: Final = (
    "name", "namespace", "uid", "resourceVersion", "creationTimestamp", "generation",
    "managedFields", "clusterIP", "clusterIPs", "kind", "apiVersion", "ipFamilies",
    "ipFamilyPolicy", "priority",
)  # fmt: skip
type Place = tuple[Any, Any, str]


class Write(NamedTuple):
    """A request for one object."""

    method: str
    media_type: str
    body: Any
    query: str
    subresource: str = ""


def _manifest(rng: random.Random, kind: Kind, name: str, *, is_new: bool = False) -> Obj:
    content = kind.content if is_new or kind.mutable is None else kind.mutable
    metadata = {"name": name, **METADATA(rng)}
    out: Obj = {"apiVersion": kind.api_version, "kind": kind.name, "metadata": metadata}
    out |= content(rng)
    if kind.status is not None and rng.random() < 0.2:
        out["status"] = kind.status(rng)
    return copy.deepcopy(out)


def first_write(rng: random.Random, kind: Kind, name: str) -> Write:
    """Return the request that creates an object."""
    manifest = _manifest(rng, kind, name, is_new=True)
    method, media_type = rng.choice((("POST", JSON), ("PATCH", APPLY)))
    return Write(method, media_type, manifest, "fieldManager=ann")


def _places(value: Any, pointer: str = "") -> Iterator[Place]:
    """Yield the holder, the key and the JSON pointer of each value that a client may change."""
    if isinstance(value, dict | list):
        for key in [*value] if isinstance(value, dict) else range(len(value)):
            if key not in _SERVERS_OWN:
                path = f"{pointer}/{str(key).replace('~', '~0').replace('/', '~1')}"
                if key != "metadata":
                    yield value, key, path
                yield from _places(value[key], path)


def _thin(rng: random.Random, obj: Obj, share: float, *, has_nulls: bool) -> None:
    """Remove some members, or set them to null."""
    for holder, key, _ in [*_places(obj)]:
        if isinstance(holder, dict) and key not in _MERGE_KEYS and rng.random() < share:
            if has_nulls and rng.random() < 0.4:
                holder[key] = None
            else:
                del holder[key]


def _key_of(item: Any) -> Any:
    if not isinstance(item, dict):
        return item
    return next(({key: item[key]} for key in _MERGE_KEYS if key in item), item)


def _add_directives(rng: random.Random, patch: Obj) -> None:
    for holder, key, _ in [*_places(patch)]:
        value = holder[key]
        if isinstance(value, dict) and value and rng.random() < 0.04:
            retained = [*value, "type"][rng.random() < 0.1 :]
            value |= rng.choice(
                ({"$patch": "replace"}, {"$patch": "delete"}, {"$retainKeys": retained})
            )
    for holder, key, _ in [*_places(patch)]:
        items = holder[key] if isinstance(holder, dict) and key[0] != "$" else None
        if not (isinstance(items, list) and items):
            continue
        has_objects = isinstance(items[0], dict)
        if rng.random() < 0.3:
            gone = items.pop()
            if has_objects:
                items.append(_key_of(gone) | {"$patch": "delete"})
            else:
                holder[f"$deleteFromPrimitiveList/{key}"] = [gone]
        if rng.random() < 0.4:
            kept = [each for each in items if not has_objects or "$patch" not in each]
            order = holder[f"$setElementOrder/{key}"] = [_key_of(each) for each in kept]
            if len(items) > 1 and rng.random() < 0.5:
                del items[0]
            if rng.random() < 0.05:
                order.reverse()
        elif has_objects and rng.random() < 0.1:
            items.append({"$patch": "replace"})


def _spoil(rng: random.Random, obj: Obj) -> None:
    """Add a mistake: an unknown field, a repeated item, an item without its key, or no kind."""
    places = [holder[key] for holder, key, _ in _places(obj)]
    value = rng.choice([obj, *(each for each in places if each and isinstance(each, dict | list))])
    if value is obj:
        del obj[rng.choice(("kind", "apiVersion"))]
    elif isinstance(value, list):
        value.append(copy.deepcopy(value[0]))
    elif keys := [key for key in _MERGE_KEYS if key in value and key != "type"]:
        del value[keys[0]]
    else:
        value["unknown"] = "1"


def _operations(rng: random.Random, live: Obj, other: Obj) -> list[Obj]:
    out = []
    for _ in range(rng.randint(1, 2)):
        holder, key, path = rng.choice([*_places(rng.choice((live, other)))] or [({0: 1}, 0, "/a")])
        operation = {"op": rng.choice(("add", "add", "replace", "remove", "test")), "path": path}
        if isinstance(holder, list):
            parent = path.rpartition("/")[0]
            operation["path"] = f"{parent}/{rng.choice((key, key, 0, '-', -1, len(holder)))}"
            if rng.random() < 0.3:
                operation |= {"op": rng.choice(("move", "copy")), "from": path}
        if "clusterIP" not in str(holder[key]):  # which differs between the servers
            out.append(operation | {"value": holder[key]})
    return out


def _with_sent_managers(rng: random.Random, live: Obj) -> list[Obj]:
    entries = copy.deepcopy(live["metadata"].get("managedFields", []))
    if len(entries) > 1 and rng.random() < 0.5:
        return entries[1:]
    if entries and rng.random() < 0.7:
        entries[0] |= rng.choice(
            ({"manager": "renamed"}, {"operation": "Other"}, {"fieldsV1": {"x": {}}})
        )
        return entries
    return rng.choice(([], [{}]))


def next_write(rng: random.Random, kind: Kind, live: Obj, *, is_identical: bool) -> Write:
    """Return a request that may change an object.

    Unless both copies are identical, also in their empty values, no write depends on those.
    """
    name = live["metadata"]["name"]
    body, subresource = _manifest(rng, kind, name), ""
    query = f"fieldManager={rng.choice(('ann', 'ann', 'bob', 'cat'))}"
    media_type = rng.choice(
        (APPLY, APPLY, APPLY, APPLY, STRATEGIC, STRATEGIC, MERGE, JSON_PATCH, JSON)
    )
    is_tracked = "managedFields" in live["metadata"]
    if not is_tracked:
        media_type = APPLY  # only Podwire would record an update, or who had the other fields
    is_custom = "." in kind.api_version
    is_literal = media_type == JSON_PATCH or (media_type == JSON and kind.mutable is not None)
    if (media_type == STRATEGIC and is_custom) or (is_literal and not is_identical):
        media_type = MERGE
    if media_type == APPLY and rng.random() < 0.6:
        query += "&force=true"
    # Kubernetes fails with a 500 on most applies to the scale of a custom resource.
    scalable = (MERGE,) if is_custom else (APPLY, MERGE)
    if kind.status is not None and (is_tracked or not is_custom) and rng.random() < 0.2:
        body["status"], subresource = copy.deepcopy(kind.status(rng)), "status"
        # What a write of the status does to metadata is not a matter of patches.
        body["metadata"] = {"name": name}
    elif kind.has_scale and is_tracked and media_type in scalable and rng.random() < 0.15:
        # If the count stays the same, Kubernetes may list its owner twice.
        count = rng.choice([n for n in range(4) if n != live.get("spec", {}).get("replicas")])
        scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": name}}
        return Write("PATCH", media_type, scale | {"spec": {"replicas": count}}, query, "scale")
    if media_type == JSON_PATCH:
        return Write("PATCH", media_type, _operations(rng, live, body), query)
    if media_type == JSON:
        kept = {k: v for k, v in live["metadata"].items() if subresource or k in _SERVERS_OWN}
        body["metadata"] |= {k: v for k, v in kept.items() if k not in ("uid", "managedFields")}
        if kind.mutable is not None:
            body["spec"] = live["spec"]
        return Write("PUT", media_type, body, query, subresource)
    _thin(
        rng, body, rng.choice((0, 0.05, 0.3)), has_nulls=media_type != APPLY or rng.random() < 0.3
    )
    # Kubernetes loses all managers if the ignored spec of a status write does not fit the schema.
    if rng.random() < 0.08 and not (is_custom and subresource):
        _spoil(rng, body)
    elif media_type == STRATEGIC:
        _add_directives(rng, body)
    elif media_type == MERGE and rng.random() < 0.15:
        body["metadata"]["managedFields"] = _with_sent_managers(rng, live)
    return Write("PATCH", media_type, body, query, subresource)
