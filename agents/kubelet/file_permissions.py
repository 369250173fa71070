"""Gives a container's root file system its user, and volumes their modes and owners."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.core.identity import identity_of, token_permissions
from podwire.agents.kubelet.core.real_pods import user_of
from podwire.emulator.host.linux.core.users import User, find_user
from podwire.emulator.userland.permission_checks import are_permissions_checked
from podwire.emulator.userland.permissions import DEFAULT_CAPABILITIES, Permissions, directory
from podwire.emulator.userland.shell.files import normalize

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.agents.kubelet.core.volumes import VolumeFiles
    from podwire.emulator.userland.permissions import Identity
    from podwire.emulator.userland.shell.files import MemoryFiles
    from podwire.emulator.userland.workloads.image import Image

# For an image whose user is not in its /etc/passwd.
_NOBODY: Final = User(65534, 65534, "/")
# The directories of every image that do not have mode 0755.
_COMMON: Final = {
    **dict.fromkeys(("/tmp", "/var/tmp", "/dev/shm"), directory(0o1777)),
    "/root": directory(0o700),
}


def _user(spec: ContainerSpec, image: Image) -> User:
    passwd, group = (
        image.files[path].data.decode(errors="replace") if path in image.files else ""
        for path in ("/etc/passwd", "/etc/group")
    )
    try:
        return find_user(user_of(spec, image.user), passwd, group)
    except ValueError:
        return _NOBODY


def user_in(spec: ContainerSpec, image: Image) -> Identity:
    """Return the identity of a container's programs."""
    identity = identity_of(spec, _user(spec, image))
    if are_permissions_checked():
        return identity
    return identity._replace(capabilities=DEFAULT_CAPABILITIES)


def with_home(spec: ContainerSpec, image: Image) -> Mapping[str, str]:
    """Return the image's variables, with ``HOME`` for a shell whose user is not root."""
    user = _user(spec, image)
    return {"HOME": user.home, **image.env} if user.uid and image.style else image.env


def root_permissions(spec: ContainerSpec, image: Image) -> dict[str, Permissions]:
    """Return the files and directories of a new container that have no default permissions."""
    found = {**_COMMON, **image.permissions}
    if spec.message_path:
        found[normalize(spec.message_path)] = Permissions(0o666)
    return found


def apply_volume_permissions(
    files: MemoryFiles, pod: PodSpec, name: str, volume: VolumeFiles
) -> None:
    """Apply ``defaultMode``, the modes of items and ``fsGroup`` to a pod's volume."""
    if volume.read_only:
        files.mode = volume.mode
        files.permissions = {normalize(path): Permissions(mode) for path, mode in volume.modes}
        files.permissions.update(token_permissions(pod, name))
    security = pod.obj["spec"].get("securityContext") or {}
    if security.get("fsGroup") is not None and not files.host_path:
        only_on_mismatch = security.get("fsGroupChangePolicy") == "OnRootMismatch"
        files.share_with(int(security["fsGroup"]), only_on_mismatch=only_on_mismatch)
