"""Writes files that the user named, such as a kubeconfig, a report or a snapshot.

``replace_file`` is for Podwire's private files: it would turn a link or a device into a new file.
Files with credentials, Secrets or packets are private: they get mode 0600, also if they exist.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from typing import IO, TYPE_CHECKING, Any, BinaryIO, Final

if TYPE_CHECKING:
    from pathlib import Path

_PRIVATE: Final = 0o600
_MAX_LINKS: Final = 40  # Linux's limit for one path
# The file is writable but cannot be replaced by an equal one: it is a mount point, its directory
# is read-only, or its owner or attributes cannot be copied.
_NOT_REPLACEABLE: Final = frozenset(
    {errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY, errno.EXDEV, errno.EINVAL, errno.ENOTSUP}
)


def write_output_file(path: Path | str, data: bytes, *, private: bool = False) -> None:
    """Make ``data`` the content of ``path``; on OSError an existing file keeps its old content.

    Writes through symbolic links, and to devices, pipes and ``/dev/stdout``. An existing file keeps
    its owner, attributes and hard links, and its mode unless it is ``private``.
    """
    try:
        _write(os.fspath(path), data, private)
    except OSError as error:
        raise OSError(error.errno, error.strerror, os.fspath(path)) from None


def open_private_file(path: Path | str) -> BinaryIO:
    """Open a private file to stream new content into it; raises OSError and keeps the old then."""

    def opener(name: str, flags: int) -> int:
        descriptor = os.open(name, flags & ~os.O_TRUNC, _PRIVATE)
        try:
            if _make_private(descriptor):
                os.ftruncate(descriptor, 0)
        except OSError as error:
            os.close(descriptor)
            raise OSError(error.errno, error.strerror, os.fspath(path)) from None
        return descriptor

    return open(path, "wb", opener=opener)


def protect_redirected(stream: IO[Any]) -> None:
    """Make the file private to which a stream such as standard output is redirected, if any.

    The file of another user, who has opened it for this process, keeps its mode.
    """
    with contextlib.suppress(OSError):
        _make_private(stream.fileno())


def _make_private(descriptor: int) -> bool:
    """Take all permissions from other users; False for a device or a pipe, which is left alone."""
    mode = os.fstat(descriptor).st_mode
    if stat.S_ISREG(mode) and mode & (stat.S_IRWXG | stat.S_IRWXO):
        try:
            os.fchmod(descriptor, _PRIVATE)
        except PermissionError:
            raise PermissionError(
                errno.EPERM, "cannot set mode 0600 to keep other users out; choose another file"
            ) from None
    return stat.S_ISREG(mode)


def names_descriptor(path: Path | str) -> bool:
    """True for a path such as ``/dev/stdout``: it is a stream and cannot be read back."""
    return _descriptor_named_by(os.fspath(path)) is not None


def _write(path: str, data: bytes, private: bool) -> None:
    inherited = _descriptor_named_by(path)
    if inherited is not None:
        if private:
            with contextlib.suppress(PermissionError):  # see protect_redirected
                _make_private(inherited)
        _write_all(inherited, data)  # at its offset, so that `>> log` appends
        return
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_NOCTTY)
    except FileNotFoundError:
        if not os.path.basename(path):
            raise
        _replace(os.path.realpath(path), data, _PRIVATE if private else 0o666, like=None)
        return
    try:
        if private:
            _make_private(descriptor)
        found = os.fstat(descriptor)
        if not stat.S_ISREG(found.st_mode):
            _write_all(descriptor, data)
            return
        if found.st_nlink == 1:
            try:
                _replace(os.path.realpath(path), data, _PRIVATE, like=descriptor)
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
