"""Validates objects of Kubernetes' own kinds as the API server does.

Inputs may come from a newer release than Podwire's schemas.  An unknown field is therefore removed
if it cannot affect connections and does not look like a mistake.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.definitions import shapes
from podwire.agents.pod_network.manifests import Reading, unknown_field
from podwire.apps.reach.inputs.model import is_exported
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.typos import is_typo
from podwire.emulator.kube.apimachinery import lifecycle, quantity, strict
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.names import check_metadata, dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import copy_json, drop_nulls, items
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


def read_builtin(resource: ResourceType, obj: Object) -> Reading:
    """Validate an object, from which nulls and the fields of other releases are removed."""
    is_dump = is_exported(obj)
    fields = _Fields(allows_new=is_dump and not resource.kind.endswith("Policy"))
    fields.check(obj, f"@{resource.schema}", "")
    if fields.problems:
        return Reading(problems=fields.problems)
    drop_nulls(obj)
    if is_dump:
        # People remove what is private from a dump before they share it.
        for number, container in enumerate(items(obj, "spec", "containers")):
            container.setdefault("name", f"container-{number}")
    trial = _as_stored(obj, is_dump=is_dump)
    try:
        strict.check(trial, resource.schema, shapes(), strict=False)
        lifecycle.complete_create(resource, trial)
    except lifecycle.InvalidObjectError as error:
        # The rules for the dropped parts of another release are not known.
        is_lenient = is_dump or fields.has_new
        problems = []
        for field_error in error.found:
            if not (is_lenient and _DROPPED.search(field_error.field)):
                problems.append(str(field_error))
        return Reading(obj, problems)
    except (StatusError, strict.DecodeError) as error:
        return Reading(problems=[f"spec: {error}"])
    return Reading(obj)


def read_ingress(ingress: Object) -> Reading:
    """Validate a copy of an Ingress."""
    resource = next(resource for resource in load_kinds() if resource.kind == "Ingress")
    return read_builtin(resource, copy_json(ingress))


def _as_stored(obj: Object, *, is_dump: bool) -> Object:
    """Return a copy without status, and with the metadata that the API server would assign."""
    assigned = {"uid": "0", "creationTimestamp": "1970-01-01T00:00:00Z"}
    if is_dump:
        assigned["resourceVersion"] = "1"
    copy: Object = copy_json(obj)
    copy["metadata"] = assigned | copy["metadata"]
    copy.pop("status", None)
    return copy


def read_custom(read: Callable[[Object], Reading], obj: Object) -> Reading:
    """Validate the metadata of a custom resource, and then ``read`` it."""
    fields = _Fields(allows_new=is_exported(obj))
    fields.check(obj["metadata"], "@meta.v1.ObjectMeta", "metadata")
    if fields.problems:
        return Reading(problems=fields.problems)
    namespaced = "namespace" in drop_nulls(obj["metadata"])
    errors = check_metadata(
        obj, namespaced=namespaced, name_check=dns1123_subdomain, is_builtin=False
    )
    if errors:
        return Reading(problems=list(map(str, errors)))
    return read(obj)


class _Fields:
    """Collects all unknown fields and wrong types, each with its full path.

    A type is a code of ``shapes``: ``@NAME`` is a struct, ``[CODE`` a list, ``{CODE`` a mapping,
    and one letter a scalar, such as ``s`` for a string or ``q`` for a quantity.
    """

    def __init__(self, *, allows_new: bool) -> None:
        self._allows_new = allows_new
        # Whether a field was removed because it may come from a newer release.
        self.has_new = False
        self.problems: list[str] = []

    def check(self, value: Any, code: str, path: str) -> None:
        """Check a value against a type code."""
        head, rest = code[0], code[1:]
        if type(value) not in _python_types(code):
            self.problems.append(f"{path}: {_wrong_type(value, code)}")
        elif head == "@":
            if shape := shapes().type(rest):
                self._check_struct(value, shape, prefix=f"{path}." if path else "")
        elif head == "{":
            for key in value:
                self._check_member(value, key, rest, f"{path}.{key}")
        elif head == "[":
            for index in range(len(value)):
                self._check_member(value, index, rest, f"{path}[{index}]")
        elif code == "q":
            try:
                quantity.canonical(str(value))
            except UsageError as error:
                self.problems.append(f"{path}: {error}")

    def _check_member(self, container: Any, slot: str | int, code: str, path: str) -> None:
        """Check a member of a list or a mapping; as in Go, null becomes the type's zero value."""
        if container[slot] is None:
            container[slot] = zero(code)
        else:
            self.check(container[slot], code, path)

    def _check_struct(self, obj: Object, shape: TypeShape, prefix: str) -> None:
        for key, value in list(obj.items()):
            # Most values are null, or scalars of exactly the right type.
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
        """Return whether an unknown key can be ignored; ``absent`` are the unused known ones."""
        if path.partition(".")[0] == "status":
            return True
        is_mistake = _ESSENTIAL.fullmatch(key) or any(is_typo(key, known) for known in absent)
        parent = path.removesuffix(key)
        return not is_mistake and (self._allows_new or bool(_DROPPED.search(parent)))


def _python_types(code: str) -> tuple[type, ...]:
    """Return the types that a parsed value of a type code may have."""
    if code[0] in "@{":
        return (dict,)
    if code[0] == "[":
        return (list,)
    return SCALARS[code][1]


def _wrong_type(value: Any, code: str) -> str:
    wanted = " or ".join(_TYPE_NAMES[allowed] for allowed in _python_types(code))
    problem = f"must be {wanted}, not {_TYPE_NAMES[type(value)]}"
    if code == "s" and not isinstance(value, list | dict):
        problem += "; put it in quotes"
    return problem
