"""Job: pods that run to completion (pkg/registry/batch/job)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    SELECTOR,
    TEMPLATE,
    Column,
    number_at,
    printer_of,
)
from podwire.emulator.kube.apimachinery.gotext import label_selector, string_map
from podwire.emulator.kube.apimachinery.kinds.batch.jobspec import validate_job_spec
from podwire.emulator.kube.apimachinery.kinds.labelselector import (
    IMMUTABLE_SELECTOR,
    validate_label_selector,
)
from podwire.emulator.kube.apimachinery.kinds.podspec.advice import advise_template
from podwire.emulator.kube.apimachinery.kinds.statuses import counts
from podwire.emulator.kube.apimachinery.kinds.workload import (
    set_template_defaults,
    validate_template_labels,
)
from podwire.emulator.kube.apimachinery.labels import SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import (
    dig,
    is_true,
    items,
    name_of,
    set_default,
    sub,
)
from podwire.emulator.kube.apimachinery.resources import ALL, STATUS, ResourceType, Strategy
from podwire.emulator.kube.apimachinery.times import human_duration, parse_rfc3339

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


_MAX_INT32: Final = 2**31 - 1
# What Go prints of these is long, and not informative.
_SHORT: Final = {
    "template": fe.Text("core.PodTemplateSpec{...}"),
    "podFailurePolicy": fe.Text("core.PodFailurePolicy{...}"),
    "successPolicy": fe.Text("core.SuccessPolicy{...}"),
}
_CONTROLLER_UID: Final = "batch.kubernetes.io/controller-uid"


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    if spec.get("completions") is None and spec.get("parallelism") is None:
        spec["completions"] = 1
    set_default(spec, "parallelism", 1)
    set_default(spec, "backoffLimit", 6 if spec.get("backoffLimitPerIndex") is None else _MAX_INT32)
    set_default(spec, "completionMode", "NonIndexed")
    set_default(spec, "suspend", False)
    set_default(spec, "manualSelector", False)
    policy = spec.get("podFailurePolicy")
    replacement = "TerminatingOrFailed" if policy is None else "Failed"
    set_default(spec, "podReplacementPolicy", replacement)
    for rule in items(policy or {}, "rules"):
        for pattern in items(rule, "onPodConditions"):
            set_default(pattern, "status", "True")
    set_template_defaults(spec)


def _prepare_for_create(obj: Object) -> None:
    """Generate the selector and the labels that it selects; what the client has set stays."""
    obj["status"] = {}
    spec = obj["spec"]
    if spec.get("manualSelector"):
        return
    generated = _generated_labels(obj)
    labels = sub(sub(sub(spec, "template"), "metadata"), "labels")
    for key, value in generated.items():
        labels.setdefault(key, value)
    selected = sub(sub(spec, "selector"), "matchLabels")
    selected.setdefault(_CONTROLLER_UID, generated[_CONTROLLER_UID])


def _inherit_labels(obj: Object, _: Object | None) -> list[FieldError]:
    """Give a Job without labels those of its template, including the generated ones."""
    labels = dig(obj, "spec", "template", "metadata", "labels")
    if labels and not obj["metadata"].get("labels"):
        obj["metadata"]["labels"] = dict(labels)
    return []


def _generated_labels(obj: Object) -> dict[str, str]:
    """The labels of a Job's pods, unless it has ``manualSelector``."""
    uid, name = obj["metadata"]["uid"], name_of(obj)
    return {
        "controller-uid": uid,
        "job-name": name,
        _CONTROLLER_UID: uid,
        "batch.kubernetes.io/job-name": name,
    }


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out: list[FieldError] = []
    # Jobs that releases before 0.2.0 stored may have other selectors.
    if not spec.get("manualSelector") and "resourceVersion" not in obj["metadata"]:
        out += _validate_generated(obj)
    out += validate_job_spec(spec)
    selector = spec.get("selector")
    if selector is None:
        out.append(fe.required("spec.selector"))
    elif wrong := validate_label_selector(selector, "spec.selector"):
        return out + wrong
    return out + validate_template_labels(spec)


def _validate_generated(obj: Object) -> list[FieldError]:
    """Labels and selector of a client that conflict with the generated ones.

    That is so for a manifest made by ``kubectl get -o yaml`` of another Job.
    """
    out: list[FieldError] = []
    generated = _generated_labels(obj)
    labels = dig(obj, "spec", "template", "metadata", "labels")
    for key, value in generated.items():
        if labels[key] != value:
            where = f"spec.template.metadata.labels[{key}]"
            out.append(fe.invalid(where, fe.Text(string_map(labels)), f"must be '{value}'"))
    selector = dig(obj, "spec", "selector")
    try:
        selects = from_label_selector(selector)
    except SelectorError:  # reported by validate_label_selector
        return out
    if selects is not None and not selects.matches(generated):
        text = "`selector` not auto-generated"
        out.append(fe.invalid("spec.selector", fe.Text(label_selector(selector)), text))
    return out


def _validate_update(new: Object, old: Object) -> list[FieldError]:
    """Reject changes to the immutable fields of a Job's spec."""
    spec, before = new.get("spec") or {}, old.get("spec") or {}
    fields = ["template", "completionMode", "podFailurePolicy", "backoffLimitPerIndex"]
    fields.append("successPolicy")
    both = spec.get("completions"), spec.get("parallelism")
    if spec.get("completionMode") != "Indexed" or both[0] != both[1] or both[0] is None:
        fields.append("completions")
    out = []
    for field in fields:
        value, was = spec.get(field), before.get(field)
        if field == "template" and before.get("suspend") and not dig(old, "status", "startTime"):
            value, was = _without_placement(value), _without_placement(was)
        if value != was:
            out.append(fe.invalid(f"spec.{field}", _SHORT.get(field, value), fe.IMMUTABLE))
    return out


def _without_placement(template: Any) -> Any:
    """A template without what a suspended Job may change before its start."""
    spec = {**(dig(template, "spec") or {})}
    for field in ("nodeSelector", "tolerations", "schedulingGates"):
        spec.pop(field, None)
    affinity = {k: v for k, v in (spec.pop("affinity", None) or {}).items() if k != "nodeAffinity"}
    return spec | ({"affinity": affinity} if affinity else {})


def _completions(obj: Object, _: float) -> str:
    done, wanted = number_at(obj, "status", "succeeded"), dig(obj, "spec", "completions")
    if wanted is not None:
        return f"{done}/{wanted}"
    parallel = number_at(obj, "spec", "parallelism")
    return f"{done}/1 of {parallel}" if parallel > 1 else f"{done}/1"


def _status(obj: Object) -> str:
    for condition in ("Complete", "Failed"):
        if is_true(obj, condition):
            return condition
    if dig(obj, "metadata", "deletionTimestamp"):
        return "Terminating"
    for condition in ("Suspended", "FailureTarget", "SuccessCriteriaMet"):
        if is_true(obj, condition):
            return condition
    return "Running"


def _duration(obj: Object, now: float) -> str:
    begun = parse_rfc3339(dig(obj, "status", "startTime"))
    if begun is None:
        return ""
    done = parse_rfc3339(dig(obj, "status", "completionTime"))
    return human_duration((now if done is None else done) - begun)


KIND: Final = ResourceType(
    group="batch",
    version="v1",
    kind="Job",
    plural="jobs",
    categories=ALL,
    subresources=(STATUS,),
    schema="batch.v1.Job",
    printer=printer_of(
        NAME,
        Column("Status", "Status of the job.", cell=lambda obj, _: _status(obj)),
        Column(
            "Completions", "The desired number of successfully finished pods.", cell=_completions
        ),
        Column("Duration", "Time required to complete the job.", cell=_duration),
        AGE,
        *TEMPLATE,
        SELECTOR,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        prepare_for_create=_prepare_for_create,
        begin=_inherit_labels,
        validate=_validate,
        advise=advise_template,
        validate_update=_validate_update,
        immutable=(IMMUTABLE_SELECTOR,),
        has_generation=True,
        orphans_by_default=True,
        orphan_warning=(
            "child pods are preserved by default when jobs are deleted; set "
            "propagationPolicy=Background to remove them or set propagationPolicy=Orphan to "
            "suppress this warning"
        ),
        selectable_fields=lambda obj: {"status.successful": dig(obj, "status", "succeeded") or 0},
        validate_status=counts("active", "succeeded", "failed", "terminating", ready=("active",)),
    ),
)
