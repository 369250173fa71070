"""Validation of security contexts (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.names import descending_path
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_MAX_ID: Final = 2**31 - 1
_SECCOMP: Final = ("Localhost", "RuntimeDefault", "Unconfined")
_CHANGE_POLICIES: Final = ("Always", "OnRootMismatch")
_SEGMENT: Final = "[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_SYSCTL: Final = rf"({_SEGMENT}[\./])*{_SEGMENT}"
_MAX_SYSCTL: Final = 253
# The fields, and their names in upstream's errors.
_HOST_NAMESPACES: Final = {"hostNetwork": "hostNetwork", "hostPID": "HostPID", "hostIPC": "HostIPC"}
_IPC_SYSCTLS: Final = (
    r"kernel\.(sem|shm(all|max|mni|_rmid_forced)?|msg(max|mnb|mni)?)|fs\.mqueue\..*"
)


def validate_container_security(container: Object, where: str) -> list[FieldError]:
    """``securityContext`` of a container."""
    context = container.get("securityContext")
    if not context:
        return []
    at = f"{where}.securityContext"
    out = _validate_ids(context, at) + _validate_seccomp(context, at)
    if context.get("allowPrivilegeEscalation") is False:
        shown = fe.Text("core.SecurityContext{...}")
        why = "cannot set `allowPrivilegeEscalation` to false and "
        if context.get("privileged"):
            out.append(fe.invalid(at, shown, f"{why}`privileged` to true"))
        if "CAP_SYS_ADMIN" in items(context, "capabilities", "add"):
            out.append(fe.invalid(at, shown, f"{why}`capabilities.Add` CAP_SYS_ADMIN"))
    return out


def validate_pod_security(spec: Object, field: str) -> list[FieldError]:
    """``securityContext`` of a pod, and the namespaces that it shares with its node."""
    at = f"{field}.securityContext"
    out: list[FieldError] = []
    if spec.get("shareProcessNamespace") and spec.get("hostPID"):
        text = "ShareProcessNamespace and HostPID cannot both be enabled"
        out.append(fe.invalid(f"{at}.shareProcessNamespace", True, text))
    if spec.get("hostUsers") is False:
        out += [
            fe.forbidden(f"{field}.{name}", "when `hostUsers` is false")
            for key, name in _HOST_NAMESPACES.items()
            if spec.get(key)
        ]
    context = spec.get("securityContext")
    if not context:
        return out
    out += _validate_ids(context, at)
    policy = context.get("fsGroupChangePolicy")
    out += fe.optional_one_of(f"{at}.fsGroupChangePolicy", policy, _CHANGE_POLICIES)
    out += _validate_seccomp(context, at)
    names: list[str] = []
    for i, sysctl in enumerate(items(context, "sysctls")):
        where, name = f"{at}.sysctls[{i}].name", sysctl.get("name") or ""
        if not name:
            out.append(fe.required(where))
        elif len(name) > _MAX_SYSCTL or not re.fullmatch(_SYSCTL, name):
            text = f"must have at most {_MAX_SYSCTL} characters and match regex ^{_SYSCTL}$"
            out.append(fe.invalid(where, name, text))
        elif name in names:
            out.append(fe.duplicate(where, name))
        if spec.get("hostNetwork") and name.replace("/", ".").startswith("net."):
            out.append(fe.invalid(where, name, "may not be specified when 'hostNetwork' is true"))
        if spec.get("hostIPC") and re.fullmatch(_IPC_SYSCTLS, name.replace("/", ".")):
            out.append(fe.invalid(where, name, "may not be specified when 'hostIPC' is true"))
        names.append(name)
    return out


def _validate_ids(context: Object, at: str) -> list[FieldError]:
    numbers: list[tuple[str, Any]] = [
        (f"{at}.{key}", context[key])
        for key in ("fsGroup", "runAsUser", "runAsGroup")
        if context.get(key) is not None
    ]
    groups = enumerate(items(context, "supplementalGroups"))
    numbers += [(f"{at}.supplementalGroups[{i}]", number) for i, number in groups]
    text = f"must be between 0 and {_MAX_ID}, inclusive"
    return [fe.invalid(where, number, text) for where, number in numbers if not _is_id(number)]


def _is_id(number: Any) -> bool:
    return isinstance(number, int) and 0 <= number <= _MAX_ID


def _validate_seccomp(context: Object, at: str) -> list[FieldError]:
    profile = context.get("seccompProfile")
    if profile is None:
        return []
    where, kind, local = (
        f"{at}.seccompProfile",
        profile.get("type"),
        profile.get("localhostProfile"),
    )
    out: list[FieldError] = []
    if not kind:
        out.append(fe.required(f"{where}.type", "type is required when seccompProfile is set"))
    elif kind not in _SECCOMP:
        out.append(fe.not_supported(f"{where}.type", kind, _SECCOMP))
    if kind != "Localhost":
        if local is not None:
            shown = fe.Text("core.SeccompProfile{...}")
            text = "can only be set when seccomp type is Localhost"
            out.append(fe.invalid(f"{where}.localhostProfile", shown, text))
    elif local is None:
        text = "must be set when seccomp type is Localhost"
        out.append(fe.required(f"{where}.localhostProfile", text))
    else:
        out += fe.checked(f"{where}.localhostProfile", local, descending_path)
    return out
