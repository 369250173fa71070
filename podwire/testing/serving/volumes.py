"""Shows served code the volumes of its container, which the node keeps on the host's disk.

``in_cluster`` redirects the functions that open or examine a file.  The other functions of ``os``
have no wrapper and would change the host's own directories, so an audit hook rejects them.
"""

from __future__ import annotations

import functools
import os
from pathlib import PurePath
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.testing.instances.instance import CURRENT
from podwire.testing.serving import audit
from podwire.testing.serving.network.errors import rejected

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

_UNSUPPORTED: Final = (
    *("os.listdir", "os.scandir", "os.mkdir", "os.rmdir", "os.chdir"),
    *("os.rename", "os.remove", "os.link", "os.symlink", "os.truncate"),
    *("os.chmod", "os.chown", "os.utime"),
)


def in_volume(instance: Instance, path: Any) -> str | None:
    """Return the host's path for a path in a volume, or None for any other argument."""
    if not instance.mounts or not isinstance(path, str | bytes | PurePath):
        return None
    normal = os.path.normpath(os.fsdecode(path))
    for mount in reversed(instance.mounts):
        if _is_within(normal, mount.path):
            return mount.source + normal.removeprefix(mount.path)
    return None


def _is_within(path: str, directory: str) -> bool:
    return path == directory or path.startswith(f"{directory}/")


@functools.cache
def guard_volumes() -> None:
    """Check the file operations of served code from now on."""
    audit.listen(_UNSUPPORTED, _reject)
    audit.listen(["open"], _check_writable)


def _reject(event: str, args: tuple[Any, ...]) -> None:
    if (instance := CURRENT.get()) is None:
        return
    for path in args:
        if (on_host := in_volume(instance, path)) is None:
            continue
        # These results need no wrapper, and makedirs(exist_ok=True) or missing_ok rely on them.
        if event == "os.mkdir" and os.path.lexists(on_host):
            raise linux.error(linux.EEXIST, path=os.fsdecode(path))
        if event in ("os.remove", "os.listdir", "os.scandir") and not os.path.lexists(on_host):
            raise linux.error(linux.ENOENT, path=os.fsdecode(path))
        what = f"{event}() on {os.fsdecode(path)}, which is in a volume"
        raise rejected(instance, what, "only open, read and write its files")


def _check_writable(_event: str, args: tuple[Any, ...]) -> None:
    path, _, flags = args
    instance = CURRENT.get()
    if instance is None or not isinstance(path, str) or not flags & (os.O_WRONLY | os.O_RDWR):
        return
    mounts = [mount for mount in instance.mounts if _is_within(path, mount.source)]
    if mounts and all(mount.is_read_only for mount in mounts):
        shown = mounts[0].path + path.removeprefix(mounts[0].source)
        raise linux.error(linux.EROFS, path=shown)
