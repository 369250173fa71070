"""Reports the files that the calling process reads and changes, before it does so.

Most calls raise an audit event (PEP 578).  The remaining ones are patched.  Neither can be undone,
so only the forks of a search use this module.  C libraries and subprocesses stay unnoticed.

A run reads a file if it opens it for reading or with ``x``, tests its existence or size by its
path, lists its directory, renames or removes it, or uses an inherited descriptor that can both read
and write.  Calling ``tell()`` or ``fstat`` on a file that was opened with ``a`` is not noticed.
"""

from __future__ import annotations

import contextlib
import enum
import os
import sys
import threading
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qs, unquote, urlsplit

from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.audit import CHANGES, absolute, changed_paths
from podwire.testing.serving.callers import calling_module

if TYPE_CHECKING:
    from collections.abc import Callable


class Use(enum.Flag):
    """What a call does with a path."""

    # Its result depends on the file's existence or content, or on the entries of the directory.
    READS = enum.auto()
    LISTS = enum.auto()
    CHANGES = enum.auto()
    UPDATES = READS | CHANGES


Access = tuple[str, Use]

SQLITE_SUFFIXES: Final = ("", "-journal", "-wal", "-shm")
DBM_SUFFIXES: Final = ("", ".db", ".dir", ".pag")
_EVENTS: Final = frozenset(
    {*CHANGES, "open", "os.rename", "os.listdir", "os.scandir", "sqlite3.connect"}
)
# These write only caches of compiled code.
_IMPORT_SYSTEM: Final = ("importlib._bootstrap", "_frozen_importlib", "_pytest.assertion")
_NOT_FILES: Final = ("/dev/", "/proc/", "/sys/")


def accesses_of(event: str, arguments: tuple[Any, ...]) -> list[Access]:
    """Return the absolute paths that an audit event is about, and how it uses them."""
    if event == "open":
        path, _mode, flags = arguments
        return [] if isinstance(path, int) else [(absolute(path), _use_of_open(flags))]
    if event in ("os.listdir", "os.scandir"):
        return [(absolute(arguments[0] or "."), Use.LISTS)]
    if event == "sqlite3.connect":
        return _of_database(os.fsdecode(arguments[0]))
    if event == "os.rename":
        return _of_rename(*changed_paths(event, arguments))
    (path,) = changed_paths(event, arguments)
    if event == "os.mkdir" and os.path.lexists(path):
        return [(path, Use.READS)]
    return [(path, Use.UPDATES)]


def _use_of_open(flags: int) -> Use:
    access = flags & os.O_ACCMODE
    if access == os.O_WRONLY and flags & os.O_CREAT and not flags & os.O_EXCL:
        return Use.CHANGES
    if access == os.O_RDONLY and not flags & (os.O_CREAT | os.O_TRUNC):
        return Use.READS
    return Use.UPDATES


def _of_database(name: str) -> list[Access]:
    mode = ""
    if name.startswith("file:"):
        parts = urlsplit(name)
        name, mode = unquote(parts.path), parse_qs(parts.query).get("mode", [""])[-1]
    if name in ("", ":memory:") or mode == "memory":
        return []
    use = Use.READS if mode == "ro" else Use.UPDATES
    return [(os.path.realpath(name) + suffix, use) for suffix in SQLITE_SUFFIXES]


def _of_rename(source: str, target: str) -> list[Access]:
    """Renaming a directory moves everything in it."""
    below = [""]
    if not os.path.islink(source):
        for directory, directories, files in os.walk(source):
            prefix = directory.removeprefix(source)
            below += [f"{prefix}/{name}" for name in (*directories, *files)]
    return [(root + each, Use.UPDATES) for root in (source, target) for each in below]


class FileEvents:
    """Calls ``listeners`` with each access; what they do with files themselves is not reported."""

    def __init__(self) -> None:
        self.listeners: list[Callable[[str, Use], None]] = []
        self._thread = threading.local()
        self._patches = contextlib.ExitStack()
        patches = PatchSet(
            {
                "os: stat lstat access": self._stat,
                "os: mkfifo": self._mkfifo,
                "_dbm: open": self._open_dbm,
                "_gdbm: open": self._open_dbm,
            },
            redirect_builtins=True,
        )
        self._patches.enter_context(patches.installed())
        sys.addaudithook(self._on_event)

    def _report(self, find: Callable[[], list[Access]]) -> None:
        if getattr(self._thread, "is_reporting", False) or not self.listeners:
            return
        if calling_module().startswith(_IMPORT_SYSTEM):
            return
        self._thread.is_reporting = True
        try:
            accesses: list[Access] = []
            # The call itself reports an invalid argument.
            with contextlib.suppress(OSError, TypeError, ValueError, KeyError):
                accesses = find()
            for path, use in accesses:
                if "\0" not in path and _is_file(path):
                    for listener in self.listeners:
                        listener(path, use)
        finally:
            self._thread.is_reporting = False

    def _on_event(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event in _EVENTS:
            self._report(lambda: accesses_of(event, arguments))

    def _stat(self, original: Hook, /, path: Any, *args: Any, **options: Any) -> Any:
        if not isinstance(path, int) and options.get("dir_fd") is None:
            self._report(lambda: [(absolute(path), Use.READS)])
        return original(path, *args, **options)

    def _mkfifo(self, original: Hook, /, path: Any, *args: Any, **options: Any) -> Any:
        self._report(lambda: [(absolute(path, options.get("dir_fd") or -1), Use.UPDATES)])
        return original(path, *args, **options)

    def _open_dbm(self, original: Hook, path: Any, flags: str = "r", /, *args: Any) -> Any:
        use = Use.READS if str(flags).startswith("r") else Use.UPDATES
        self._report(lambda: [(absolute(path) + suffix, use) for suffix in DBM_SUFFIXES])
        return original(path, flags, *args)


def _is_file(path: str) -> bool:
    return path.startswith("/dev/shm/") or not path.startswith(_NOT_FILES)
