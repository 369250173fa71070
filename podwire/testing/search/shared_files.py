"""Keeps the runs of a search from seeing each other's files at fixed paths, such as ``app.db``.

Before a run first changes a file outside its private directories, it saves the original.  A file
that runs only write, such as a log, is output: it stays, and runs may write it concurrently.  A
file that a run also reads is *state*.  As soon as there is any, ``Workers`` runs one job at a time,
restores the state before each, and repeats the jobs that may have read another run's files.

Not every read is noticed: the position in an appended file is an example.  So if a search suspects
leftovers, it calls ``treat_output_as_state`` and starts again.
"""

from __future__ import annotations

import contextlib
import os
import stat
import tempfile
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.files.descriptors import open_paths
from podwire.testing.search.file_events import Use
from podwire.testing.search.originals import MAX_FILE_BYTES, Originals, key_of

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence
    from pathlib import Path

# A run that reads more paths is assumed to read all that it changes.
MAX_READ_PATHS: Final = 100_000
# Up to this size, the content of an open file is compared: writing to a memory map changes no time.
MAX_COMPARED_BYTES: Final = MAX_FILE_BYTES // 16


class OpenFile(NamedTuple):
    """A file that the test's process has open for writing; runs inherit its descriptor."""

    # The descriptor.
    number: int
    path: str
    # The position before the runs, to which it is reset.
    offset: int
    is_readable: bool
    # Whether it has no name, like a ``TemporaryFile``.
    is_anonymous: bool = False

    def version(self) -> object:
        """Return a value that changes when the file is written, or read at its position."""
        with contextlib.suppress(OSError):
            status = os.fstat(self.number)
            is_compared = self.is_readable and status.st_size <= MAX_COMPARED_BYTES
            content = os.pread(self.number, status.st_size, 0) if is_compared else b""
            position = os.lseek(self.number, 0, os.SEEK_CUR)
            return status.st_size, status.st_mtime_ns, hash(content), position
        return None

    def content(self) -> bytes | None:
        """Return the data of a file, or None if it could not be restored."""
        size = os.fstat(self.number).st_size
        if not self.is_readable or size > MAX_FILE_BYTES:
            return None
        return os.pread(self.number, size, 0)

    def put_back(self, content: bytes) -> None:
        """Restore the data and the position, through the descriptor."""
        if self.content() != content:
            os.ftruncate(self.number, 0)
            os.pwrite(self.number, content, 0)
        os.lseek(self.number, self.offset, os.SEEK_SET)


def files_open_for_writing(output: Collection[os.stat_result]) -> list[OpenFile]:
    """Return this process's open files, except ``output``, to which pytest itself writes."""
    import fcntl

    found = []
    for number, path in open_paths().items():
        with contextlib.suppress(OSError):
            status = os.fstat(number)
            access = fcntl.fcntl(number, fcntl.F_GETFL) & os.O_ACCMODE
            is_file = stat.S_ISREG(status.st_mode)
            is_output = any(os.path.samestat(status, each) for each in output)
            if is_file and access != os.O_RDONLY and not is_output:
                offset = os.lseek(number, 0, os.SEEK_CUR)
                is_readable, is_anonymous = access == os.O_RDWR, status.st_nlink == 0
                found.append(OpenFile(number, path, offset, is_readable, is_anonymous))
    return found


def is_below(path: str, directories: Collection[str]) -> bool:
    """Return whether a path is one of the directories, or in one of them."""
    return any(path == each or path.startswith(f"{each}/") for each in directories)


class SharedFiles:
    """Restores the shared files between runs; it lives in the search's own process."""

    def __init__(self, folder: Path, open_files: Sequence[OpenFile] = ()) -> None:
        """``folder`` belongs to the search, and its files are restored by other means."""
        self.originals = Originals(folder)
        self.private = [os.path.realpath(folder)]
        self.open_files = open_files
        self._output: set[str] = set()
        self._is_output_state = False
        self._first_versions = {file: file.version() for file in open_files}
        self._anonymous = {file: file.content() for file in open_files if file.is_anonymous}
        self.restore()

    def has_state(self) -> bool:
        """Return whether runs must take turns."""
        return bool(self.originals.state())

    def state_paths(self) -> list[str]:
        """Return the files with a name in which runs keep state."""
        anonymous = {key_of(file.path) for file in self._anonymous}
        keys = (self.originals.state() & self.originals.changed()) - anonymous
        return sorted(map(self.originals.path_of, keys))

    def output_paths(self) -> list[str]:
        """Return the files that runs have changed, and that ``restore`` leaves in place."""
        keys = self.originals.changed() - self.originals.state()
        paths = {self.originals.path_of(key) for key in keys}
        for file, version in self._first_versions.items():
            if file.path in paths and file.version() == version:
                paths.remove(file.path)  # it was saved only as a precaution
        return sorted(paths)

    def treat_output_as_state(self) -> None:
        """From now on, restore all files that runs change."""
        self._is_output_state = True

    def restore(self) -> None:
        """Undo the changes to state; no run may be in progress."""
        if self._is_output_state:
            self.originals.mark_as_state(map(key_of, self.output_paths()))
        state = self.originals.state()
        self.originals.restore()
        for file in self.open_files:
            if file.is_anonymous:
                if key_of(file.path) in state and (content := self._anonymous[file]) is not None:
                    file.put_back(content)
            elif not is_below(file.path, self.private):
                # No event precedes a write to a descriptor.
                self.originals.save(file.path, file.number if file.is_readable else None)
                if key_of(file.path) in state:
                    os.lseek(file.number, file.offset, os.SEEK_SET)
        self._output = self.originals.changed() - state

    def has_read_output(self) -> bool:
        """Return whether a run has read a file that ``restore`` has left in place as output."""
        return not self._output.isdisjoint(self.originals.state())


class RunFiles:
    """Saves the originals of what one run changes, and finds out which files are state."""

    def __init__(self, shared: SharedFiles) -> None:
        self._originals = shared.originals
        self._private = [*shared.private, os.path.realpath(tempfile.gettempdir())]
        self._open_files = shared.open_files
        self._versions: list[object] = []
        self._read: set[str] = set()
        self._listed: set[str] = set()
        self._changed: set[str] = set()

    def begin(self) -> None:
        """Note the state of the inherited files at the beginning of a run."""
        self._versions = [file.version() for file in self._open_files]

    def has_written_open_state(self) -> bool:
        """Return whether the run has written to an inherited file, other than a mere log."""
        state = self._originals.state()
        return any(
            file.is_readable or key_of(file.path) in state or self.is_private(file.path)
            for file in self._written_open_files()
        )

    def _written_open_files(self) -> list[OpenFile]:
        versions = zip(self._open_files, self._versions, strict=True)
        return [file for file, version in versions if file.version() != version]

    def is_private(self, path: str) -> bool:
        """Return whether each run has its own copy of a file."""
        return is_below(path, self._private) or is_below(_resolved(path), self._private)

    def note(self, path: str, use: Use) -> None:
        """Record an access that is about to happen."""
        if is_below(path, self._private):
            return
        if len(self._read) + len(self._listed) < MAX_READ_PATHS:
            if Use.READS in use:
                self._read.add(path)
            if Use.LISTS in use:
                self._listed.add(path)
        if Use.CHANGES in use and path not in self._changed and not self.is_private(path):
            self._changed.add(path)
            for each in _link_and_target(path):
                self._originals.save(each)

    def end(self) -> None:
        """Mark as state what this run has read, and any run has changed."""
        written = self._written_open_files()
        self._originals.mark_as_state(key_of(file.path) for file in written if file.is_anonymous)
        changed = self._originals.changed()
        unknown = changed - self._originals.state()
        if not unknown:
            return
        read = {each for path in list(self._read) for each in _link_and_target(path)}
        read.update(file.path for file in written if file.is_readable)
        listed = {os.path.realpath(path) for path in list(self._listed)}
        has_read_all = len(self._read) + len(self._listed) >= MAX_READ_PATHS
        # Sorted, so that a directory becomes state before its entries.
        state = self._originals.state()
        for path, key in sorted((self._originals.path_of(key), key) for key in unknown):
            parent = os.path.dirname(path)
            if has_read_all or path in read or parent in listed or key_of(parent) in state:
                state.add(key)
        self._originals.mark_as_state(state & unknown)


def _resolved(path: str) -> str:
    """Resolve the symbolic links in a path, except for its last component."""
    directory, name = os.path.split(path)
    return os.path.join(os.path.realpath(directory), name)


def _link_and_target(path: str) -> set[str]:
    return {_resolved(path), os.path.realpath(path)}
