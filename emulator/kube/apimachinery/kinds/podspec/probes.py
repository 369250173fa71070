"""Validation of a container's probes and hooks (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.ports import validate_port
from podwire.emulator.kube.apimachinery.names import http_header_name
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_HANDLERS: Final = ("exec", "httpGet", "tcpSocket", "grpc", "sleep")
_PROBES: Final = ("livenessProbe", "readinessProbe", "startupProbe")
_PROBE_NUMBERS: Final = (
    "initialDelaySeconds", "timeoutSeconds", "periodSeconds", "successThreshold",
    "failureThreshold",
)  # fmt: skip


def validate_init_container(container: Object, where: str) -> list[FieldError]:
    """What only an init container is asked for."""
    policy = container.get("restartPolicy")
    if policy == "Always":
        return []
    out: list[FieldError] = []
    if policy is not None:
        out.append(fe.not_supported(f"{where}.restartPolicy", policy, ("Always",)))
    text = "may not be set for init containers without restartPolicy=Always"
    return out + [
        fe.forbidden(f"{where}.{key}", text)
        for key in ("lifecycle", *_PROBES)
        if container.get(key) is not None
    ]


def validate_lifecycle(container: Object, where: str, grace_s: int | None) -> list[FieldError]:
    """Probes and hooks of a container; ``grace_s`` is how long its pod has to end."""
    out: list[FieldError] = []
    for name in _PROBES:
        probe, field = container.get(name), f"{where}.{name}"
        if probe is None:
            continue
        out += _validate_handler(probe, field)
        for key in _PROBE_NUMBERS:
            if (probe.get(key) or 0) < 0:
                out.append(fe.invalid(f"{field}.{key}", probe[key], fe.NEGATIVE))
        threshold = probe.get("successThreshold")
        if name != "readinessProbe" and threshold not in (None, 1):
            out.append(fe.invalid(f"{field}.successThreshold", threshold, "must be 1"))
        grace, at = (
            probe.get("terminationGracePeriodSeconds"),
            f"{field}.terminationGracePeriodSeconds",
        )
        if grace is not None and grace <= 0:
            out.append(fe.invalid(at, grace, "must be greater than 0"))
        if grace is not None and name == "readinessProbe":
            out.append(fe.invalid(at, grace, "must not be set for readinessProbes"))
    for name in ("postStart", "preStop"):
        hook = dig(container, "lifecycle", name)
        if hook is not None:
            out += _validate_handler(hook, f"{where}.lifecycle.{name}")
            seconds = dig(hook, "sleep", "seconds")
            if seconds is not None and grace_s is not None and not 0 <= seconds <= grace_s:
                text = (
                    f"must be non-negative and less than terminationGracePeriodSeconds ({grace_s})"
                )
                out.append(fe.invalid(f"{where}.lifecycle.{name}.sleep", seconds, text))
    return out


def _validate_handler(section: Object, field: str) -> list[FieldError]:
    """What a probe or a hook does: one of exec, httpGet, tcpSocket, grpc, sleep."""
    given = [kind for kind in _HANDLERS if section.get(kind) is not None]
    if not given:
        return [fe.required(field, "must specify a handler type")]
    out = [
        fe.forbidden(f"{field}.{kind}", "may not specify more than 1 handler type")
        for kind in given[1:]
    ]
    kind = given[0]
    action, where = section[kind], f"{field}.{kind}"
    if kind == "exec" and not action.get("command"):
        out.append(fe.required(f"{where}.command"))
    if kind == "httpGet" and action.get("scheme") not in ("HTTP", "HTTPS", None):
        out.append(fe.not_supported(f"{where}.scheme", action["scheme"], ("HTTP", "HTTPS")))
    for header in items(action, "httpHeaders"):
        out += fe.checked(f"{where}.httpHeaders", header.get("name") or "", http_header_name)
    if kind in ("httpGet", "tcpSocket", "grpc"):
        out += validate_port(action.get("port"), f"{where}.port")
    return out
