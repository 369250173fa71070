"""The settings that calico-kube-controllers reads from its KubeControllersConfiguration (pure)."""

from __future__ import annotations

from podwire.emulator.base.go.durations import parse_duration_s


def leak_grace_field(resource: object) -> object:
    """Return ``spec.controllers.node.leakGracePeriod`` as it was written, or None."""
    value = resource
    for name in ("spec", "controllers", "node", "leakGracePeriod"):
        value = value.get(name) if isinstance(value, dict) else None
    return value


def leak_grace_s(resource: object) -> float | None:
    """Return that field in seconds, or None if it is missing or invalid."""
    seconds = parse_duration_s(str(leak_grace_field(resource)))
    return None if seconds is None or seconds < 0 else seconds
