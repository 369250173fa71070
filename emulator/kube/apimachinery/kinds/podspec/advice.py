"""Warnings about likely mistakes in a pod's spec (pkg/api/pod/warnings.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.names import dns1123_label
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

_OLD_LABELS: Final = {
    "beta.kubernetes.io/arch": ("1.14", "kubernetes.io/arch"),
    "beta.kubernetes.io/os": ("1.14", "kubernetes.io/os"),
    "failure-domain.beta.kubernetes.io/region": ("1.17", "topology.kubernetes.io/region"),
    "failure-domain.beta.kubernetes.io/zone": ("1.17", "topology.kubernetes.io/zone"),
    "beta.kubernetes.io/instance-type": ("1.17", "node.kubernetes.io/instance-type"),
}
_SECCOMP: Final = 'non-functional in v1.27+; use the "seccompProfile" field instead'
_OLD_ANNOTATIONS: Final = (
    ("scheduler.alpha.kubernetes.io/critical-pod",
     'non-functional in v1.16+; use the "priorityClassName" field instead'),
    ("security.alpha.kubernetes.io/sysctls",
     'non-functional in v1.11+; use the "sysctls" field instead'),
    ("seccomp.security.alpha.kubernetes.io/pod", _SECCOMP),
    ("container.seccomp.security.alpha.kubernetes.io/", _SECCOMP),
    ("container.apparmor.security.beta.kubernetes.io/",
     'deprecated since v1.30; use the "appArmorProfile" field instead'),
)  # fmt: skip
_SURPRISING: Final = "can result in surprising behavior; a DNS label is recommended: "


def advise_pod(pod: Object) -> list[str]:
    """Warnings about a new pod."""
    return [*_name(pod, "the Pod's hostname, which"), *_advice(pod, "")]


def advise_template(obj: Object) -> list[str]:
    """Warnings about a workload whose ``spec.template`` makes pods."""
    template = dig(obj, "spec", "template") or {}
    return [*_name(obj, "Pod names and hostnames, which"), *_advice(template, "spec.template.")]


def advise_job_template(cron_job: Object) -> list[str]:
    """Return the warnings about the pods of a CronJob."""
    template = dig(cron_job, "spec", "jobTemplate", "spec", "template") or {}
    advice = _advice(template, "spec.jobTemplate.spec.template.")
    return [*_name(cron_job, "Pod names and hostnames, which"), *advice]


def _name(obj: Object, use: str) -> Iterator[str]:
    if wrong := dns1123_label(name_of(obj)):
        yield f"metadata.name: this is used in {use} {_SURPRISING}[{' '.join(wrong)}]"


def _old_label(label: Any) -> str:
    """Return the warning for a renamed node label, or ""."""
    if label not in _OLD_LABELS:
        return ""
    version, new = _OLD_LABELS[label]
    return f'deprecated since v{version}; use "{new}" instead'


def _advice(pod: Object, prefix: str) -> Iterator[str]:
    spec, at = pod.get("spec") or {}, f"{prefix}spec"
    for label in sorted(spec.get("nodeSelector") or {}):
        if text := _old_label(label):
            yield f"{at}.nodeSelector[{label}]: {text}"
    for i, term in enumerate(items(spec, "topologySpreadConstraints")):
        where = f"{at}.topologySpreadConstraints[{i}]"
        if text := _old_label(term.get("topologyKey")):
            yield f"{where}.topologyKey: {term['topologyKey']} is {text}"
        if term.get("labelSelector") is None:
            yield f"{where}.labelSelector: a null labelSelector results in matching no pod"
    for name in sorted(dig(pod, "metadata", "annotations") or {}):
        for old, text in _OLD_ANNOTATIONS:
            if name == old or (old.endswith("/") and name.startswith(old)):
                yield f"{prefix}metadata.annotations[{name}]: {text}"
    for key, field, kind in (("hostAliases", "ip", "ip"), ("imagePullSecrets", "name", "name")):
        values = [each.get(field) or "" for each in items(spec, key)]
        for i, value in enumerate(values):
            if value in values[:i]:
                yield f"{at}.{key}[{i}].{field}: duplicate {kind} {quote(value)}"
            if not value and key == "imagePullSecrets":
                yield f'{at}.{key}[{i}].{field}: invalid empty name ""'
    if (spec.get("terminationGracePeriodSeconds") or 0) < 0:
        text = "must be >= 0; negative values are invalid and will be treated as 1"
        yield f"{at}.terminationGracePeriodSeconds: {text}"
    ports: dict[tuple[Any, Any], tuple[str, Object]] = {}
    for key in ("initContainers", "containers"):
        for i, container in enumerate(items(spec, key)):
            yield from _of_container(container, f"{at}.{key}[{i}]", ports)


def _of_container(
    container: Object, at: str, ports: dict[tuple[Any, Any], tuple[str, Object]]
) -> Iterator[str]:
    """``ports`` are those of the containers before it."""
    for part in ("limits", "requests"):
        for name in ("memory", "ephemeral-storage"):
            amount = dig(container, "resources", part, name)
            if amount is not None and parse(amount).denominator != 1:
                text = f"fractional byte value {quote(str(amount))} is invalid, must be an integer"
                yield f"{at}.resources.{part}[{name}]: {text}"
    before: set[str] = set()
    for i, entry in enumerate(items(container, "env")):
        name = str(entry.get("name"))
        own, value = f"$({name})", entry.get("value") or ""
        # A value may build on the one before.
        if name in before and (entry.get("valueFrom") or value == own or own not in value):
            text = f"hides previous definition of {quote(name)}"
            yield f"{at}.env[{i}]: {text}, which may be dropped when using apply"
        before.add(name)
    for i, port in enumerate(items(container, "ports")):
        key, where = (port.get("containerPort"), port.get("protocol")), f"{at}.ports[{i}]"
        if key in ports:
            other, there = ports[key]
            same = all(port.get(each) == there.get(each) for each in ("hostIP", "hostPort"))
            word = "duplicate" if same else "overlapping"
            yield f"{where}: {word} port definition with {other}"
        ports.setdefault(key, (where, port))
