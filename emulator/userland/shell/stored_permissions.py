"""Stores the modes and owners of a node's files, including those of its volumes.

The host's files keep the mode and owner that Podwire needs in order to use them.  The emulated ones
are lines of JSON in one file: ``[path, mode, uid, gid, is_dir]``, of which the last for a path
counts, or ``[path]`` after a removal.
"""

from __future__ import annotations

import json
import os
from collections.abc import MutableMapping
from typing import TYPE_CHECKING, Final
from weakref import WeakValueDictionary

from podwire.emulator.userland.permissions import Permissions

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

FILE_NAME: Final = ".permissions"
# The file is rewritten when it has doubled, but not for fewer new lines than this.
MIN_LINES_BETWEEN_REWRITES: Final = 1024


def _key(path: str) -> str:
    """Return the one name of a file: /var/run is /run."""
    return path.removeprefix("/var") if f"{path}/".startswith("/var/run/") else path


class _Log:
    """The records of one node, which are read on first use."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._records: dict[str, Permissions] | None = None
        self._lines_left = 0

    @property
    def records(self) -> dict[str, Permissions]:
        if self._records is None:
            self._records = self._read()
        return self._records

    def _read(self) -> dict[str, Permissions]:
        try:
            lines = (self._root / FILE_NAME).read_bytes().splitlines()
        except FileNotFoundError:
            lines = []
        records: dict[str, Permissions] = {}
        for line in lines:
            try:
                fields = json.loads(line)
            except ValueError:  # a crash or a full disk has interrupted the write
                continue
            match fields:
                case [str(path), int(mode), int(uid), int(gid), bool(is_dir)]:
                    records[path] = Permissions(mode, uid, gid, is_dir)
                case [str(path)]:
                    records.pop(path, None)
        self._lines_left = 2 * len(records) + MIN_LINES_BETWEEN_REWRITES - len(lines)
        return records

    def change(self, path: str, permissions: Permissions | None) -> None:
        """Record the permissions of a file, or its removal."""
        if self.records.get(path) == permissions:
            return
        if self._lines_left <= 0:
            self._rewrite()
        with open(self._root / FILE_NAME, "ab", buffering=0) as file:
            file.write(_line(path, permissions))
        self._lines_left -= 1
        if permissions is None:
            self.records.pop(path, None)
        else:
            self.records[path] = permissions

    def _rewrite(self) -> None:
        """Drop the outdated lines, and the files that were deleted with their volume."""
        self._records = {
            path: permissions
            for path, permissions in self.records.items()
            if any(os.path.lexists(f"{self._root}{prefix}{path}") for prefix in ("", "/var"))
        }
        new = self._root / f"{FILE_NAME}.new"
        new.write_bytes(b"".join(_line(*record) for record in self._records.items()))
        new.replace(self._root / FILE_NAME)
        self._lines_left = len(self._records) + MIN_LINES_BETWEEN_REWRITES


def _line(path: str, permissions: Permissions | None) -> bytes:
    """Encode a record; the newline comes first, so that it ends an interrupted line."""
    return b"\n" + json.dumps([path, *(permissions or ())]).encode()


# A node's shell and its volumes show the same files.
_logs: Final[WeakValueDictionary[Path, _Log]] = WeakValueDictionary()


class StoredPermissions(MutableMapping[str, Permissions]):
    """The recorded permissions below a directory of a node, by normalized paths within it."""

    def __init__(self, root: Path, base: str = "/") -> None:
        """``root`` is the node's root on the host, and ``base`` a normalized path on the node."""
        self._log = _logs.setdefault(root, _Log(root))
        self._base = base.rstrip("/")

    def _on_node(self, name: str) -> str:
        return _key(f"{self._base}{name}".rstrip("/") or "/")

    def __getitem__(self, name: str) -> Permissions:
        return self._log.records[self._on_node(name)]

    def __setitem__(self, name: str, permissions: Permissions) -> None:
        self._log.change(self._on_node(name), permissions)

    def __delitem__(self, name: str) -> None:
        self._log.change(self._on_node(name), None)

    def __iter__(self) -> Iterator[str]:
        base = _key(self._base)
        below = [path for path in self._log.records if f"{path}/".startswith(f"{base}/")]
        return (path.removeprefix(base) or "/" for path in below)

    def __len__(self) -> int:
        return sum(1 for _ in self)
