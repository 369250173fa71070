"""The spec of a Job, which is also a CronJob's template (pkg/apis/batch)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.workload import (
    validate_not_negative,
    validate_template,
)
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

MODES: Final = ("Indexed", "NonIndexed")
_ONLY_INDEXED: Final = "requires indexed completion mode"
_ACTIONS: Final = ("Count", "FailIndex", "FailJob", "Ignore")
_REPLACEMENTS: Final = ("Failed", "TerminatingOrFailed")
# Upstream's limits: maxParallelismForIndexedJob, maxPodFailurePolicyRules and the like.
_MAX_PARALLELISM: Final = 100_000
_MAX_RULES: Final = 20
_MAX_PATTERNS: Final = 20
_MAX_EXIT_CODES: Final = 255


def validate_job_spec(spec: Object) -> list[FieldError]:
    """A spec whose pods come to an end."""
    out = validate_not_negative(
        spec, "parallelism", "completions", "activeDeadlineSeconds", "backoffLimit",
        "ttlSecondsAfterFinished", "backoffLimitPerIndex", "maxFailedIndexes",
    )  # fmt: skip
    out += _validate_mode(spec)
    out += validate_template(spec)
    restart = dig(spec, "template", "spec", "restartPolicy")
    if restart not in ("OnFailure", "Never"):
        where = "spec.template.spec.restartPolicy"
        out.append(fe.required(where, 'valid values: "OnFailure", "Never"'))
    elif spec.get("podFailurePolicy") is not None and restart != "Never":
        text = 'only "Never" is supported when podFailurePolicy is specified'
        out.append(fe.invalid("spec.template.spec.restartPolicy", restart, text))
    manager = spec.get("managedBy")
    if manager is not None and not _is_domain_prefixed_path(manager):
        text = 'must be a domain-prefixed path (such as "acme.io/foo")'
        out.append(fe.invalid("spec.managedBy", manager, text))
    policy = spec.get("podReplacementPolicy")
    known = ("Failed",) if spec.get("podFailurePolicy") is not None else _REPLACEMENTS
    out += fe.optional_one_of("spec.podReplacementPolicy", policy, known)
    return out + _validate_failure_policy(spec) + _validate_success_policy(spec)


def _is_domain_prefixed_path(text: str) -> bool:
    domain, _, path = text.partition("/")
    return bool(path) and not dns1123_subdomain(domain)


def _validate_mode(spec: Object) -> list[FieldError]:
    mode, completions = spec.get("completionMode"), spec.get("completions")
    out = fe.optional_one_of("spec.completionMode", mode, MODES)
    if mode != "Indexed":
        out += [
            fe.invalid(f"spec.{field}", spec[field], _ONLY_INDEXED)
            for field in ("backoffLimitPerIndex", "maxFailedIndexes")
            if spec.get(field) is not None
        ]
        return out
    if completions is None:
        out.append(fe.required("spec.completions", "when completion mode is Indexed"))
    if (spec.get("parallelism") or 0) > _MAX_PARALLELISM:
        text = f"must be less than or equal to {_MAX_PARALLELISM} when completion mode is Indexed"
        out.append(fe.invalid("spec.parallelism", spec["parallelism"], text))
    most = spec.get("maxFailedIndexes")
    if most is None:
        return out
    if spec.get("backoffLimitPerIndex") is None:
        text = "when maxFailedIndexes is specified"
        out.append(fe.required("spec.backoffLimitPerIndex", text))
    if completions is not None and most > completions:
        text = "must be less than or equal to completions"
        out.append(fe.invalid("spec.maxFailedIndexes", most, text))
    return out


def _validate_failure_policy(spec: Object) -> list[FieldError]:
    rules = items(spec, "podFailurePolicy", "rules")
    out: list[FieldError] = []
    where = "spec.podFailurePolicy.rules"
    if len(rules) > _MAX_RULES:
        out.append(fe.too_many(where, len(rules), _MAX_RULES))
    names = {
        container.get("name")
        for field in ("containers", "initContainers")
        for container in items(spec, "template", "spec", field)
    }
    for number, rule in enumerate(rules):
        out += _validate_rule(spec, rule, f"{where}[{number}]", names)
    return out


def _validate_rule(spec: Object, rule: Object, where: str, names: set[Any]) -> list[FieldError]:
    out: list[FieldError] = []
    action, codes = rule.get("action"), rule.get("onExitCodes")
    patterns = items(rule, "onPodConditions")
    if not action:
        out.append(fe.required(f"{where}.action", f"valid values: {_quoted(_ACTIONS)}"))
    elif action not in _ACTIONS:
        out.append(fe.not_supported(f"{where}.action", action, _ACTIONS))
    elif action == "FailIndex" and spec.get("backoffLimitPerIndex") is None:
        text = "requires the backoffLimitPerIndex to be set"
        out.append(fe.invalid(f"{where}.action", action, text))
    if codes is not None:
        out += _validate_exit_codes(codes, f"{where}.onExitCodes", names)
    if len(patterns) > _MAX_PATTERNS:
        out.append(fe.too_many(f"{where}.onPodConditions", len(patterns), _MAX_PATTERNS))
    shown = fe.Text("core.PodFailurePolicyRule{...}")
    if codes is not None and patterns:
        text = "specifying both OnExitCodes and OnPodConditions is not supported"
        out.append(fe.invalid(where, shown, text))
    elif codes is None and not patterns:
        text = "specifying one of OnExitCodes and OnPodConditions is required"
        out.append(fe.invalid(where, shown, text))
    return out


def _validate_exit_codes(codes: Object, where: str, names: set[Any]) -> list[FieldError]:
    operator, values = codes.get("operator"), items(codes, "values")
    out = fe.one_of(f"{where}.operator", operator, ("In", "NotIn"))
    if codes.get("containerName") not in (None, *names):
        text = "must be one of the container or initContainer names in the pod template"
        out.append(fe.invalid(f"{where}.containerName", codes["containerName"], text))
    if not values:
        out.append(fe.invalid(f"{where}.values", fe.Text("[]"), "at least one value is required"))
    elif len(values) > _MAX_EXIT_CODES:
        out.append(fe.too_many(f"{where}.values", len(values), _MAX_EXIT_CODES))
    if len(set(values)) < len(values):
        twice = next(value for number, value in enumerate(values) if value in values[:number])
        out.append(fe.duplicate(f"{where}.values[{values.index(twice) + 1}]", twice))
    if sorted(values) != values:
        out.append(fe.invalid(f"{where}.values", fe.Text(_go_list(values)), "must be ordered"))
    if operator == "In" and 0 in values:
        text = "must not be 0 for the In operator"
        out.append(fe.invalid(f"{where}.values[{values.index(0)}]", 0, text))
    return out


def _validate_success_policy(spec: Object) -> list[FieldError]:
    policy = spec.get("successPolicy")
    if policy is None:
        return []
    where = "spec.successPolicy"
    if spec.get("completionMode") != "Indexed":
        return [fe.invalid(where, fe.Text("core.SuccessPolicy{...}"), _ONLY_INDEXED)]
    rules = items(policy, "rules")
    out: list[FieldError] = []
    if not rules:
        text = "at least one rules must be specified when the successPolicy is specified"
        out.append(fe.required(f"{where}.rules", text))
    elif len(rules) > _MAX_RULES:
        out.append(fe.too_many(f"{where}.rules", len(rules), _MAX_RULES))
    for number, rule in enumerate(rules):
        count, most = rule.get("succeededCount"), spec.get("completions")
        if count is None and rule.get("succeededIndexes") is None:
            text = "at least one of succeededCount or succeededIndexes must be specified"
            out.append(fe.required(f"{where}.rules[{number}]", text))
        elif count is not None and most is not None and count > most:
            text = f"must be less than or equal to {most} (the number of specified completions)"
            out.append(fe.invalid(f"{where}.rules[{number}].succeededCount", count, text))
    return out


def _quoted(words: tuple[str, ...]) -> str:
    return ", ".join(f'"{word}"' for word in words)


def _go_list(values: list[Any]) -> str:
    return f"[]int32{{{', '.join(map(str, values))}}}"
