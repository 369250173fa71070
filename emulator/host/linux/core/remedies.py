"""Explains why real programs cannot run on a host, and how to fix it."""

from __future__ import annotations

from typing import Final, NamedTuple

ENOSPC: Final = 28
CONTAINER_OPTIONS: Final = {
    "docker": (
        "--security-opt seccomp=unconfined --security-opt apparmor=unconfined "
        "--security-opt systempaths=unconfined"
    ),
    "podman": "--security-opt unmask=ALL",
}


class Machine(NamedTuple):
    """Possible causes of a denial.  Settings that this kernel does not have are ""."""

    is_linux: bool = True
    # kernel.apparmor_restrict_unprivileged_userns
    apparmor_restricts: str = ""
    # kernel.unprivileged_userns_clone
    userns_clone: str = ""
    # user.max_user_namespaces
    max_user_namespaces: str = ""
    # "docker" or "podman", "" outside of containers.
    container: str = ""


def explain(machine: Machine, errno: int, error: str) -> str:
    """The reason why a user namespace was denied with this error, and the remedy."""
    if not machine.is_linux:
        return "a Linux kernel is required; run Podwire in a Linux virtual machine or container"
    if machine.apparmor_restricts == "1":
        return (
            "AppArmor restricts user namespaces on this host; allow them until the next boot "
            "with: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0"
        )
    if machine.userns_clone == "0":
        return (
            "only root can create user namespaces on this host; allow them with: sudo sysctl -w "
            "kernel.unprivileged_userns_clone=1"
        )
    if machine.max_user_namespaces == "0":
        return (
            "user namespaces are disabled on this host; enable them with: sudo sysctl -w "
            "user.max_user_namespaces=15000"
        )
    if errno == ENOSPC:
        return (
            "too many user namespaces are in use (user.max_user_namespaces), or they are nested "
            "too deep"
        )
    if machine.container:
        options = CONTAINER_OPTIONS[machine.container]
        return f"this container is not allowed to create namespaces; start it with {options}"
    return f"the kernel denied the creation of a user namespace: {error}"
