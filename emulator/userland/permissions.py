"""Linux's rules for the modes and owners of files (pure)."""

from __future__ import annotations

import stat
from typing import Final, NamedTuple

READ: Final = 4
WRITE: Final = 2
# For a directory, the permission to search it.
EXECUTE: Final = 1
DEFAULT_UMASK: Final = 0o022
# The owner of a file whose writer left no record.  Every user has the rights of its owner.
UNKNOWN_OWNER: Final = -1
# The capabilities that concern files, and that root has in a container by default.
DEFAULT_CAPABILITIES: Final = frozenset(("CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID"))
CAPABILITIES: Final = DEFAULT_CAPABILITIES | {"DAC_READ_SEARCH"}


class Permissions(NamedTuple):
    """The mode and the owner of a file; in an image, ``is_dir`` creates a directory."""

    mode: int
    uid: int = 0
    gid: int = 0
    is_dir: bool = False

    def shared_with(self, gid: int, *, is_writable: bool) -> Permissions:
        """Return the permissions after the kubelet has applied ``fsGroup``."""
        bits = 0o660 if is_writable else 0o440
        if self.is_dir:
            bits |= stat.S_ISGID | 0o110
        return self._replace(mode=self.mode | bits, gid=gid)


def directory(mode: int = 0o755, uid: int = 0, gid: int = 0) -> Permissions:
    """Return the permissions of a directory."""
    return Permissions(mode, uid, gid, is_dir=True)


def executable_if_script(mode: int, beginning: bytes) -> int:
    """Return the mode of a file that has no recorded one: ``#!`` makes it executable."""
    return mode | 0o111 if beginning == b"#!" else mode


class Identity(NamedTuple):
    """The user, groups and effective capabilities of a process; the first group is its own."""

    uid: int = 0
    groups: tuple[int, ...] = (0,)
    capabilities: frozenset[str] = DEFAULT_CAPABILITIES

    @property
    def is_restricted(self) -> bool:
        """Whether anything but executing a file can be denied."""
        return not self.capabilities >= DEFAULT_CAPABILITIES

    def may(self, wanted: int, file: Permissions) -> bool:
        """Return whether all of READ, WRITE and EXECUTE that ``wanted`` has are permitted."""
        is_owner = file.uid in (self.uid, UNKNOWN_OWNER)
        shift = 6 if is_owner else 3 if file.gid in self.groups else 0
        if file.mode >> shift & wanted == wanted:
            return True
        if "DAC_OVERRIDE" in self.capabilities:
            return file.is_dir or not wanted & EXECUTE or bool(file.mode & 0o111)
        is_reading = not wanted & WRITE if file.is_dir else wanted == READ
        return is_reading and "DAC_READ_SEARCH" in self.capabilities

    def view_of(self, file: Permissions) -> Permissions:
        """Return the permissions with this user in the place of an unknown owner."""
        return file._replace(uid=self.uid) if file.uid == UNKNOWN_OWNER else file

    def owns(self, file: Permissions) -> bool:
        """Return whether it may change the mode and the times."""
        return file.uid == self.uid or "FOWNER" in self.capabilities

    def may_unlink(self, file: Permissions, parent: Permissions) -> bool:
        """Apply the sticky bit of a writable directory."""
        return not parent.mode & stat.S_ISVTX or self.owns(file) or parent.uid == self.uid

    def may_give(self, file: Permissions, uid: int, gid: int) -> bool:
        """Return whether it may change the owner: an owner can only choose among its groups."""
        if "CHOWN" in self.capabilities:
            return True
        return self.uid == file.uid == uid and (gid == file.gid or gid in self.groups)

    def created(self, parent: Permissions, umask: int, *, is_dir: bool) -> Permissions:
        """Return the permissions of a file or directory that it creates."""
        inherited = parent.mode & stat.S_ISGID
        mode = 0o777 | inherited if is_dir else 0o666
        gid = parent.gid if inherited else self.groups[0]
        return Permissions(mode & ~umask, self.uid, gid, is_dir)

    def after_chmod(self, file: Permissions, mode: int) -> Permissions:
        """Return the new permissions; setgid is only for members of the file's group."""
        if file.gid not in self.groups and "FSETID" not in self.capabilities:
            mode &= ~stat.S_ISGID
        return file._replace(mode=mode)


def after_chown(file: Permissions, uid: int, gid: int) -> Permissions:
    """Return the new permissions; a program loses setuid and setgid."""
    lost = stat.S_ISUID | (stat.S_ISGID if file.mode & stat.S_IXGRP else 0)
    return Permissions(file.mode if file.is_dir else file.mode & ~lost, uid, gid, file.is_dir)


ROOT: Final = Identity()
