"""Keeps the file operations of served code that have no wrapper away from the host's files.

An audit hook cannot redirect a call, but it can end it with an error.  That suffices where the
call fails in a container too, or where its caller ignores the error.  All others are rejected.
"""

from __future__ import annotations

import contextlib
import functools
import os
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.host.mounts import LAYER, working_directory_in
from podwire.testing.instances.instance import CURRENT, outside_pods
from podwire.testing.serving import audit
from podwire.testing.serving.callers import served_frames
from podwire.testing.serving.network.errors import rejected
from podwire.testing.serving.volumes import CHANGING_FLAGS, find

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance
    from podwire.testing.serving.volumes import File

_READS: Final = ("os.listdir", "os.scandir", "os.chdir")
# These need their path to exist.
_OF_EXISTING: Final = ("os.remove", "os.rmdir", "os.chmod", "os.chown", "os.utime", "os.truncate")
# These add an entry to a directory, or remove one.
_OF_ENTRIES: Final = ("os.mkdir", "os.rmdir", "os.remove", "os.rename", "os.link", "os.symlink")


@functools.cache
def guard_files() -> None:
    """Check the file operations of served code from now on."""
    audit.listen(_READS, functools.partial(_check, _check_read))
    audit.listen(["open"], functools.partial(_check, _check_open))
    audit.listen([*audit.CHANGES, "os.rename"], functools.partial(_check, _check_change))


def _check(
    check: Callable[[Instance, str, tuple[Any, ...]], File | None],
    event: str,
    args: tuple[Any, ...],
) -> None:
    """Run a check, which returns the file for which the call cannot work."""
    instance = CURRENT.get()
    if instance is None or not instance.mounts:
        return
    if (file := outside_pods().run(check, instance, event, args)) is not None:
        where = "the image or its writable layer" if file.mount.source == LAYER else "a volume"
        what = f"{'io.FileIO' if event == 'open' else event}() on {file.path}, which is in {where}"
        advice = (
            "only open, read and write files, create directories with exist_ok=True, and delete "
            "the program's own files with missing_ok=True"
        )
        raise rejected(instance, what, advice)


def _check_read(instance: Instance, event: str, args: tuple[Any, ...]) -> File | None:
    if (file := find(instance, "." if args[0] is None else args[0])) is None:
        return None
    if (visible := file.visible()) != file.path:
        if not os.path.lexists(visible):
            raise linux.error(linux.ENOENT, path=file.path)
        return file
    if event == "os.chdir" or not os.path.isdir(file.own) or file.stays_on_host():
        return None
    return None if {*os.listdir(file.own)} <= {*os.listdir(file.path)} else file


def _check_open(instance: Instance, _event: str, args: tuple[Any, ...]) -> File | None:
    path, _, flags = args
    file = find(instance, path) if flags & CHANGING_FLAGS else None
    if file is None or file.stays_on_host():
        return None
    file.check_writable()
    return None if os.path.isdir(file.path) else file


def _check_change(instance: Instance, event: str, args: tuple[Any, ...]) -> File | None:
    if isinstance(args[0], int):  # its file was checked when it was opened
        return None
    for path in audit.changed_paths(event, args, working_directory_in(instance.mounts)):
        if (file := find(instance, path)) is None or file.stays_on_host():
            continue
        exists = os.path.lexists(file.visible())
        if event == "os.mkdir" and exists:
            raise linux.error(linux.EEXIST, path=path)
        if event in _OF_EXISTING and not exists:
            raise linux.error(linux.ENOENT, path=path)
        file.check_writable()
        if event in _OF_ENTRIES:
            file.check_entry()
        if event == "os.mkdir" and _caller_has("exist_ok"):
            with contextlib.suppress(FileExistsError):
                os.mkdir(file.prepare(), args[1])
            raise linux.error(linux.EEXIST, path=path)
        if event == "os.utime" and _caller_has("exist_ok"):
            os.utime(file.prepare())
            raise linux.error(linux.EPERM, path=path)  # ``Path.touch`` then only opens the file
        is_of_image = file.mount.shows_host and os.path.lexists(path)
        if event == "os.remove" and _caller_has("missing_ok") and not is_of_image:
            os.remove(file.own)
            raise linux.error(linux.ENOENT, path=path)
        return file
    return None


def _caller_has(option: str) -> bool:
    """Return whether a function of ``os`` or ``pathlib`` makes the call, with a true option."""
    return any(
        frame.f_globals.get("__name__") in ("os", "pathlib") and frame.f_locals.get(option)
        for frame in served_frames()[:1]
    )
