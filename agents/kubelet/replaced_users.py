"""Decides what a security context denies to a test's program that replaces an image.

A test should fail where the program would fail in production, such as on a write to /var/log as a
user other than root.  But the image is not pulled: it may give any of its own files to the user,
and may put the user into any group.  So only what fails with every ordinary image is denied.
"""

from __future__ import annotations

import posixpath
import stat
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.file_access import FileAccess
from podwire.emulator.host.mounts import is_within, names_of
from podwire.emulator.userland.permissions import EXECUTE, READ, UNKNOWN_OWNER, WRITE, directory
from podwire.emulator.userland.shell.files import normalize

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.kubelet.container import Container
    from podwire.emulator.userland.permissions import Permissions
    from podwire.emulator.userland.shell.files import MemoryFiles

# In every base image, root owns these, and nobody else may write to them.
_SYSTEM_DIRECTORIES: Final = (
    *("/", "/bin", "/etc", "/home", "/lib", "/media", "/mnt", "/opt", "/root", "/run", "/sbin"),
    *("/srv", "/usr", "/usr/bin", "/usr/lib", "/usr/sbin", "/usr/share"),
    *("/usr/local", "/usr/local/bin", "/usr/local/lib", "/usr/local/share"),
    *("/var", "/var/cache", "/var/lib", "/var/log", "/var/spool"),
)


def file_access_of(container: Container) -> FileAccess:
    """Return the IDs and the denials of a container; none if its image decides on the user."""
    security, user = container.spec.security, container.files.user
    if not container.rule:
        return FileAccess()
    if security.get("runAsUser") is None and not security.get("runAsNonRoot"):
        return FileAccess(gid=security.get("runAsGroup"))
    mount_points = [path for path, *_ in container.files.mounts()]
    own = [each for each in _own_directories(container) if not _is_hidden(each, mount_points)]
    of_root = [
        (path, directory())
        for path in _SYSTEM_DIRECTORIES
        if path not in own and not _is_hidden(path, mount_points)
    ]
    closed = [
        path
        for path, permissions in (*of_root, *_volume_roots(container))
        if not _might(container, WRITE | EXECUTE, permissions)
    ]
    unreadable = [
        path
        for path, permissions in _files_from_api(container)
        if not _might(container, READ, permissions)
    ]
    given = [*own, *mount_points]
    return FileAccess(user.uid, user.groups[0], *map(_all_names, (closed, unreadable, given)))


def forget_owners(container: Container) -> None:
    """Open the directories in the volumes of a host program that may be root.

    It may give them to any user, and the kubelet does not see that.
    """
    for _, volume, sub_path, is_read_only in container.files.mounts():
        if is_read_only:
            continue
        for name, recorded in list(volume.permissions.items()):
            if recorded.is_dir and is_within(name, sub_path) and not recorded.mode & stat.S_IWOTH:
                volume.permissions[name] = recorded._replace(uid=UNKNOWN_OWNER)


def _all_names(paths: Iterable[str]) -> list[str]:
    return [name for path in paths for name in names_of(path)]


def _might(container: Container, wanted: int, file: Permissions) -> bool:
    """Return whether the user has a permission, if the image supplies the most favorable IDs."""
    security, user = container.spec.security, container.files.user
    if security.get("runAsUser") is None and file.uid:
        user = user._replace(uid=file.uid)
    if security.get("runAsGroup") is None:
        user = user._replace(groups=(*user.groups, file.gid))
    return user.may(wanted, file)


def _own_directories(container: Container) -> list[str]:
    """Return the manifest's ``workingDir`` and ``HOME``, which an image gives to its user."""
    is_home_set = any(each.get("name") == "HOME" for each in container.spec.env)
    home = container.env.get("HOME", "") if is_home_set else ""
    return [normalize(each) for each in (container.spec.working_dir, home) if each.startswith("/")]


def _is_hidden(path: str, mount_points: list[str]) -> bool:
    """Return whether a volume hides a directory of the image."""
    return any(is_within(name, each) for name in names_of(path) for each in mount_points)


def _volume_roots(container: Container) -> Iterator[tuple[str, Permissions]]:
    """Yield the writable mount points; one without recorded permissions is open to all."""
    for path, volume, sub_path, is_read_only in container.files.mounts():
        recorded = volume.permissions.get(sub_path)
        if recorded is not None and recorded.is_dir and not is_read_only:
            yield path, recorded


def _files_from_api(container: Container) -> Iterator[tuple[str, Permissions]]:
    """Yield the files of ConfigMaps, Secrets, and projected and downward API volumes."""
    for path, volume, sub_path, _ in container.files.mounts():
        if volume.is_from_api and volume.exists(sub_path):
            for name in _files_below(volume, sub_path):
                yield (
                    normalize(f"{path}/{name.removeprefix(sub_path)}"),
                    volume.permissions_of(name),
                )


def _files_below(volume: MemoryFiles, path: str) -> Iterator[str]:
    if not volume.is_dir(path):
        yield path
        return
    for name in volume.listdir(path):
        if name not in (".", ".."):  # of a ConfigMap's odd items
            yield from _files_below(volume, posixpath.join(path, name))
