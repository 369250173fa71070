"""Finds the host's file for a path of served code: in a volume, in the writable layer, or as it is.

``in_cluster`` and ``files.databases`` redirect the functions that open or examine a file, and
``file_guard`` checks all others.  The host's files stand for the image, so a file is copied to the
layer before its first change.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from pathlib import PurePath
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base import linux
from podwire.emulator.host.file_access import FileAccess
from podwire.emulator.host.mounts import (
    KERNEL_DIRECTORIES,
    LAYER,
    ROOT,
    Mount,
    in_run,
    is_private,
    is_within,
    mount_of,
    mounts_on_host,
    names_of,
    temporary_directories,
    working_directory_in,
)
from podwire.testing.instances.imports import is_in_shared_import
from podwire.testing.instances.instance import State, outside_pods
from podwire.testing.observer import shared_directories
from podwire.testing.serving.callers import served_frames

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.testing.instances.instance import Instance

CHANGING_FLAGS: Final = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC
# The beginnings of the names of packages that work for the test, whichever code they interrupt.
_TOOLS: Final = (
    *("importlib", "_frozen_importlib", "_pytest", "coverage", "hypothesis"),
    *("pdb", "ipdb", "pudb", "IPython", "debugpy", "pydev", "_pydev"),
)
# Where ``tempfile`` looks after TMPDIR.
_TEMPORARY: Final = ("/tmp", "/var/tmp")


def mounts_for(reported: Iterable[Sequence[Any]]) -> list[Mount]:
    """Return the mounts of an instance, parents first."""
    if not (mounts := mounts_on_host(reported, shared_directories())):
        return []
    # A redirected call passes through further hooks, with the path of the volume's source.
    of_host = {"/proc", "/sys", *(each.source for each in mounts if each.source != LAYER)}
    added = [Mount("/dev", LAYER, False, True), *(Mount(each, each, False) for each in of_host)]
    linked = [
        each._replace(path=name)
        for each in mounts
        if not (each.is_of_host or each.shows_host)
        for name in names_of(each.path)
    ]
    return sorted({each.path: each for each in (*added, *linked, *mounts)}.values())


def access_for(reported: Sequence[Any]) -> FileAccess:
    """Return the denials of an instance, whose working directory and home stay writable."""
    return FileAccess(*reported).with_open(os.getcwd(), os.path.expanduser("~"))


class File(NamedTuple):
    """An absolute path in a container.  Call its methods outside pods, where no hook applies."""

    instance: Instance
    path: str
    mount: Mount

    @property
    def own(self) -> str:
        """Its place in the volume or in the layer; "" while the container has no layer."""
        if self.mount.source != LAYER:
            return self.mount.source + self.path.removeprefix(self.mount.path)
        layer = self.instance.file_copies.get(ROOT)
        return "" if layer is None else f"{layer.name}{in_run(self.path)}"

    def visible(self) -> str:
        """Return the host's file that the container sees."""
        own = self.own
        if self.mount.shows_host and (not os.path.lexists(own) or os.path.isdir(self.path)):
            return self.path
        return own

    def check_writable(self) -> None:
        """Raise EROFS if its mount is read-only."""
        if self.mount.is_read_only:
            raise linux.error(linux.EROFS, path=self.path)

    def check_entry(self) -> None:
        """Raise EACCES unless the container's user may create, rename or delete it."""
        if not self.instance.access.may_change_entry(self.path):
            raise linux.error(linux.EACCES, path=self.path)

    def prepare(self) -> str:
        """Return the place at which it can be created or changed; raises OSError."""
        self.check_writable()
        if not os.path.lexists(self.visible()):
            self.check_entry()
        if not self.mount.shows_host:
            return self.own
        if not os.path.isdir(self._replace(path=os.path.dirname(self.path)).visible()):
            raise linux.error(linux.ENOENT, path=self.path)
        if not self.own:
            self._create_layer()
        os.makedirs(os.path.dirname(self.own), exist_ok=True)
        if os.path.isfile(self.path) and not os.path.lexists(self.own):
            shutil.copy2(self.path, self.own)
        return self.own

    def _create_layer(self) -> None:
        if self.instance.state is State.DEAD:  # nothing would remove it
            raise linux.error(linux.EROFS, path=self.path)
        layer = tempfile.TemporaryDirectory(prefix="podwire-layer-", ignore_cleanup_errors=True)
        if self.instance.file_copies.setdefault(ROOT, layer) is not layer:  # by another thread
            layer.cleanup()

    def stays_on_host(self) -> bool:
        """Return whether the current call may change the host's file; raises EROFS."""
        path = self.path
        if not self.mount.shows_host:
            return False
        is_special = os.path.exists(path) and not (os.path.isfile(path) or os.path.isdir(path))
        is_kernels = any(is_within(path, each) for each in KERNEL_DIRECTORIES)
        if is_special or (is_kernels and os.path.lexists(path)):
            return True
        callers = _calling_packages()
        for directory in temporary_directories():
            if not (is_within(path, directory) and is_within(directory, self.mount.path)):
                continue
            top = path.removeprefix(directory).lstrip("/").partition("/")[0]
            if top and is_private(os.path.join(directory, top)):
                return True
            # Its random name is not shared, and only on the host can it be removed.
            if "tempfile" in callers and directory in (path, os.path.dirname(path)):
                self._check_temporary_directory()
                return True
        return any(each.startswith(_TOOLS) for each in callers) or is_in_shared_import()

    def _check_temporary_directory(self) -> None:
        candidates = (os.path.abspath(self.instance.variables.get("TMPDIR", "/tmp")), *_TEMPORARY)
        if all(mount_of(self.instance.mounts, each).is_read_only for each in candidates):
            raise linux.error(linux.EROFS, path=self.path)


def _calling_packages() -> list[str]:
    """Return the callers' packages, up to the first that is not in the standard library."""
    packages = []
    for frame in served_frames():
        packages.append(str(frame.f_globals.get("__name__")).partition(".")[0])
        if packages[-1] not in sys.stdlib_module_names:
            break
    return packages


def find(instance: Instance, path: Any) -> File | None:
    """Return None for a path that the container shares with the host, and any other argument."""
    if not instance.mounts or not isinstance(path, str | bytes | PurePath) or not os.fspath(path):
        return None
    start = working_directory_in(instance.mounts)
    absolute = os.path.abspath(os.path.join(start, os.fsdecode(path)))
    mount = mount_of(instance.mounts, absolute)
    return None if mount.is_of_host else File(instance, absolute, mount)


def is_denied(instance: Instance, path: Any, mode: int) -> bool:
    """Return whether the container's user or mount forbids a ``mode`` of ``os.access``."""
    access = instance.access
    denied = [
        *(access.unreadable_files if mode & os.R_OK else ()),
        *(access.closed_directories if mode & os.W_OK else ()),
    ]
    if not (denied or mode & os.W_OK) or (file := find(instance, path)) is None:
        return False
    if mode & os.W_OK and file.mount.is_read_only:
        return not outside_pods().run(file.stays_on_host)
    return file.path in denied


def redirected(instance: Instance, path: Any, *, is_change: bool = False) -> Any:
    """Return the argument with which a call reaches the container's file; raises OSError."""
    if (file := find(instance, path)) is None:
        return path
    if working_directory_in(instance.mounts):
        path = file.path  # the process has another working directory
    if file.mount.shows_host and not (is_change or file.own):
        return path
    on_host = outside_pods().run(_for_change if is_change else File.visible, file)
    return path if on_host == file.path else on_host


def _for_change(file: File) -> str:
    if file.stays_on_host():
        return file.path
    if os.path.isdir(visible := file.visible()):  # the call fails, or creates an unnamed file
        file.check_writable()
        return visible
    return file.prepare()


def remove_layer(instance: Instance) -> None:
    """Delete what a dead instance has written outside its volumes."""
    if (layer := instance.file_copies.pop(ROOT, None)) is not None:
        outside_pods().run(layer.cleanup)
