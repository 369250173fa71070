"""FlowSchema (pkg/registry/flowcontrol/flowschema)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    Column,
    Printer,
    age_of,
    none_if_empty,
)
from podwire.emulator.kube.apimachinery.kinds.flowcontrol.advice import advise
from podwire.emulator.kube.apimachinery.kinds.statuses import validate_condition_types
from podwire.emulator.kube.apimachinery.names import dns1123_label, dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import (
    dig,
    items,
    name_of,
    omit_empty,
    sub,
)
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_DEFAULT_PRECEDENCE: Final = 1000
_MAX_PRECEDENCE: Final = 10000
_METHODS: Final = ("ByNamespace", "ByUser")
# A subject's kind, and the field that names it.
_SUBJECTS: Final = {"Group": "group", "ServiceAccount": "serviceAccount", "User": "user"}
_VERBS: Final = (
    "create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch",
)  # fmt: skip


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    omit_empty(spec)
    spec.setdefault("matchingPrecedence", _DEFAULT_PRECEDENCE)


def _validate(obj: Object) -> list[FieldError]:
    spec, out = obj["spec"], []
    precedence, where = spec["matchingPrecedence"], "spec.matchingPrecedence"
    if not 0 < precedence <= _MAX_PRECEDENCE:
        out.append(fe.invalid(where, precedence, f"must be between 1 and {_MAX_PRECEDENCE}"))
    elif precedence == 1 and name_of(obj) != "exempt":
        out.append(fe.invalid(where, precedence, "is reserved for the schema named 'exempt'"))
    method = spec.get("distinguisherMethod")
    if method is not None and method.get("type") not in _METHODS:
        out.append(fe.not_supported("spec.distinguisherMethod.type", method.get("type"), _METHODS))
    level, where = (
        dig(spec, "priorityLevelConfiguration", "name"),
        "spec.priorityLevelConfiguration",
    )
    if level:
        out += fe.checked(f"{where}.name", level, dns1123_subdomain)
    else:
        out.append(fe.required(f"{where}.name", "must reference a priority level"))
    for i, rule in enumerate(items(spec, "rules")):
        out += _validate_rule(rule, f"spec.rules[{i}]")
    return out


def _validate_rule(rule: Object, where: str) -> list[FieldError]:
    out = [] if rule.get("subjects") else [fe.required(f"{where}.subjects")]
    for i, subject in enumerate(items(rule, "subjects")):
        out += _validate_subject(subject, f"{where}.subjects[{i}]")
    if not rule.get("resourceRules") and not rule.get("nonResourceRules"):
        out.append(fe.required(where, "must have resourceRules or nonResourceRules"))
    for i, each in enumerate(items(rule, "resourceRules")):
        at = f"{where}.resourceRules[{i}]"
        out += _validate_lists(each, at, "verbs", "apiGroups", "resources")
        namespaces = items(each, "namespaces")
        if namespaces or not each.get("clusterScope"):
            out += _validate_lists(each, at, "namespaces")
        for j, name in enumerate(() if "*" in namespaces else namespaces):
            out += fe.checked(f"{at}.namespaces[{j}]", name, dns1123_label)
    for i, each in enumerate(items(rule, "nonResourceRules")):
        at, urls = f"{where}.nonResourceRules[{i}]", items(each, "nonResourceURLs")
        out += _validate_lists(each, at, "verbs", "nonResourceURLs")
        for j, url in enumerate(() if "*" in urls else urls):
            out += fe.checked(f"{at}.nonResourceURLs[{j}]", url, _url_path)
    return out


def _validate_lists(rule: Object, where: str, *keys: str) -> list[FieldError]:
    """Each list has values, or only a wildcard."""
    out: list[FieldError] = []
    for key in keys:
        values, at = items(rule, key), f"{where}.{key}"
        if not values:
            out.append(fe.required(at, "must contain at least one value"))
        elif "*" in values:
            if len(values) > 1:
                out.append(fe.invalid(at, fe.as_json(values), "'*' must be the only value"))
        elif key == "verbs" and not set(values) <= set(_VERBS):
            out.append(fe.not_supported(at, fe.as_json(values), _VERBS))
    return out


def _url_path(path: str) -> list[str]:
    if not path.startswith("/"):
        return ["must start with a slash"]
    if " " in path or "//" in path:
        return ["must not contain white space or a double slash"]
    return ["may have a wildcard only as its suffix '/*'"] if "*" in path.removesuffix("/*") else []


def _validate_subject(subject: Object, where: str) -> list[FieldError]:
    kind = subject.get("kind") or ""
    if kind not in _SUBJECTS:
        return [fe.not_supported(f"{where}.kind", kind, tuple(_SUBJECTS))]
    out = [
        fe.forbidden(f"{where}.{key}", f"may only be set when `kind` is '{other}'")
        for other, key in _SUBJECTS.items()
        if other != kind and key in subject
    ]
    named, at = subject.get(_SUBJECTS[kind]), f"{where}.{_SUBJECTS[kind]}"
    if named is None:
        return [*out, fe.required(at, f"must be set when `kind` is '{kind}'")]
    if not named.get("name"):
        out.append(fe.required(f"{at}.name"))
    if kind == "ServiceAccount":
        if named.get("name", "*") != "*":
            out += fe.checked(f"{at}.name", named["name"], dns1123_subdomain)
        if named.get("namespace"):
            out += fe.checked(f"{at}.namespace", named["namespace"], dns1123_label)
        else:
            out.append(fe.required(f"{at}.namespace"))
    return out


def _row(obj: Object, now: float) -> list[Any]:
    conditions = items(obj, "status", "conditions")
    return [
        name_of(obj),
        dig(obj, "spec", "priorityLevelConfiguration", "name"),
        dig(obj, "spec", "matchingPrecedence"),
        none_if_empty(dig(obj, "spec", "distinguisherMethod", "type")),
        age_of(obj, now),
        next((each.get("status") for each in conditions if each.get("type") == "Dangling"), "?"),
    ]


KIND: Final = ResourceType(
    group="flowcontrol.apiserver.k8s.io",
    version="v1",
    kind="FlowSchema",
    plural="flowschemas",
    namespaced=False,
    subresources=(STATUS,),
    schema="flowcontrol.v1.FlowSchema",
    printer=Printer(
        (
            NAME,
            Column("PriorityLevel", "The priority level of matching requests."),
            Column("MatchingPrecedence", "The schema with the lowest number is chosen."),
            Column("DistinguisherMethod", "How requests are divided into flows."),
            AGE,
            Column("MissingPL", "Whether the priority level does not exist."),
        ),
        _row,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        advise=advise,
        has_generation=True,
        status_metadata=(),
        validate_status=validate_condition_types,
    ),
)
