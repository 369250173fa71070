"""The parts of a definition other than schemas: names, columns, subresources, conversion.

Source: k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation/validation.go.
"""

from __future__ import annotations

import urllib.parse
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.names import dns1035_label, dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_SCOPES: Final = ("Cluster", "Namespaced")
_COLUMN_TYPES: Final = ("boolean", "date", "integer", "number", "string")
_COLUMN_FORMATS: Final = (
    "byte", "date", "date-time", "double", "float", "int32", "int64", "password",
)  # fmt: skip
# Of one version, as upstream.
MAX_SELECTABLE_FIELDS: Final = 8
_APPROVAL: Final = "api-approved.kubernetes.io"
_COMMUNITY: Final = (".k8s.io", ".kubernetes.io")


def check_spec(spec: Object) -> list[FieldError]:
    """Validate a definition's spec, except for the versions' schemas."""
    out = _check_group(str(spec.get("group") or ""))
    out += fe.required_one_of("spec.scope", spec.get("scope"), _SCOPES)
    versions = items(spec, "versions")
    names = [str(version.get("name") or "") for version in versions]
    for i, name in enumerate(names):
        out += fe.checked(f"spec.versions[{i}].name", name, dns1035_label)
    if len(set(names)) < len(names):
        text = "must contain unique version names"
        out.append(fe.invalid("spec.versions", fe.Text("[]"), text))
    if sum(bool(version.get("storage")) for version in versions) != 1:
        text = "must have exactly one version marked as storage version"
        out.append(fe.invalid("spec.versions", fe.Text("[]"), text))
    out += _check_names(spec.get("names") or {})
    for where, value in _per_version(versions, "subresources"):
        out += _check_scale((value or {}).get("scale"), f"{where}.scale")
    for where, columns in _per_version(versions, "additionalPrinterColumns"):
        for i, column in enumerate(columns or []):
            out += _check_column(column, f"{where}[{i}]")
    # A path is checked against the schema of each version, also if all versions share it.
    places = _per_version(versions, "selectableFields")
    for i, version in enumerate(versions):
        found = _check_selectable(version, places[min(i, len(places) - 1)][0])
        out += [error for error in found if error not in out]
    return out + _check_conversion(spec.get("conversion") or {}, "spec.conversion")


def check_approval(obj: Object) -> list[FieldError]:
    """Require the approval annotation for a group in k8s.io or kubernetes.io."""
    if not f".{dig(obj, 'spec', 'group')}".endswith(_COMMUNITY):
        return []
    where = f"metadata.annotations[{_APPROVAL}]"
    given = str((dig(obj, "metadata", "annotations") or {}).get(_APPROVAL) or "")
    see = "see https://github.com/kubernetes/enhancements/pull/1111"
    text = f'protected groups must have approval annotation "{_APPROVAL}"'
    if not given:
        return [fe.required(where, f"{text}, {see}")]
    if given.startswith("unapproved") or _is_url(given):
        return []
    how = 'with either a URL or a reason starting with "unapproved"'
    return [fe.invalid(where, given, f"{text} {how}, {see}")]


def check_change(new: Object, old: Object) -> list[FieldError]:
    """Reject changes of the scope, kind, group and plural, which identify the stored objects."""
    out = []
    for path in (("scope",), ("names", "kind"), ("group",), ("names", "plural")):
        value = dig(new, "spec", *path)
        if value != dig(old, "spec", *path):
            out.append(fe.invalid(".".join(("spec", *path)), value, fe.IMMUTABLE))
    return out


def _is_url(text: str) -> bool:
    try:
        url = urllib.parse.urlsplit(text)
    except ValueError:
        return False
    return bool(url.scheme and url.netloc)


def _check_group(group: str) -> list[FieldError]:
    if not group:
        return [fe.required("spec.group")]
    out = fe.checked("spec.group", group, dns1123_subdomain)
    if not out and "." not in group:
        text = "should be a domain with at least one dot"
        out.append(fe.invalid("spec.group", group, text))
    return out


def _check_names(names: Object) -> list[FieldError]:
    given = {key: str(names.get(key) or "") for key in ("plural", "singular", "kind", "listKind")}
    out = [fe.required(f"spec.names.{key}") for key, name in given.items() if not name]
    for key, name in given.items():
        if not name:
            continue
        if key in ("plural", "singular"):
            out += fe.checked(f"spec.names.{key}", name, dns1035_label)
            continue
        text = "may have mixed case, but should otherwise match: "
        out += [
            fe.invalid(f"spec.names.{key}", name, text + problem)
            for problem in dns1035_label(name.lower())
        ]
    for key in ("shortNames", "categories"):
        for i, name in enumerate(names.get(key) or []):
            out += fe.checked(f"spec.names.{key}[{i}]", name, dns1035_label)
    if given["kind"] and given["kind"] == given["listKind"]:
        text = "kind and listKind may not be the same"
        out.append(fe.invalid("spec.names.listKind", given["listKind"], text))
    return out


def _per_version(versions: list[Object], key: str) -> list[tuple[str, Any]]:
    """Return the field path and the value of ``key`` for each version.

    If all versions have the same value, upstream reports its errors once, at ``spec.KEY``.
    """
    values = [version.get(key) for version in versions]
    if values and all(value == values[0] for value in values):
        return [(f"spec.{key}", values[0])]
    return [(f"spec.versions[{i}].{key}", value) for i, value in enumerate(values)]


def _check_scale(scale: Object | None, where: str) -> list[FieldError]:
    if scale is None:
        return []
    out = []
    for key, root in (("specReplicasPath", ".spec"), ("statusReplicasPath", ".status")):
        path = str(scale.get(key) or "")
        if not path:
            out.append(fe.required(f"{where}.{key}"))
            continue
        found = _check_path(path, f"{where}.{key}")
        if not found and not path.startswith(f"{root}."):
            text = f"should be a json path under {root}"
            found = [fe.invalid(f"{where}.{key}", path, text)]
        out += found
    selector = scale.get("labelSelectorPath")
    if selector and not selector.startswith((".spec.", ".status.")):
        text = "should be a json path under either .spec or .status"
        out.append(fe.invalid(f"{where}.labelSelectorPath", selector, text))
    return out


def _check_selectable(version: Object, where: str) -> list[FieldError]:
    paths = [str(each.get("jsonPath") or "") for each in items(version, "selectableFields")]
    out = []
    for i, path in enumerate(paths):
        field = f"{where}[{i}].jsonPath"
        if not path:
            out.append(fe.required(field))
        elif problem := _why_unselectable(path, dig(version, "schema", "openAPIV3Schema")):
            out.append(fe.invalid(field, path, problem))
        elif path in paths[:i]:
            out.append(fe.duplicate(field, path))
    if len(set(paths)) > MAX_SELECTABLE_FIELDS:
        out.append(fe.too_many(where, len(set(paths)), MAX_SELECTABLE_FIELDS))
    return out


def _why_unselectable(path: str, schema: Any) -> str:
    first, *keys = path.split(".")
    if first or "[" in path:
        return "is an invalid path: expected names after dots, without array notation"
    if keys[0] == "metadata":
        return "must not point to fields in metadata"
    for key in keys:
        schema = dig(schema, "properties", key) or dig(schema, "additionalProperties")
        if not isinstance(schema, dict):
            return "is an invalid path: does not refer to a valid field"
    if schema.get("type") in ("string", "boolean", "integer"):
        return ""
    return (
        "must point to a field of type string, boolean or integer. Enum string fields and strings "
        "with formats are allowed."
    )


def _check_column(column: Object, where: str) -> list[FieldError]:
    out = [] if column.get("name") else [fe.required(f"{where}.name")]
    kind, style = column.get("type"), column.get("format")
    known = f"must be one of {','.join(_COLUMN_TYPES)}"
    if not kind:
        out.append(fe.required(f"{where}.type", known))
    elif kind not in _COLUMN_TYPES:
        out.append(fe.invalid(f"{where}.type", kind, known))
    if style and style not in _COLUMN_FORMATS:
        text = f"must be one of {','.join(_COLUMN_FORMATS)}"
        out.append(fe.invalid(f"{where}.format", style, text))
    path = str(column.get("jsonPath") or "")
    if not path:
        return [*out, fe.required(f"{where}.JSONPath")]
    return out + _check_path(path, f"{where}.JSONPath")


def _check_path(path: str, where: str) -> list[FieldError]:
    if path.startswith("."):
        return []
    return [fe.invalid(where, path, "must be a simple json path starting with .")]


def _check_conversion(conversion: Object, where: str) -> list[FieldError]:
    strategy, webhook = conversion.get("strategy"), conversion.get("webhook")
    if strategy not in ("None", "Webhook"):
        return [fe.not_supported(f"{where}.strategy", strategy, ("None", "Webhook"))]
    client = f"{where}.webhookClientConfig"
    if strategy == "None":
        text = "should not be set when strategy is not set to Webhook"
        return [fe.forbidden(client, text)] if dig(webhook, "clientConfig") else []
    config, out = dig(webhook, "clientConfig"), []
    if config is None:
        out.append(fe.required(client, "required when strategy is set to Webhook"))
    elif (config.get("url") is None) == (config.get("service") is None):
        out.append(fe.required(client, "exactly one of url or service is required"))
    reviews = (webhook or {}).get("conversionReviewVersions") or []
    if not reviews:
        out.append(fe.required(f"{where}.conversionReviewVersions"))
    return out
