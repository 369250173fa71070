"""CustomResourceDefinition (apiextensions-apiserver/pkg/registry/customresourcedefinition)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import NAME_AND_CREATION
from podwire.emulator.kube.apimachinery.kinds.apiextensions.definitionschema import check_schema
from podwire.emulator.kube.apimachinery.kinds.apiextensions.definitionspec import (
    check_approval,
    check_change,
    check_spec,
)
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, set_default, sub
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    names = sub(spec, "names")
    kind = str(names.get("kind") or "")
    if not names.get("singular"):
        names["singular"] = kind.lower()
    if not names.get("listKind") and kind:
        names["listKind"] = f"{kind}List"
    set_default(spec, "conversion", {"strategy": "None"})


def _storage_versions(obj: Object) -> list[str]:
    return [each.get("name") for each in items(obj, "spec", "versions") if each.get("storage")]


def _prepare_for_create(obj: Object) -> None:
    """Mark a new definition as established, since it is served as soon as it is stored."""
    at = obj["metadata"]["creationTimestamp"]
    spec = obj["spec"]
    conditions = [
        {
            "type": kind,
            "status": "True",
            "lastTransitionTime": at,
            "reason": reason,
            "message": text,
        }
        for kind, reason, text in (
            ("NamesAccepted", "NoConflicts", "no conflicts found"),
            ("Established", "InitialNamesAccepted", "the initial names have been accepted"),
        )
    ]
    names = copy_json(spec.get("names") or {})
    obj["status"] = {
        "conditions": conditions,
        "acceptedNames": names,
        "storedVersions": _storage_versions(obj),
    }


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out = check_spec(spec)
    wanted = f"{dig(spec, 'names', 'plural') or ''}.{spec.get('group') or ''}"
    name = str(dig(obj, "metadata", "name") or "")
    if name and name != wanted:
        text = 'must be spec.names.plural+"."+spec.group'
        out.append(fe.invalid("metadata.name", name, text))
    schemas = [dig(version, "schema", "openAPIV3Schema") for version in items(spec, "versions")]
    for i, schema in enumerate(schemas):
        if not schema:
            text = "schemas are required"
            out.append(fe.required(f"spec.versions[{i}].schema.openAPIV3Schema", text))
    if not out:
        # Upstream takes a schema that all versions share for the definition's own.
        shared = all(schema == schemas[0] for schema in schemas)
        for i, schema in enumerate(schemas[:1] if shared else schemas):
            where = "spec.validation" if shared else f"spec.versions[{i}].schema"
            out += check_schema(schema, f"{where}.openAPIV3Schema")
    return out


def _prepare_status(new: Object, _old: Object, _now: float) -> None:
    if not new["status"].get("storedVersions"):
        new["status"]["storedVersions"] = _storage_versions(new)


KIND: Final = ResourceType(
    group="apiextensions.k8s.io",
    version="v1",
    kind="CustomResourceDefinition",
    plural="customresourcedefinitions",
    namespaced=False,
    short_names=("crd", "crds"),
    categories=("api-extensions",),
    subresources=(STATUS,),
    schema="apiextensions.v1.CustomResourceDefinition",
    printer=NAME_AND_CREATION,
    strategy=Strategy(
        set_defaults=_set_defaults,
        prepare_for_create=_prepare_for_create,
        validate=_validate,
        validate_create=check_approval,
        validate_update=check_change,
        is_programmable=True,
        has_generation=True,
        prepare_status=_prepare_status,
        return_deleted_object=True,
        allow_unconditional_update=False,
        allows_any_finalizer=True,
    ),
)
