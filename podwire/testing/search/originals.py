"""Stores what files were like before the runs of a search changed them, and restores them.

The store is a directory, because the runs are separate processes that may be killed at any time.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import pickle
import stat
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

# A larger file is not restored.
MAX_FILE_BYTES: Final = 256 * 2**20


class Original(NamedTuple):
    """A directory entry; ``mode`` is 0 if there was none.  A link's ``content`` is its target."""

    path: str
    mode: int = 0
    content: bytes = b""
    times_ns: tuple[int, int] = (0, 0)

    @classmethod
    def read(cls, path: str, descriptor: int | None = None) -> Original | None:
        """Return the current state of a path, or None if it could not be restored.

        A readable ``descriptor`` avoids closing the file, which releases the caller's locks on it.
        """
        try:
            status = os.lstat(path)
            content = b""
            if stat.S_ISLNK(status.st_mode):
                content = os.fsencode(os.readlink(path))
            elif stat.S_ISREG(status.st_mode) and status.st_size <= MAX_FILE_BYTES:
                if descriptor is not None:
                    content = os.pread(descriptor, status.st_size, 0)
                elif status.st_size:
                    content = Path(path).read_bytes()
            elif not stat.S_ISDIR(status.st_mode):
                return None
        except FileNotFoundError, NotADirectoryError:
            return cls(path)
        except OSError:
            return None
        return cls(path, status.st_mode, content, (status.st_atime_ns, status.st_mtime_ns))

    def remove_replacement(self) -> None:
        """Delete what a run has put in its place.  A directory with other files in it stays."""
        mode = os.lstat(self.path).st_mode
        if stat.S_IFMT(mode) != stat.S_IFMT(self.mode):
            (os.rmdir if stat.S_ISDIR(mode) else os.unlink)(self.path)
        elif stat.S_ISLNK(mode) and os.fsencode(os.readlink(self.path)) != self.content:
            os.unlink(self.path)

    def put_back(self) -> None:
        """Create or correct the entry.  A file keeps its inode, which descriptors may refer to."""
        current = Original.read(self.path)
        if not self.mode or (current and current[:3] == self[:3]):
            return
        if stat.S_ISLNK(self.mode):
            os.symlink(self.content, self.path)
            return
        if stat.S_ISDIR(self.mode):
            os.makedirs(self.path, exist_ok=True)
        else:
            with contextlib.suppress(OSError):
                os.chmod(self.path, stat.S_IRUSR | stat.S_IWUSR)
            with open(os.open(self.path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
                file.write(self.content)
                file.truncate()
        os.chmod(self.path, stat.S_IMODE(self.mode))
        os.utime(self.path, ns=self.times_ns)


def key_of(path: str) -> str:
    """Return the name under which the store knows a path."""
    return hashlib.sha256(os.fsencode(path)).hexdigest()


class Originals:
    """The original of each path that a run has changed, and the subset that is *state*."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._saved, self._state = folder / "originals", folder / "state"
        self._saved.mkdir()
        self._state.mkdir()

    def save(self, path: str, descriptor: int | None = None) -> None:
        """Store the original of a path that is about to change; the first caller's copy counts."""
        record = self._saved / key_of(path)
        if record.exists() or (original := Original.read(path, descriptor)) is None:
            return
        with tempfile.NamedTemporaryFile(dir=self._folder) as draft:
            pickle.dump(original.path, draft)  # so that ``path_of`` need not read the rest
            pickle.dump(original, draft)
            draft.flush()
            with contextlib.suppress(FileExistsError):
                os.link(draft.name, record)

    def changed(self) -> set[str]:
        """Return the keys of the paths that have changed since they were last restored."""
        return set(os.listdir(self._saved))

    def path_of(self, key: str) -> str:
        """Return the path of a key from ``changed``."""
        with (self._saved / key).open("rb") as record:
            return str(pickle.load(record))

    def state(self) -> set[str]:
        """Return the keys of the paths that a run has both changed and read."""
        return set(os.listdir(self._state))

    def mark_as_state(self, keys: Iterable[str]) -> None:
        """Have these paths restored from now on."""
        for key in keys:
            (self._state / key).touch()

    def restore(self) -> None:
        """Undo all changes to state; no run may be in progress."""
        originals: list[Original] = []
        for key in self.changed() & self.state():
            with (self._saved / key).open("rb") as record:
                pickle.load(record)
                originals.append(pickle.load(record))
            (self._saved / key).unlink()
        originals.sort()  # a directory comes before its entries
        for original in reversed(originals):
            with contextlib.suppress(OSError):
                original.remove_replacement()
        for original in originals:
            with contextlib.suppress(OSError):
                original.put_back()
