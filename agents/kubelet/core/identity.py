"""The user, groups and capabilities with which built-in programs use files (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.core.real_pods import groups_of, has_strict_groups
from podwire.emulator.userland.permissions import (
    CAPABILITIES,
    DEFAULT_CAPABILITIES,
    Identity,
    Permissions,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.emulator.host.linux.core.users import User


def identity_of(spec: ContainerSpec, user: User) -> Identity:
    """Return the identity of a container that runs as ``user``."""
    groups = (user.gid, *(() if has_strict_groups(spec) else user.groups), *groups_of(spec))
    # Other users have no effective capabilities, even in a privileged container.
    return Identity(user.uid, groups, frozenset() if user.uid else _capabilities(spec.security))


def _capabilities(security: Mapping[str, Any]) -> frozenset[str]:
    if security.get("privileged"):
        return CAPABILITIES
    requested = security.get("capabilities") or {}
    added, dropped = (
        {name.upper().removeprefix("CAP_") for name in requested.get(key) or ()}
        for key in ("add", "drop")
    )
    base = CAPABILITIES if "ALL" in added else DEFAULT_CAPABILITIES
    return ((frozenset() if "ALL" in dropped else base) | (CAPABILITIES & added)) - dropped


def token_permissions(pod: PodSpec, volume_name: str) -> dict[str, Permissions]:
    """Return, by path, the permissions of the tokens that ``defaultMode`` would make unreadable.

    Kubernetes ignores that mode if all containers have one ``runAsUser``, or with ``fsGroup``.
    """
    volume = next(each for each in pod.volumes if each["name"] == volume_name)
    projected = volume.get("projected") or {}
    if projected.get("defaultMode", 0o644) & 0o004:
        return {}
    containers = (*pod.init_containers, *pod.containers)
    users = {each.security.get("runAsUser") for each in containers}
    user = users.pop() if len(users) == 1 else None
    if user is None and pod.containers[0].security.get("fsGroup") is None:
        return {}
    return {
        f"/{source['serviceAccountToken'].get('path', 'token')}": Permissions(0o600, user or 0)
        for source in projected.get("sources") or ()
        if "serviceAccountToken" in source
    }
