"""What both kinds of webhook configurations share: defaults, validation and columns."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, count_at, number, printer_of
from podwire.emulator.kube.apimachinery.gotext import string_list
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.conditions import (
    validate_match_conditions,
)
from podwire.emulator.kube.apimachinery.kinds.admissionregistration.rules import (
    FAILURE_POLICIES,
    set_rule_defaults,
    set_selector_defaults,
    validate_rule,
    validate_selectors,
)
from podwire.emulator.kube.apimachinery.names import dns1035_label, dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import dig, items, set_default
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_NO_SIDE_EFFECTS: Final = ("None", "NoneOnDryRun")
_REVIEWS: Final = ("v1", "v1beta1")
_MAX_TIMEOUT_S: Final = 30


def _set_defaults(obj: Object, *, mutates: bool) -> None:
    for hook in items(obj, "webhooks"):
        set_default(hook, "failurePolicy", "Fail")
        set_selector_defaults(hook)
        set_default(hook, "timeoutSeconds", 10)
        if mutates:
            set_default(hook, "reinvocationPolicy", "Never")
        set_rule_defaults(items(hook, "rules"))
        service = dig(hook, "clientConfig", "service")
        if isinstance(service, dict):
            set_default(service, "port", 443)


def _validate(obj: Object) -> list[FieldError]:
    out: list[FieldError] = []
    names: list[str] = []
    for i, hook in enumerate(items(obj, "webhooks")):
        field = f"webhooks[{i}]"
        out += _validate_hook(hook, field)
        name = hook.get("name")
        if name in names:
            out.append(fe.duplicate(f"{field}.name", name))
        elif name:
            names.append(name)
    return out


def _validate_hook(hook: Object, field: str) -> list[FieldError]:
    out = _validate_name(str(hook.get("name") or ""), f"{field}.name")
    for i, rule in enumerate(items(hook, "rules")):
        out += validate_rule(rule, f"{field}.rules[{i}]")
    for key, known in (
        ("failurePolicy", FAILURE_POLICIES),
        ("reinvocationPolicy", ("IfNeeded", "Never")),
    ):
        out += fe.optional_one_of(f"{field}.{key}", hook.get(key), known)
    effects, where = hook.get("sideEffects"), f"{field}.sideEffects"
    if effects is None:
        out.append(fe.required(where, f"must specify one of {', '.join(_NO_SIDE_EFFECTS)}"))
    elif effects not in _NO_SIDE_EFFECTS:
        out.append(fe.not_supported(where, effects, _NO_SIDE_EFFECTS))
    timeout = hook.get("timeoutSeconds")
    if timeout is not None and not 1 <= timeout <= _MAX_TIMEOUT_S:
        text = f"the timeout value must be between 1 and {_MAX_TIMEOUT_S} seconds"
        out.append(fe.invalid(f"{field}.timeoutSeconds", timeout, text))
    out += validate_selectors(hook, field)
    out += _validate_client(hook.get("clientConfig") or {}, f"{field}.clientConfig")
    out += validate_match_conditions(items(hook, "matchConditions"), f"{field}.matchConditions")
    return out + _validate_reviews(
        items(hook, "admissionReviewVersions"), f"{field}.admissionReviewVersions"
    )


def _validate_name(name: str, field: str) -> list[FieldError]:
    if not name:
        return [fe.required(field)]
    found = fe.checked(field, name, dns1123_subdomain)
    if not found and name.count(".") < 2:
        text = "should be a domain with at least three segments separated by dots"
        found = [fe.invalid(field, name, text)]
    return found


def _validate_client(config: Object, field: str) -> list[FieldError]:
    url, service = config.get("url"), config.get("service")
    if (url is None) == (service is None):
        return [fe.required(field, "exactly one of url or service is required")]
    if service is None:
        return _validate_url(str(url), f"{field}.url")
    where = f"{field}.service"
    out = [
        fe.required(f"{where}.{key}", f"service {key} is required")
        for key in ("name", "namespace")
        if not service.get(key)
    ]
    port = service.get("port")
    if port is not None and not 1 <= port <= 65535:
        text = "port is not valid: must be between 1 and 65535, inclusive"
        out.append(fe.invalid(f"{where}.port", port, text))
    path = service.get("path")
    if path and not path.startswith("/"):
        out.append(fe.invalid(f"{where}.path", path, "must start with a '/'"))
    elif path and "//" in path:
        text = f"segment[{path.split('/')[1:].index('')}] may not be empty"
        out.append(fe.invalid(f"{where}.path", path, text))
    return out


def _validate_url(url: str, field: str) -> list[FieldError]:
    form = "; desired format: https://host[/path]"
    try:
        parts = urlsplit(url)
    except ValueError as error:
        return [fe.required(field, f"url must be a valid URL: {error}{form}")]
    out = []
    if parts.scheme != "https":
        text = f"'https' is the only allowed URL scheme{form}"
        out.append(fe.invalid(field, parts.scheme, text))
    if not parts.netloc:
        out.append(fe.invalid(field, parts.netloc, f"host must be specified{form}"))
    if parts.username is not None:
        text = "user information is not permitted in the URL"
        out.append(fe.invalid(field, parts.username, text))
    if parts.fragment:
        text = "fragments are not permitted in the URL"
        out.append(fe.invalid(field, parts.fragment, text))
    if parts.query:
        text = "query parameters are not permitted in the URL"
        out.append(fe.invalid(field, parts.query, text))
    return out


def _validate_reviews(versions: list[str], field: str) -> list[FieldError]:
    if not versions:
        return [fe.required(field, f"must specify one of {', '.join(_REVIEWS)}")]
    out: list[FieldError] = []
    for i, version in enumerate(versions):
        if version in versions[:i]:
            out.append(fe.invalid(f"{field}[{i}]", version, "duplicate version"))
        else:
            out += fe.checked(f"{field}[{i}]", version, dns1035_label)
    if not {*versions} & {*_REVIEWS}:
        text = f"must include at least one of {', '.join(_REVIEWS)}"
        out.append(fe.invalid(field, fe.Text(string_list(versions)), text))
    return out


def configuration(kind: str, *, mutates: bool) -> ResourceType:
    """The record of one of the two kinds."""
    text = "Webhooks indicates the number of webhooks registered in this configuration"
    return ResourceType(
        group="admissionregistration.k8s.io",
        version="v1",
        kind=kind,
        plural=f"{kind.lower()}s",
        namespaced=False,
        categories=("api-extensions",),
        schema=f"admissionregistration.v1.{kind}",
        printer=printer_of(NAME, number("Webhooks", text, count_at("webhooks")), AGE),
        strategy=Strategy(
            set_defaults=partial(_set_defaults, mutates=mutates),
            validate=_validate,
            is_programmable=True,
            has_generation=True,
            allow_unconditional_update=False,
            allows_any_finalizer=True,
        ),
    )
