"""Merges what a MutatingAdmissionPolicy wants into an object, as server-side apply merges.

No manager takes ownership of a field.  Atomic values are rejected: a policy that names a part of
one would remove the other parts.

Source: k8s.io/apiserver/pkg/admission/plugin/policy/mutating/patch/smd.go, structured-merge-diff.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.apimachinery.objects import copy_json, copy_without_nulls
from podwire.emulator.kube.apimachinery.patch import typed
from podwire.emulator.kube.apimachinery.patch.fieldtypes import misfit, type_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.patch.fieldtypes import FieldType
    from podwire.emulator.kube.apimachinery.shapes import Shapes


class ConfigurationError(Exception):
    """An apply configuration that does not fit its object."""


def merge(obj: Object, configuration: Object, type_name: str, shapes: Shapes) -> Object:
    """A copy of an object with the fields of a configuration; ConfigurationError."""
    wanted: Object = copy_without_nulls(configuration)
    type_ = type_of(type_name, shapes)
    if problem := misfit(wanted, type_):
        raise ConfigurationError(f"failed to convert patch object to typed object: {problem}")
    if atomics := ", ".join(_atomics(wanted, type_, "")):
        raise ConfigurationError(
            f"invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {atomics}"
        )
    out: Object = copy_json(typed.merge(obj, wanted, type_))
    return out


def _atomics(value: Any, type_: FieldType, path: str) -> Iterator[str]:
    """Yield the paths of what can only be replaced as a whole."""
    if isinstance(value, dict):
        if not type_.has_members:
            yield path
        for key, each in value.items():
            yield from _atomics(each, type_.member(key), f"{path}.{key}")
    elif isinstance(value, list):
        if not type_.has_items:
            yield path
        for at, each in enumerate(value):
            yield from _atomics(each, type_.element, f"{path}[{at}]")
