"""Code shared by the kinds that create pods from a template."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    TEMPLATE,
    Column,
    integer_at,
    number,
    number_at,
)
from podwire.emulator.kube.apimachinery.gotext import string_map
from podwire.emulator.kube.apimachinery.kinds.podspec.defaults import set_pod_spec_defaults
from podwire.emulator.kube.apimachinery.kinds.podspec.validation import validate_pod_spec
from podwire.emulator.kube.apimachinery.labels import SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.names import (
    check_annotations,
    check_labels,
    dns1123_subdomain,
)
from podwire.emulator.kube.apimachinery.objects import dig, sub

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _ready(obj: Object, _: float) -> str:
    return f"{number_at(obj, 'status', 'readyReplicas')}/{number_at(obj, 'spec', 'replicas')}"


READY: Final = Column("Ready", "Number of the pod with ready state", cell=_ready)
REPLICA_COLUMNS: Final = (
    NAME,
    number("Desired", "Replicas is the number of desired pods.", integer_at("spec", "replicas")),
    number(
        "Current",
        "Replicas is the most recently observed number of pods.",
        integer_at("status", "replicas"),
    ),
    number(
        "Ready",
        "The number of pods targeted by this set with a Ready Condition.",
        integer_at("status", "readyReplicas"),
    ),
    AGE,
    *TEMPLATE,
)


def set_template_defaults(spec: Object) -> None:
    """Complete ``template`` of a workload's spec in place."""
    template = sub(spec, "template")
    sub(template, "metadata").setdefault("creationTimestamp", None)
    set_pod_spec_defaults(sub(template, "spec"))


def validate_template(spec: Object) -> list[FieldError]:
    """``template`` of a workload's spec."""
    template = spec.get("template") or {}
    out = check_labels(dig(template, "metadata", "labels"), "spec.template.labels")
    out += check_annotations(dig(template, "metadata", "annotations"), "spec.template.annotations")
    if dig(template, "spec", "ephemeralContainers"):
        text = "ephemeral containers not allowed in pod template"
        out.append(fe.forbidden("spec.template.spec.ephemeralContainers", text))
    # In a pod, admission rejects such a name first, because no object has it.
    for key in ("serviceAccountName", "priorityClassName", "runtimeClassName"):
        if name := dig(template, "spec", key):
            out += fe.checked(f"spec.template.spec.{key}", name, dns1123_subdomain)
    return out + validate_pod_spec(template.get("spec") or {}, "spec.template.spec")


def validate_template_labels(spec: Object) -> list[FieldError]:
    """Require the selector to match the template; otherwise pods would be created endlessly."""
    labels = dig(spec, "template", "metadata", "labels")
    try:
        selector = from_label_selector(spec.get("selector"))
    except SelectorError:
        selector = None
    if selector is not None and selector.matches(labels):
        return []
    text = "`selector` does not match template `labels`"
    return [fe.invalid("spec.template.metadata.labels", fe.Text(string_map(labels)), text)]


def validate_selected_template(spec: Object, kind: str = "ReplicaSet") -> list[FieldError]:
    """A template whose pods run for ever and are found by the workload's selector."""
    out = validate_template_labels(spec) + validate_template(spec)
    policy = dig(spec, "template", "spec", "restartPolicy")
    out += fe.one_of("spec.template.spec.restartPolicy", policy, ("Always",))
    if dig(spec, "template", "spec", "activeDeadlineSeconds") is not None:
        where = "spec.template.spec.activeDeadlineSeconds"
        out.append(fe.forbidden(where, f"activeDeadlineSeconds in {kind} is not Supported"))
    return out


def validate_not_negative(spec: Object, *names: str) -> list[FieldError]:
    """Numbers of a spec that cannot be below 0."""
    return [
        fe.invalid(f"spec.{name}", spec[name], fe.NEGATIVE)
        for name in names
        if isinstance(spec.get(name), int) and spec[name] < 0
    ]
