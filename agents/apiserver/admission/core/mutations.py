"""What the mutations of a MutatingAdmissionPolicy make of an object.

Source: k8s.io/apiserver/pkg/admission/plugin/policy/mutating/patch.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.admission.core.policies import Variables
from podwire.emulator.kube.apimachinery.cel.structs import PATCH, PatchKeys, Struct, to_json
from podwire.emulator.kube.apimachinery.cel.syntax import ExpressionError
from podwire.emulator.kube.apimachinery.cel.values import CelError, TooMuchWorkError
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.expressions import (
    compiled,
    variables_of,
)
from podwire.emulator.kube.apimachinery.objects import Object, dig
from podwire.emulator.kube.apimachinery.patch import applyconfigurations, jsonpatches

if TYPE_CHECKING:
    from podwire.agents.apiserver.admission.core.typed import Types
    from podwire.emulator.kube.apimachinery.cel.program import Budget

_KEYS: Final = PatchKeys()


class MutationError(Exception):
    """A mutation that fails; whether the request does is the policy's choice."""


def mutated(
    policy: Object, mutation: Object, names: Object, budget: Budget, types: Types
) -> Object:
    """The object of ``names``, the variables of expressions, after one mutation of a policy.

    MutationError if it fails; StatusError if its patch makes what no such object is.
    """
    given = variables_of(policy["spec"])
    names = {**names, "jsonpatch": _KEYS}
    names["variables"] = Variables(given, names, budget)
    obj: Object = names["object"]
    is_patch = mutation.get("patchType") == "JSONPatch"
    text = str(dig(mutation, "jsonPatch" if is_patch else "applyConfiguration", "expression"))
    try:
        value = compiled(text.strip(), given, patches=True).evaluate(names, budget)
        if is_patch:
            return _patched(obj, _operations(value, budget), types)
        wanted = _configuration(value, budget)
    except ExpressionError as error:
        raise MutationError(f"compilation failed: {error}") from None
    except (CelError, TooMuchWorkError) as error:
        raise MutationError(f"expression '{text}' resulted in error: {error}") from None
    except ValueError as error:
        raise MutationError(f"type mismatch: {error}") from None
    try:
        found = applyconfigurations.merge(obj, wanted, types.name, types.shapes)
    except applyconfigurations.ConfigurationError as error:
        raise MutationError(f"error applying patch: {error}") from None
    # Quantities get their canonical form.
    types.read(found, knows_all=False)
    return found


def _configuration(value: Any, budget: Budget) -> Object:
    if not isinstance(value, Struct):
        raise CelError("unsupported return type from ApplyConfiguration expression")
    found: Object = to_json(value, budget)
    return {key: each for key, each in found.items() if key not in ("apiVersion", "kind")}


def _operations(value: Any, budget: Budget) -> list[Object]:
    """The operations of a patch; each value is a separate object."""
    out: list[Object] = []
    for each in value if type(value) is list else [value]:
        if not isinstance(each, Struct) or each.cel_type != PATCH:
            raise ValueError("JSONPatchType.expression should evaluate to array of JSONPatch")
        operation: Object = {key: str(each.fields.get(key) or "") for key in ("op", "path", "from")}
        if not operation["from"]:
            del operation["from"]
        if "value" in each.fields:
            operation["value"] = to_json(each.fields["value"], budget)
        out.append(operation)
    return out


def _patched(obj: Object, operations: list[Object], types: Types) -> Object:
    try:
        found = jsonpatches.apply(operations, obj)
    except jsonpatches.PatchTestError:
        # The patch is meant for other objects.
        return obj
    except jsonpatches.PatchError as error:
        raise MutationError(f"JSON Patch: {error}") from None
    if not isinstance(found, dict):
        raise MutationError("JSON Patch: the patched object is not a JSON object")
    types.read(found, knows_all=not types.is_custom)
    return found
