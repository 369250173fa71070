"""Evaluates access reviews, rules reviews and SelfSubjectReviews.

Source: k8s.io/kubernetes pkg/registry/authorization, pkg/apis/authorization/validation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.config import UserInfo
from podwire.agents.apiserver.rbac.core.attributes import Attributes
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_requirement
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.apiserver.rbac.core.policy import Decision, Policy
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

    Decide = Callable[[UserInfo, Attributes], Decision]

_GROUP: Final = "authorization.k8s.io"


def may_i(obj: Object, user: UserInfo, decide: Decide) -> Object:
    """The status of a SelfSubjectAccessReview; StatusError 422."""
    return _status(obj, user, decide, [])


def may_she(obj: Object, decide: Decide) -> Object:
    """The status of a SubjectAccessReview or a LocalSubjectAccessReview; StatusError 400, 422."""
    spec = obj.get("spec") or {}
    found = []
    if not spec.get("user") and not spec.get("groups"):
        text = "at least one of user or group must be specified"
        found.append(fe.invalid("spec.user", spec.get("user") or "", text))
    if obj["kind"] == "LocalSubjectAccessReview":
        place, requested = namespace_of(obj), dig(spec, "resourceAttributes", "namespace") or ""
        if requested != place and "resourceAttributes" in spec:
            text = "must match metadata.namespace"
            found.append(fe.invalid("spec.resourceAttributes.namespace", requested, text))
        if spec.get("nonResourceAttributes") is not None:
            text = "disallowed on this kind of request"
            shown = fe.Text(spec["nonResourceAttributes"])
            found.append(fe.invalid("spec.nonResourceAttributes", shown, text))
    extra = tuple((key, tuple(each)) for key, each in (spec.get("extra") or {}).items())
    groups = tuple(map(str, items(spec, "groups")))
    user = UserInfo(str(spec.get("user") or ""), groups, str(spec.get("uid") or ""), extra)
    return _status(obj, user, decide, found)


def _status(obj: Object, user: UserInfo, decide: Decide, found: list[FieldError]) -> Object:
    spec = obj.get("spec") or {}
    resource, path = spec.get("resourceAttributes"), spec.get("nonResourceAttributes")
    if resource is None and path is None:
        text = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
        found.insert(0, fe.invalid("spec.resourceAttributes", None, text))
    if resource is not None and path is not None:
        text = "cannot be specified in combination with resourceAttributes"
        found.insert(0, fe.invalid("spec.nonResourceAttributes", fe.Text(path), text))
    for key in ("fieldSelector", "labelSelector"):
        if (selector := dig(resource, key)) is not None:
            found += _validate_selector(selector, f"spec.resourceAttributes.{key}")
    metadata = {key: value for key, value in (obj.get("metadata") or {}).items() if value}
    if metadata.keys() - {"namespace", "managedFields"}:
        but = " except for namespace" if obj["kind"] == "LocalSubjectAccessReview" else ""
        found.append(fe.invalid("metadata", fe.as_json(metadata), f"must be empty{but}"))
    if found:
        raise errors.invalid("", _GROUP, "", found)
    decision = decide(user, _attributes(resource, path or {}))
    status: Object = {"allowed": decision.allowed}
    if decision.reason:
        status["reason"] = decision.reason
    return status


def _validate_selector(selector: Object, field: str) -> list[FieldError]:
    raw, terms = selector.get("rawSelector"), items(selector, "requirements")
    if raw and terms:
        text = "may not specified at the same time as requirements"
        return [fe.invalid(f"{field}.rawSelector", raw, text)]
    if not raw and not terms:
        text = f"when {field} is specified, requirements or rawSelector is required"
        return [fe.required(f"{field}.requirements", text)]
    # A newer client may know further operators, and the names of fields are not those of labels.
    ignored = (".operator", ".key") if field.endswith("fieldSelector") else (".operator",)
    found = []
    for i, term in enumerate(terms):
        where = f"{field}.requirements[{i}]"
        if ".key" in ignored and not term.get("key"):
            found.append(fe.required(f"{where}.key", "must be specified"))
        found += [e for e in validate_requirement(term, where) if not e.field.endswith(ignored)]
    return found


def _attributes(resource: Object | None, path: Object) -> Attributes:
    if resource is None:
        return Attributes(_text(path, "verb"), path=_text(path, "path") or "/")
    selector = resource.get("fieldSelector") or {}
    terms = [
        f"{term.get('key')}={term['values'][0]}"
        for term in items(selector, "requirements")
        if term.get("operator") == "In" and len(term.get("values") or ()) == 1
    ]
    return Attributes(
        _text(resource, "verb"),
        _text(resource, "group"),
        _text(resource, "resource"),
        _text(resource, "subresource"),
        _text(resource, "name"),
        _text(resource, "namespace"),
        fields=_text(selector, "rawSelector") or ",".join(terms),
    )


def _text(obj: Object, key: str) -> str:
    return str(obj.get(key) or "")


def what_may_i(obj: Object, user: UserInfo, policy: Policy, *, is_node: bool) -> Object:
    """The status of a SelfSubjectRulesReview; StatusError 400."""
    namespace = dig(obj, "spec", "namespace")
    if not namespace:
        raise errors.bad_request("no namespace on request")
    rules, absent = policy.rules_of_user(user, str(namespace))
    resources: list[Any] = []
    paths: list[Any] = []
    for rule in rules:
        (paths if rule.urls else resources).append(rule.to_object())
    problems = [absent] if absent else []
    if is_node:
        problems.insert(0, "node authorizer does not support user rule resolution")
    status: Object = {"resourceRules": resources, "nonResourceRules": paths, "incomplete": is_node}
    if problems:
        joined = ", ".join(problems)
        status["evaluationError"] = joined if len(problems) == 1 else f"[{joined}]"
    return status
