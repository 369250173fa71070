"""Writes files that the user named, such as a kubeconfig, a report or a snapshot.

``replace_file`` is for Podwire's private files: it would turn a link or a device into a new file.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pathlib import Path

_MAX_LINKS: Final = 40  # Linux's limit for one path
# The file is writable but cannot be replaced by an equal one: it is a mount point, its directory
# is read-only, or its owner or attributes cannot be copied.
_NOT_REPLACEABLE: Final = frozenset(
    {errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY, errno.EXDEV, errno.EINVAL, errno.ENOTSUP}
)


def write_output_file(path: Path | str, data: bytes, *, mode: int = 0o666) -> None:
    """Make ``data`` the content of ``path``; on OSError an existing file keeps its old content.

    Writes through symbolic links, and to devices, pipes and ``/dev/stdout``. An existing file keeps
    its mode, owner, attributes and hard links. A new file gets ``mode`` less the umask.
    """
    try:
        _write(os.fspath(path), data, mode)
    except OSError as error:
        raise OSError(error.errno, error.strerror, os.fspath(path)) from None


def names_descriptor(path: Path | str) -> bool:
    """True for a path such as ``/dev/stdout``: it is a stream and cannot be read back."""
    return _descriptor_named_by(os.fspath(path)) is not None


def _write(path: str, data: bytes, mode: int) -> None:
    inherited = _descriptor_named_by(path)
    if inherited is not None:
        _write_all(inherited, data)  # at its offset, so that `>> log` appends
        return
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_NOCTTY)
    except FileNotFoundError:
        if not os.path.basename(path):
            raise
        _replace(os.path.realpath(path), data, mode, like=None)
        return
    try:
        found = os.fstat(descriptor)
        if not stat.S_ISREG(found.st_mode):
            _write_all(descriptor, data)
            return
        if found.st_nlink == 1:
            try:
                _replace(os.path.realpath(path), data, 0o600, like=descriptor)
            except OSError as error:
                if error.errno not in _NOT_REPLACEABLE:
                    raise
            else:
                return
        _overwrite(descriptor, data, found.st_size)
    finally:
        os.close(descriptor)


def _descriptor_named_by(path: str) -> int | None:
    """The descriptor of this process that a path such as ``/dev/stdout`` leads to, if any."""
    for _ in range(_MAX_LINKS):
        directory, name = os.path.split(path)
        if name.isdecimal() and os.path.realpath(directory) == os.path.realpath("/dev/fd"):
            return int(name) if os.path.lexists(path) else None
        if not os.path.islink(path):
            break
        path = os.path.join(directory, os.readlink(path))
    return None


def _replace(path: str, data: bytes, mode: int, *, like: int | None) -> None:
    new = os.path.join(os.path.dirname(path), f".podwire-{os.urandom(8).hex()}")
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        if like is not None:
            _copy_metadata(like, descriptor)
        _write_all(descriptor, data)
        os.fsync(descriptor)
        os.replace(new, path)
    except BaseException:
        with contextlib.suppress(OSError):
            os.unlink(new)
        raise
    finally:
        os.close(descriptor)


def _copy_metadata(source: int, target: int) -> None:
    old, new = os.fstat(source), os.fstat(target)
    if (old.st_uid, old.st_gid) != (new.st_uid, new.st_gid):
        os.fchown(target, old.st_uid, old.st_gid)
    if hasattr(os, "listxattr"):  # Linux keeps access control lists there
        for name in os.listxattr(source):
            os.setxattr(target, name, os.getxattr(source, name))
    os.fchmod(target, stat.S_IMODE(old.st_mode))


def _overwrite(descriptor: int, data: bytes, old_size: int) -> None:
    """Write in place. The file grows first, so a full disk fails before old content is touched."""
    try:
        os.lseek(descriptor, old_size, os.SEEK_SET)
        _write_all(descriptor, data[old_size:])
    except BaseException:
        os.ftruncate(descriptor, old_size)
        raise
    os.lseek(descriptor, 0, os.SEEK_SET)
    _write_all(descriptor, data[:old_size])
    os.ftruncate(descriptor, len(data))


def _write_all(descriptor: int, data: bytes) -> None:
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(descriptor, rest) :]
