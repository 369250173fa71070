"""JSON patches (RFC 6902) as the API server applies them, with its library's error messages.

Source: gopkg.in/evanphx/json-patch.v4.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import copy_json, dump_json

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# Bytes of JSON that the copies of one patch may add, which can double with each of them
# (JSONPatchMaxCopyBytes).
MAX_COPIED: Final = 3 * 1024 * 1024
_NEGATIVE: Final = re.compile(r"-[1-9][0-9]{0,17}")
_MISSING: Final = {
    "add": 'add operation does not apply: doc is missing path: "{}"',
    "remove": 'remove operation does not apply: doc is missing path: "{}"',
    "replace": "replace operation does not apply: doc is missing path: {}",
    "test": "test operation does not apply: is missing path: {}",
    "move": "move operation does not apply: doc is missing from path: {}",
    "copy": "copy operation does not apply: doc is missing from path: {}",
}


class PatchError(Exception):
    """An operation that cannot be applied, or is none."""


class PatchTestError(PatchError):
    """An operation ``test`` that found another value."""


def apply(operations: list[Any], old: Object) -> Any:
    """The patched value; PatchError."""
    import jsonpatch

    operations = [_with_value(operation) for operation in operations]
    try:
        jsonpatch.JsonPatch(operations)  # checks all operations before the first is applied
        out: Any = copy_json(old)
        copied = 0
        for operation in operations:
            found = _prepared(operation, out)
            if found is None:
                continue
            if found["op"] == "copy":
                copied += len(dump_json(jsonpatch.JsonPointer(found["from"]).resolve(out)))
                if copied > MAX_COPIED:
                    raise PatchError(
                        "Unable to complete the copy, the accumulated size increase of copy "
                        f"operations is {copied}, exceeding the limit {MAX_COPIED}"
                    )
            out = jsonpatch.JsonPatch([found]).apply(out, in_place=True)
    except jsonpatch.JsonPatchTestFailed:
        raise PatchTestError(f"testing value {operation['path']} failed: test failed") from None
    except (
        jsonpatch.JsonPatchException, jsonpatch.JsonPointerException, TypeError, KeyError,
    ) as error:  # fmt: skip
        raise PatchError(str(error)) from None
    return out


def _with_value(operation: Any) -> Any:
    """The operation; a value that is left out is null."""
    if isinstance(operation, dict) and operation.get("op") in ("add", "replace", "test"):
        return {"value": None, **operation}
    return operation


def _prepared(operation: Object, doc: Any) -> Object | None:
    """The operation as the library needs it, None if there is nothing to do; PatchError."""
    kind, path = operation["op"], str(operation["path"])
    if not path:
        return operation
    if "/-" in path:
        # The index is that in the resulting list.
        is_within = str(operation.get("from")).rpartition("/")[0] == path.rpartition("/")[0]
        grows = kind in ("add", "copy") or (kind == "move" and not is_within)
        path = _from_start(path, doc, grows=grows)
        operation = {**operation, "path": path}
    if kind in ("move", "copy"):
        operation = {**operation, "from": _from_start(str(operation["from"]), doc)}
    source = str(operation["from"]) if kind in ("move", "copy") else path
    if not source.startswith("/"):
        raise PatchError(f"{_MISSING[kind].format(source)}: missing value")
    *parents, key = [part.replace("~1", "/").replace("~0", "~") for part in source.split("/")[1:]]
    holder = doc
    for part in parents:
        holder = _member(holder, part)
        if not isinstance(holder, dict | list):
            raise PatchError(f"{_MISSING[kind].format(source)}: missing value")
    if isinstance(holder, list) and kind == "replace" and not key.isdecimal():
        text = f"replace operation does not apply: doc is missing key: {path}"
        raise PatchError(f"{text}: missing value")
    if isinstance(holder, dict) and key not in holder:
        if kind == "replace":
            return {**operation, "op": "add"}
        if kind == "copy":
            return {"op": "add", "path": path, "value": None}
        if kind == "test" and operation.get("value") is None:
            return None
        if kind in ("remove", "move"):
            text = f"Unable to remove nonexistent key: {key}: missing value"
            raise PatchError(f"error in {kind} for path: '{path}': {text}")
    return operation


def _from_start(path: str, doc: Any, *, grows: bool = False) -> str:
    """A path without negative indexes, which count from the end of a list."""
    parts = path.split("/")
    for at, part in enumerate(parts[1:], 1):
        if isinstance(doc, list) and _NEGATIVE.fullmatch(part):
            index = int(part) + len(doc) + (grows and at == len(parts) - 1)
            parts[at] = str(index) if index >= 0 else part
        doc = _member(doc, parts[at].replace("~1", "/").replace("~0", "~"))
    return "/".join(parts)


def _member(holder: Any, key: str) -> Any:
    if isinstance(holder, dict):
        return holder.get(key)
    if isinstance(holder, list) and key.isdecimal() and int(key) < len(holder):
        return holder[int(key)]
    return None
