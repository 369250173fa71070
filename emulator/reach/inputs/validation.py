"""Validates objects of Kubernetes' own kinds as the API server does.

Inputs may come from a newer release than Podwire's schemas.  An unknown field is therefore removed
if it cannot affect connections and does not look like a mistake.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.definitions import shapes
from podwire.agents.pod_network.manifests import Reading, unknown_field
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.typos import is_typo
from podwire.emulator.kube.apimachinery import lifecycle, quantity, strict
from podwire.emulator.kube.apimachinery.names import check_metadata, dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, drop_nulls, items
from podwire.emulator.kube.apimachinery.shapes import SCALARS, zero
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType
    from podwire.emulator.kube.apimachinery.shapes import TypeShape

# The paths within parts that do not reach the emulated cluster.
_DROPPED: Final = re.compile(
    r"(^|\.)(status|managedFields|finalizers|volume\w*|resource(s|Claims)|securityContext|env"
    r"|envFrom|\w+Probe|lifecycle|ephemeralContainers|resizePolicy|restartPolicyRules|image"
    r"|\w*[sS]trategy|podFailurePolicy|successPolicy|matchConditions|ownerReferences)($|[.\[])"
)
# Where one of these is unknown, it is wrongly indented rather than new.
_ESSENTIAL: Final = re.compile(
    "labels|selector|containers|ports|(container|target|host|node)Port|host(Network|Aliases)"
    "|dns(Policy|Config)|serviceAccountName|node(Name|Selector)"
)
_TYPE_NAMES: Final = {
    str: "a string", bool: "a boolean", int: "an integer", float: "a number", list: "a list",
    dict: "a mapping",
}  # fmt: skip


def is_exported(obj: Object) -> bool:
    """Return whether an object comes from a cluster, whose API server has accepted it."""
    marks = (dig(obj, "metadata", key) for key in ("uid", "resourceVersion", "ownerReferences"))
    return any(marks) or bool(dig(obj, "status", "phase"))


def read_builtin(resource: ResourceType, obj: Object) -> Reading:
    """Validate an object, from which nulls and the fields of other releases are removed."""
    is_dump = is_exported(obj)
    fields = _Fields(allows_new=is_dump and not resource.kind.endswith("Policy"))
    fields.check(obj, f"@{resource.schema}", "")
    if fields.problems:
        return Reading(problems=fields.problems)
    drop_nulls(obj)
    # People remove what is private from a dump before they share it.
    for number, container in enumerate(items(obj, "spec", "containers") if is_dump else ()):
        container.setdefault("name", f"container-{number}")
    trial = copy_json(obj)
    assigned = {
        "uid": "0",
        "creationTimestamp": "",
        **({"resourceVersion": "1"} if is_dump else {}),
    }
    trial["metadata"] = assigned | trial["metadata"]
    trial.pop("status", None)
    try:
        strict.check(trial, resource.schema, shapes(), strict=False)
        lifecycle.complete_create(resource, trial)
    except lifecycle.InvalidObjectError as error:
        # The rules for the dropped parts of another release are not known.
        is_lenient = is_dump or fields.has_new
        found = [each for each in error.found if not (is_lenient and _DROPPED.search(each.field))]
        return Reading(obj, [str(each) for each in found])
    except (StatusError, strict.DecodeError) as error:
        return Reading(problems=[f"spec: {error}"])
    return Reading(obj)


def read_custom(read: Callable[[Object], Reading], obj: Object) -> Reading:
    """Validate the metadata of a custom resource, and then ``read`` it."""
    fields = _Fields(allows_new=is_exported(obj))
    fields.check(obj["metadata"], "@meta.v1.ObjectMeta", "metadata")
    if fields.problems:
        return Reading(problems=fields.problems)
    namespaced = "namespace" in drop_nulls(obj["metadata"])
    found = check_metadata(
        obj, namespaced=namespaced, name_check=dns1123_subdomain, is_builtin=False
    )
    return Reading(problems=[str(each) for each in found]) if found else read(obj)


class _Fields:
    """Collects all unknown fields and wrong types, each with its full path."""

    def __init__(self, *, allows_new: bool) -> None:
        self._allows_new = allows_new
        self.has_new = False
        self.problems: list[str] = []

    def check(self, value: Any, code: str, path: str) -> None:
        """Check a value against a type code of ``shapes``."""
        head = code[0]
        allowed = (dict,) if head in "@{" else (list,) if head == "[" else SCALARS[code][1]
        if type(value) not in allowed:
            wanted, found = " or ".join(map(_TYPE_NAMES.__getitem__, allowed)), type(value)
            hint = "; put it in quotes" if code == "s" and found not in (list, dict) else ""
            self.problems.append(f"{path}: must be {wanted}, not {_TYPE_NAMES[found]}{hint}")
        elif head == "@" and (shape := shapes().type(code[1:])):
            self._struct(value, shape, path and f"{path}.")
        elif head in "[{":
            for slot in value if head == "{" else range(len(value)):
                if value[slot] is None:
                    value[slot] = zero(code[1:])
                else:
                    step = f".{slot}" if head == "{" else f"[{slot}]"
                    self.check(value[slot], code[1:], path + step)
        elif code == "q":
            try:
                quantity.canonical(str(value))
            except UsageError as error:
                self.problems.append(f"{path}: {error}")

    def _struct(self, obj: Object, shape: TypeShape, prefix: str) -> None:
        for key, value in list(obj.items()):
            if (value is None and key in shape.codes) or type(value) is shape.exact.get(key):
                continue
            if key in shape.codes:
                self.check(value, shape.codes[key], prefix + key)
            elif self._may_be_new(key, shape.codes.keys() - obj.keys(), prefix + key):
                self.has_new = True
                del obj[key]
            else:
                self.problems.append(unknown_field(prefix + key, key, shape.codes))

    def _may_be_new(self, key: str, absent: set[str], path: str) -> bool:
        if path.partition(".")[0] == "status":
            return True
        is_mistake = _ESSENTIAL.fullmatch(key) or any(is_typo(key, each) for each in absent)
        parent = path.removesuffix(key)
        return not is_mistake and (self._allows_new or bool(_DROPPED.search(parent)))
