"""Restricts the privileges of an image's program just before it is executed."""

from __future__ import annotations

import contextlib
import errno
import os
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.host.linux import calls
from podwire.emulator.host.linux.core.system_calls import filter_of, packed
from podwire.emulator.host.linux.core.users import User, find_user
from podwire.emulator.host.linux.user_namespace import is_known

if TYPE_CHECKING:
    from collections.abc import Sequence

# With ``has_users``: the UID, in the runner's namespace, of a program whose IDs are unmapped.
STAND_IN: Final = 65534
# More than any kernel has.
MAX_CAPABILITIES: Final = 64


class Rights(NamedTuple):
    """The user and privileges of an image's program, as the node sends them to the runner.

    ``user`` is as in ``USER`` of an image, ``groups`` are supplementary GIDs, and ``capabilities``
    stay in the bounding set.  With ``has_users`` the container's files belong to several users.
    With ``is_strict`` the user loses the groups that /etc/group gives it.
    """

    user: str
    groups: Sequence[int]
    capabilities: Sequence[int]
    has_users: bool
    is_strict: bool = False


def confine(rights: Rights) -> User:
    """Irreversibly switch to the image's user, drop capabilities and install the seccomp filter."""
    try:
        found = find_user(rights.user, _read("/etc/passwd"), _read("/etc/group"))
    except ValueError as error:
        raise OSError(errno.EINVAL, str(error)) from None
    if rights.is_strict:
        found = found._replace(groups=())
    has_user = rights.has_users and is_known("uid", found.uid) and is_known("gid", found.gid)
    if not has_user and (found.uid, found.gid) != (0, 0):
        # The wanted IDs are not mapped, so a nested user namespace maps them to IDs that are.
        if rights.has_users:
            _become(User(STAND_IN, 0, "/"), ())
        calls.unshare(calls.NEWUSER)
        calls.prctl(calls.PR_SET_DUMPABLE, 1)  # else its own map cannot be written
        calls.map_ids((found.uid, found.gid), (STAND_IN if rights.has_users else 0, 0))
    for number in range(MAX_CAPABILITIES):
        if number not in rights.capabilities:
            with contextlib.suppress(OSError):  # this kernel has no more
                calls.prctl(calls.PR_CAPBSET_DROP, number)
    if has_user:
        _become(found, [each for each in rights.groups if is_known("gid", each)])
    calls.prctl(calls.PR_SET_NO_NEW_PRIVS, 1)
    try:
        instructions = filter_of(os.uname().machine, pretends=not rights.has_users)
    except KeyError as error:
        raise OSError(errno.ENOSYS, f"no seccomp filter is available for {error}") from None
    calls.filter_system_calls(packed(instructions), len(instructions))
    return found


def _become(user: User, groups: Sequence[int]) -> None:
    """Switch to a user, and give it the standard streams so that it can open ``/dev/stdout``."""
    for descriptor in range(3):
        with contextlib.suppress(PermissionError):  # /dev/null is the machine's
            os.fchown(descriptor, user.uid, user.gid)
    os.setgroups(sorted({user.gid, *groups, *user.groups}))
    os.setresgid(user.gid, user.gid, user.gid)
    os.setresuid(user.uid, user.uid, user.uid)


def _read(path: str) -> str:
    """The text of a file of the image; images of single programs lack them."""
    try:
        with open(path, errors="replace") as file:
            return file.read()
    except OSError:
        return ""
