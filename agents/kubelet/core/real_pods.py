"""Translates a pod's spec into the runner's settings for a real container (pure)."""

from __future__ import annotations

import posixpath
import re
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.core.environment import ContainerConfigError
from podwire.agents.kubelet.core.texts import start_failed
from podwire.emulator.base.linux import SIGNALS
from podwire.emulator.host.linux.core.capabilities import ALL, capabilities
from podwire.emulator.host.linux.core.users import Lookup
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec

ENOENT: Final = 2
# The reason of a container that had more memory than its limit.
OUT_OF_MEMORY: Final = "OOMKilled"
# The names that containerd accepts: each real-time signal counts from the nearer end.
_SIGNAL_NAMES: Final = {
    **SIGNALS,
    "IOT": SIGNALS["ABRT"],
    "CLD": SIGNALS["CHLD"],
    "POLL": SIGNALS["IO"],
    **{f"RTMIN+{offset}": SIGNALS["RTMIN"] + offset for offset in range(1, 16)},
    **{f"RTMAX-{offset}": SIGNALS["RTMAX"] - offset for offset in range(1, 15)},
}


def user_of(spec: ContainerSpec, image_user: str) -> str:
    """The user of a container's programs, in the format of an image's ``USER``.

    Unlike Docker, Kubernetes ignores the group in ``USER``: the CRI reports only the user.
    """
    uid, gid = spec.security.get("runAsUser"), spec.security.get("runAsGroup")
    user = image_user.partition(":")[0] or "0" if uid is None else str(uid)
    return user if gid is None else f"{user}:{gid}"


def user_name_of(spec: ContainerSpec, image_user: str) -> str:
    """Return the name that the image's /etc/passwd must have, or "" for a numeric user."""
    name = user_of(spec, image_user).partition(":")[0]
    return "" if name.isdigit() else name


def runs_as_root(user: str) -> bool:
    """Whether ``user_of`` is root."""
    return user.partition(":")[0] in ("", "0", "root")


def check_not_root(pod: PodSpec, spec: ContainerSpec, image_user: str) -> None:
    """Raise ContainerConfigError if a container that must not run as root would, or might."""
    if not spec.security.get("runAsNonRoot"):
        return
    requested = spec.security.get("runAsUser")
    name = image_user.partition(":")[0] or "0"
    where = f'(pod: "{pod.full_name}", container: {spec.name})'
    if requested == 0:
        raise ContainerConfigError(f"container's runAsUser breaks non-root policy {where}")
    if requested is None and not name.isdigit():
        raise ContainerConfigError(
            f"container has runAsNonRoot and image has non-numeric user ({name}), cannot verify "
            f"user is non-root {where}"
        )
    if requested is None and int(name) == 0:
        raise ContainerConfigError(f"container has runAsNonRoot and image will run as root {where}")


def groups_of(spec: ContainerSpec) -> list[int]:
    """The supplementary groups that a pod gives its programs."""
    more = spec.security.get("fsGroup")
    return [*(spec.security.get("supplementalGroups") or ()), *([] if more is None else [more])]


def has_strict_groups(spec: ContainerSpec) -> bool:
    """Return whether the user must not get the groups that its image gives it."""
    return spec.security.get("supplementalGroupsPolicy") == "Strict"


def capabilities_of(spec: ContainerSpec) -> list[int]:
    """Return the container's capabilities; raise ContainerConfigError for an unknown one."""
    requested = spec.security.get("capabilities") or {}
    if spec.security.get("privileged"):
        requested = {"add": [ALL]}
    try:
        return capabilities(requested.get("add") or (), requested.get("drop") or ())
    except ValueError as error:
        raise ContainerConfigError(str(error)) from None


def signal_number(text: str) -> int | None:
    """Return the signal that a name or number in ``STOPSIGNAL`` denotes, or None if invalid."""
    if number := re.fullmatch(r"\+?0*([1-9][0-9]?)", text):
        return int(number[1]) if int(number[1]) <= SIGNALS["RTMAX"] else None
    return _SIGNAL_NAMES.get(text.upper().removeprefix("SIG"))


def memory_limit(spec: ContainerSpec) -> int:
    """Bytes that a container may have, 0 if there is no limit."""
    return int(parse((spec.resources.get("limits") or {}).get("memory", 0)))


def cpu_limit(spec: ContainerSpec) -> float:
    """CPUs that a container may use, 0 if there is no limit."""
    return float(parse((spec.resources.get("limits") or {}).get("cpu", 0)))


def host_directory(path: str, allowed: Iterable[str]) -> tuple[str, str]:
    """The allowed folder that a ``hostPath`` is in, and the path below it.

    Raises ContainerConfigError if there is none.
    """
    clean = posixpath.normpath(path)
    for each in allowed:
        folder = posixpath.normpath(each)
        if clean == folder or clean.startswith(f"{folder.rstrip('/')}/"):
            return folder, clean[len(folder) :].lstrip("/")
    raise ContainerConfigError(
        f"hostPath {path} is not allowed: set 'images: {{hostPaths: [DIRECTORY]}}' in the cluster "
        "file to let real containers mount paths under a directory"
    )


def why_no_spec(container_id: str, cause: str) -> str:
    """Return containerd's message for a container whose OCI spec cannot be generated."""
    return f'failed to generate container "{container_id}" spec: failed to generate spec: {cause}'


def why_no_user(container_id: str, lookup: Lookup) -> str:
    """Return containerd's message for a failed lookup of a user, or "" if the image may have it."""
    # containerd mounts the image at a directory with a random 32-bit number.
    mount = f"/var/lib/containerd/tmpmounts/containerd-mount{int(container_id[:8], 16)}"
    causes = {
        Lookup.UNKNOWN_USER: "no users found",
        Lookup.NO_PASSWD: f"open {mount}/etc/passwd: no such file or directory",
    }
    if (cause := causes.get(lookup)) is None:
        return ""
    return f"failed to create containerd container: mount callback failed on {mount}: {cause}"


def why_not_started(word: str, errno: int, text: str) -> str:
    """containerd's words for a program that could not be started."""
    if errno == ENOENT and text.startswith(f"{word}: "):
        if "/" in word:
            return start_failed(word, f"stat {word}: no such file or directory")
        return start_failed(word)
    return (
        "failed to create containerd task: failed to create shim task: OCI runtime create failed: "
        f"runc create failed: unable to start container process: {text}: unknown"
    )
