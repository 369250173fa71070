"""Resolves a container's user from the files of its image."""

from __future__ import annotations

import enum
from typing import NamedTuple


class Lookup(enum.IntEnum):
    """The result of looking for a user's name in an image."""

    FOUND = 0
    UNKNOWN_USER = 1
    NO_PASSWD = 2
    # The host has failed, so nothing is known about the image.
    UNREADABLE = 3


class User(NamedTuple):
    """Who a program runs as; ``home`` is its ``$HOME`` if the image sets none.

    ``groups`` are those that have it as a member.
    """

    uid: int
    gid: int
    home: str
    groups: tuple[int, ...] = ()


def find_user(text: str, passwd: str, group: str) -> User:
    """The user that ``USER`` of an image names: ``web``, ``999``, ``web:staff`` or ``999:0``.

    ``passwd`` and ``group`` are the texts of the files in /etc.  Raises ValueError with runc's
    words for a name that they lack.
    """
    name, _, group_name = (text or "0").partition(":")
    found = _row(passwd, name, 6)
    if found is not None:
        groups = _groups_with(group, found[0])
        user = User(int(found[2]), int(found[3]), found[5] or "/", groups)
    elif name.isdigit():
        user = User(int(name), 0, "/")
    else:
        raise ValueError(f"unable to find user {name}: no matching entries in passwd file")
    if not group_name:
        return user
    row = _row(group, group_name, 3)
    if row is None and not group_name.isdigit():
        raise ValueError(f"unable to find group {group_name}: no matching entries in group file")
    return user._replace(gid=int(group_name if row is None else row[2]))


def look_up(name: str, passwd: str | None) -> Lookup:
    """Look for a user's name in the text of /etc/passwd, which is None if the image has none."""
    if passwd is None:
        return Lookup.NO_PASSWD
    return Lookup.UNKNOWN_USER if _row(passwd, name, 6) is None else Lookup.FOUND


def _row(text: str, name: str, fields: int) -> list[str] | None:
    """Return the fields of the first valid line that has this name or numeric ID, or None."""
    for line in text.splitlines():
        row = line.split(":")
        numbers = row[2:4] if fields > 3 else row[2:3]
        if len(row) >= fields and name in (row[0], row[2]) and all(map(str.isdigit, numbers)):
            return row
    return None


def _groups_with(group: str, member: str) -> tuple[int, ...]:
    rows = (line.split(":") for line in group.splitlines())
    return tuple(
        int(row[2])
        for row in rows
        if len(row) > 3 and row[2].isdigit() and member in row[3].split(",")
    )
