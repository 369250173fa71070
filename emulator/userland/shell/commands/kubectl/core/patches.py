"""Applies and computes patches without the API server."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments

from typing import Any

from podwire.emulator.kube.apimachinery.patch import jsonpatches, mergepatch, strategic
from podwire.emulator.kube.apimachinery.shapes import Shapes

OVERRIDE_OPTIONS: Final = {"overrides": Option(), "override-type": Option()}


def _shape(structs: Mapping[str, str], **merged: tuple[str, str]) -> dict[str, Any]:
    """Describe a type by its nested structs, and by the type and key of its merged lists."""
    fields = {field: f"@{type_}" for field, type_ in structs.items()}
    fields |= {field: f"[@{type_}" for field, (type_, _) in merged.items()}
    return {"f": fields, "p": {field: ("merge", key) for field, (_, key) in merged.items()}}


# The merged lists of the objects that ``run`` and ``expose`` generate, all of which are empty or
# absent elsewhere.  Only the API server has the complete definitions.
_SHAPES: Final = Shapes(
    {
        "Object": _shape({"spec": "Spec"}),
        "Spec": _shape(
            {"template": "Object", "jobTemplate": "Object"},
            containers=("Container", "name"),
            ports=("Item", "port"),
        ),
        "Container": _shape({}, env=("Item", "name"), ports=("Item", "containerPort")),
    }
)


def with_overrides(obj: Object, args: Arguments) -> Object:
    """Apply ``--overrides`` to a generated object; raise UsageError."""
    type_ = args.text("override-type", "merge")
    if not args.text("overrides"):
        return obj
    if type_ not in ("json", "merge", "strategic"):
        raise UsageError(f"invalid override type: {type_}")
    try:
        patch = json.loads(args.text("overrides"))
    except (ValueError, RecursionError) as error:
        raise UsageError(f"Invalid JSON Patch in --overrides: {error}") from None
    result = patched(obj, patch, type_)
    if not isinstance(dig(result, "metadata", "name"), str):
        raise UsageError("--overrides must leave the object a name")
    # Tutorials often add "apiVersion": "v1", which old releases required.
    if (result.get("apiVersion"), result.get("kind")) != (obj["apiVersion"], obj["kind"]):
        raise UsageError(f"--overrides must describe a {obj['kind']} of {obj['apiVersion']}")
    for container in items(result, "spec", "containers"):
        if isinstance(container, dict):
            container.setdefault("resources", {})
    return result


def patched(obj: Object, patch: Any, type_: str) -> Object:
    """Return the patched object; raise UsageError.  Only generated objects support "strategic"."""
    if not isinstance(patch, list if type_ == "json" else dict):
        expected = "a list of operations" if type_ == "json" else "an object"
        raise UsageError(f'a patch of the type "{type_}" must be {expected}')
    if type_ == "strategic":
        return strategic.apply(obj, patch, "Object", _SHAPES)
    try:
        if isinstance(patch, list):
            result = jsonpatches.apply(patch, obj)
        else:
            result = mergepatch.apply(obj, patch)
    except jsonpatches.PatchError as error:
        raise UsageError(str(error)) from None
    if not isinstance(result, dict):
        raise UsageError("the result of the patch is not an object")
    return result


def difference(old: Any, new: Any, path: str = "") -> list[Object]:
    """Return the JSON patch that changes ``old`` into ``new``, and touches nothing else."""
    if old == new:
        return []
    operations: list[Object] = []
    if isinstance(old, dict) and isinstance(new, dict):
        for key in {**old, **new}:
            inner = f"{path}/{key.replace('~', '~0').replace('/', '~1')}"
            if key not in new:
                operations.append({"op": "remove", "path": inner})
            elif key not in old:
                operations.append({"op": "add", "path": inner, "value": new[key]})
            else:
                operations += difference(old[key], new[key], inner)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, (before, after) in enumerate(zip(old, new, strict=True)):
            operations += difference(before, after, f"{path}/{index}")
    else:
        operations.append({"op": "replace", "path": path, "value": new})
    return operations
