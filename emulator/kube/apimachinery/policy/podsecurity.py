"""The Pod Security Standards: what the levels baseline and restricted forbid.

Source: k8s.io/pod-security-admission/policy.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

LEVELS: Final = ("privileged", "baseline", "restricted")
LABEL: Final = "pod-security.kubernetes.io/"
MODES: Final = ("enforce", "audit", "warn")
_LATEST: Final = 1 << 30
_CAPABILITIES: Final = frozenset(
    (
        *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD"),
        *("NET_BIND_SERVICE", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
    )
)
# With the first minor release that allows them.
_SYSCTLS: Final = {
    "kernel.shm_rmid_forced": 0,
    "net.ipv4.ip_local_port_range": 0,
    "net.ipv4.tcp_syncookies": 0,
    "net.ipv4.ping_group_range": 0,
    "net.ipv4.ip_unprivileged_port_start": 0,
    "net.ipv4.ip_local_reserved_ports": 27,
    "net.ipv4.tcp_keepalive_time": 29,
    "net.ipv4.tcp_fin_timeout": 29,
    "net.ipv4.tcp_keepalive_intvl": 29,
    "net.ipv4.tcp_keepalive_probes": 29,
    "net.ipv4.tcp_rmem": 32,
    "net.ipv4.tcp_wmem": 32,
}
_SELINUX_TYPES: Final = ("", "container_t", "container_init_t", "container_kvm_t")
_VOLUMES: Final = (
    *("configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "persistentVolumeClaim"),
    *("projected", "secret"),
)
_PROBES: Final = ("livenessProbe", "readinessProbe", "startupProbe")
_PROFILES: Final = ("RuntimeDefault", "Localhost")


class Limit(NamedTuple):
    """A level and the minor release of Kubernetes whose rules count."""

    level: str
    minor: int = _LATEST

    def __str__(self) -> str:
        return f"{self.level}:{'latest' if self.minor == _LATEST else f'v1.{self.minor}'}"


class Violation(NamedTuple):
    """What a pod does that is forbidden."""

    reason: str
    detail: str


def _joined(names: Iterable[str]) -> str:
    return ", ".join(map(quote, names))


def _count(names: Sequence[Any], one: str, many: str = "") -> str:
    return one if len(names) == 1 else many or f"{one}s"


def _containers(spec: Object) -> Iterator[tuple[str, Object]]:
    for key in ("initContainers", "containers", "ephemeralContainers"):
        for each in items(spec, key):
            yield str(each.get("name")), each


def _security(spec: Object) -> Iterator[tuple[str, Object]]:
    for name, container in _containers(spec):
        yield name, container.get("securityContext") or {}


def _setters(pod: bool, names: Sequence[str], annotations: Sequence[str] = ()) -> str:
    """``pod and containers "a", "b"``."""
    found = ["pod"] if pod else []
    if names:
        found.append(f"{_count(names, 'container')} {_joined(names)}")
    if annotations:
        found.append(_count(annotations, "annotation"))
    return " and ".join(found)


def _values(
    spec: Object, read: Callable[[Object], Any], is_bad: Callable[[Any], bool]
) -> tuple[bool, list[str], list[Any]]:
    """Whether the pod, and which containers, set something to a bad value; and the values."""
    own = read(spec.get("securityContext") or {})
    pod = own is not None and is_bad(own)
    values, names = [own] if pod else [], []
    for name, context in _security(spec):
        value = read(context)
        if value is not None and is_bad(value):
            names.append(name)
            values.append(value)
    return pod, names, values


def _host_namespaces(spec: Object, _: Object, __: int) -> Violation | None:
    found = [f"{key}=true" for key in ("hostNetwork", "hostPID", "hostIPC") if spec.get(key)]
    return Violation("host namespaces", ", ".join(found)) if found else None


def _privileged(spec: Object, _: Object, __: int) -> Violation | None:
    names = [name for name, context in _security(spec) if context.get("privileged")]
    text = f"{_setters(False, names)} must not set securityContext.privileged=true"
    return Violation("privileged", text) if names else None


def _capabilities(spec: Object, _: Object, __: int) -> Violation | None:
    added = {name: items(context, "capabilities", "add") for name, context in _security(spec)}
    bad = {name: {*found} - _CAPABILITIES for name, found in added.items()}
    names = [name for name, found in bad.items() if found]
    text = (
        f"{_setters(False, names)} must not include {_joined(sorted(set().union(*bad.values())))} "
        "in securityContext.capabilities.add"
    )
    return Violation("non-default capabilities", text) if names else None


def _host_paths(spec: Object, _: Object, __: int) -> Violation | None:
    names = [str(v.get("name")) for v in items(spec, "volumes") if v.get("hostPath") is not None]
    text = f"{_count(names, 'volume')} {_joined(names)}"
    return Violation("hostPath volumes", text) if names else None


def _host_ports(spec: Object, _: Object, __: int) -> Violation | None:
    ports = {
        name: {str(port["hostPort"]) for port in items(container, "ports") if port.get("hostPort")}
        for name, container in _containers(spec)
    }
    names = [name for name, found in ports.items() if found]
    used = sorted(set().union(*ports.values()))
    text = (
        f"{_setters(False, names)} {_count(names, 'uses', 'use')} {_count(used, 'hostPort')} "
        f"{', '.join(used)}"
    )
    return Violation("hostPort", text) if names else None


def _probe_hosts(spec: Object, _: Object, __: int) -> Violation | None:
    found = {
        (name, host)
        for name, container in _containers(spec)
        for handler in (*map(container.get, _PROBES), *(container.get("lifecycle") or {}).values())
        for action in ("httpGet", "tcpSocket")
        if (host := dig(handler, action, "host"))
    }
    names, hosts = sorted({name for name, _ in found}), sorted({host for _, host in found})
    reason = "probe or lifecycle host"
    text = f"{_count(names, 'uses', 'use')} {_count(hosts, reason)} {_joined(hosts)}"
    return Violation(reason, f"{_setters(False, names)} {text}") if found else None


def _app_armor(spec: Object, meta: Object, _: int) -> Violation | None:
    pod, names, values = _values(
        spec,
        lambda context: dig(context, "appArmorProfile", "type"),
        lambda value: value not in _PROFILES,
    )
    annotations = sorted(
        f"{key}={quote(value)}"
        for key, value in (meta.get("annotations") or {}).items()
        if key.startswith("container.apparmor.security.beta.kubernetes.io/")
        and value not in ("", "runtime/default")
        and not value.startswith("localhost/")
    )
    shown = [*sorted(set(values)), *annotations]
    text = f"{_setters(pod, names, annotations)} must not set AppArmor profile type to"
    if not shown:
        return None
    return Violation(f"forbidden AppArmor {_count(shown, 'profile')}", f"{text} {_joined(shown)}")


def _proc_mount(spec: Object, _: Object, __: int) -> Violation | None:
    bad = {
        name: context["procMount"]
        for name, context in _security(spec)
        if context.get("procMount") not in (None, "Default")
    }
    if not bad or spec.get("hostUsers") is False:
        return None
    values = _joined(sorted(set(bad.values())))
    text = f"{_setters(False, [*bad])} must not set securityContext.procMount to {values}"
    return Violation("procMount", text)


def _selinux(spec: Object, _: Object, minor: int) -> Violation | None:
    allowed = (*_SELINUX_TYPES, *(("container_engine_t",) if minor >= 31 else ()))

    def is_bad(options: Object) -> bool:
        return bool(
            (options.get("type") or "") not in allowed or options.get("user") or options.get("role")
        )

    pod, names, values = _values(spec, lambda context: context.get("seLinuxOptions"), is_bad)
    if not values:
        return None
    types = sorted({str(v.get("type") or "") for v in values} - {*allowed})
    details = [f"{_count(types, 'type')} {_joined(types)}"] if types else []
    details += [
        f"{key} may not be set" for key in ("user", "role") if any(v.get(key) for v in values)
    ]
    text = (
        f"{_setters(pod, names)} set forbidden securityContext.seLinuxOptions: {'; '.join(details)}"
    )
    return Violation("seLinuxOptions", text)


def _bad_seccomp(spec: Object) -> Violation | None:
    pod, names, values = _values(
        spec,
        lambda context: dig(context, "seccompProfile", "type"),
        lambda value: value not in _PROFILES,
    )
    if not values:
        return None
    text = (
        f"{_setters(pod, names)} must not set securityContext.seccompProfile.type to "
        f"{_joined(sorted(set(values)))}"
    )
    return Violation("seccompProfile", text)


def _sysctls(spec: Object, _: Object, minor: int) -> Violation | None:
    given = [str(each.get("name")) for each in items(spec, "securityContext", "sysctls")]
    found = [name for name in given if _SYSCTLS.get(name, _LATEST + 1) > minor]
    return Violation("forbidden sysctls", ", ".join(found)) if found else None


def _host_process(spec: Object, _: Object, __: int) -> Violation | None:
    pod, names, values = _values(
        spec, lambda context: dig(context, "windowsOptions", "hostProcess"), bool
    )
    text = f"{_setters(pod, names)} must not set securityContext.windowsOptions.hostProcess=true"
    return Violation("hostProcess", text) if values else None


def _escalation(spec: Object, _: Object, minor: int) -> Violation | None:
    names = [n for n, c in _security(spec) if c.get("allowPrivilegeEscalation") is not False]
    if not names or _is_windows(spec, minor):
        return None
    text = f"{_setters(False, names)} must set securityContext.allowPrivilegeEscalation=false"
    return Violation("allowPrivilegeEscalation != false", text)


def _is_windows(spec: Object, minor: int) -> bool:
    return minor >= 25 and dig(spec, "os", "name") == "windows"


def _dropped_capabilities(spec: Object, _: Object, minor: int) -> Violation | None:
    if _is_windows(spec, minor):
        return None
    kept, adding = [], []
    forbidden: set[str] = set()
    for name, context in _security(spec):
        if "ALL" not in items(context, "capabilities", "drop"):
            kept.append(name)
        if bad := {*items(context, "capabilities", "add")} - {"NET_BIND_SERVICE"}:
            adding.append(name)
            forbidden |= bad
    details = []
    if kept:
        details.append(
            f'{_setters(False, kept)} must set securityContext.capabilities.drop=["ALL"]'
        )
    if adding:
        details.append(
            f"{_setters(False, adding)} must not include {_joined(sorted(forbidden))} in "
            "securityContext.capabilities.add"
        )
    return Violation("unrestricted capabilities", "; ".join(details)) if details else None


def _volume_types(spec: Object, _: Object, __: int) -> Violation | None:
    bad: dict[str, str] = {}
    for volume in items(spec, "volumes"):
        kind = next((key for key in volume if key != "name" and volume[key] is not None), "unknown")
        if kind not in _VOLUMES:
            bad[str(volume.get("name"))] = kind
    kinds = sorted(set(bad.values()))
    text = (
        f"{_count([*bad], 'volume')} {_joined(bad)} {_count([*bad], 'uses', 'use')} "
        f"{_count(kinds, 'restricted volume type')} {_joined(kinds)}"
    )
    return Violation("restricted volume types", text) if bad else None


def _non_root(spec: Object, _: Object, __: int) -> Violation | None:
    if spec.get("hostUsers") is False:
        return None
    pod, names, values = _values(spec, lambda c: c.get("runAsNonRoot"), lambda value: not value)
    if values:
        text = f"{_setters(pod, names)} must not set securityContext.runAsNonRoot=false"
        return Violation("runAsNonRoot != true", text)
    if dig(spec, "securityContext", "runAsNonRoot"):
        return None
    silent = [name for name, context in _security(spec) if context.get("runAsNonRoot") is None]
    text = f"pod or {_setters(False, silent)} must set securityContext.runAsNonRoot=true"
    return Violation("runAsNonRoot != true", text) if silent else None


def _root_user(spec: Object, _: Object, __: int) -> Violation | None:
    pod, names, values = _values(spec, lambda c: c.get("runAsUser"), lambda value: value == 0)
    if not values or spec.get("hostUsers") is False:
        return None
    return Violation("runAsUser=0", f"{_setters(pod, names)} must not set runAsUser=0")


def _seccomp(spec: Object, _: Object, minor: int) -> Violation | None:
    if _is_windows(spec, minor):
        return None
    if found := _bad_seccomp(spec):
        return found
    if dig(spec, "securityContext", "seccompProfile", "type"):
        return None
    silent = [n for n, c in _security(spec) if not dig(c, "seccompProfile", "type")]
    text = (
        f"pod or {_setters(False, silent)} must set securityContext.seccompProfile.type to "
        '"RuntimeDefault" or "Localhost"'
    )
    return Violation("seccompProfile", text) if silent else None


_Check = tuple[int, "Callable[[Object, Object, int], Violation | None]"]
# With the first minor release that has them, in upstream's order.
_BASELINE: Final[tuple[_Check, ...]] = (
    (0, _app_armor),
    (0, _capabilities),
    (0, _host_namespaces),
    (0, _host_paths),
    (0, _host_ports),
    (34, _probe_hosts),
    (0, _privileged),
    (0, _proc_mount),
    (0, _selinux),
    (19, lambda spec, _, __: _bad_seccomp(spec)),
    (0, _sysctls),
    (0, _host_process),
)
_RESTRICTED: Final[tuple[_Check, ...]] = (
    (8, _escalation),
    (22, _dropped_capabilities),
    (0, _volume_types),
    (0, _non_root),
    (23, _root_user),
    (19, _seccomp),
)
# Stricter checks of the level restricted take the place of these.
_REPLACED: Final = {_BASELINE[1]: 22, _BASELINE[3]: 0, _BASELINE[9]: 19}


def findings(limit: Limit, meta: Object, spec: Object) -> list[Violation]:
    """What a pod does that its namespace's level forbids."""
    if limit.level == "privileged":
        return []
    checks = _BASELINE
    if limit.level == "restricted":
        kept = [each for each in _BASELINE if limit.minor < _REPLACED.get(each, _LATEST + 1)]
        checks = (*kept, *_RESTRICTED)
    found = [check(spec, meta, limit.minor) for since, check in checks if limit.minor >= since]
    return [each for each in found if each is not None]


def describe(found: Iterable[Violation]) -> str:
    """``privileged (container "a" must not …), hostPort (…)``."""
    return ", ".join(f"{reason} ({detail})" if detail else reason for reason, detail in found)


def limits_of(labels: Any) -> tuple[dict[str, Limit], list[tuple[str, str, str]]]:
    """The limits of a namespace by mode, and (label, value, problem) of labels that are wrong.

    Upstream takes a wrong one for the strictest.
    """
    labels = labels or {}
    out: dict[str, Limit] = {}
    wrong: list[tuple[str, str, str]] = []
    for mode in MODES:
        level, version = labels.get(LABEL + mode), labels.get(f"{LABEL}{mode}-version")
        minor = _LATEST
        if level is not None and level not in LEVELS:
            wrong.append((LABEL + mode, level, f"must be one of {', '.join(LEVELS)}"))
            level = "restricted" if mode == "enforce" else "privileged"
        if version not in (None, "latest"):
            match = re.fullmatch(r"v1\.(0|[1-9]\d{0,8})", version, re.A)
            if match is None:
                text = 'must be "latest" or "v1.x"'
                wrong.append((f"{LABEL}{mode}-version", version, text))
            else:
                minor = int(match[1])
        out[mode] = Limit(level or "privileged", minor)
    if LABEL + "warn" not in labels and labels.get(LABEL + "enforce") in LEVELS:
        # Who enforces a level is warned by it, too.
        minor = out["warn" if f"{LABEL}warn-version" in labels else "enforce"].minor
        out["warn"] = Limit(out["enforce"].level, minor)
    return out, wrong
