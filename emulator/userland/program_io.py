"""The output streams and files of commands and containers' programs, with shared helpers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable


class ByteSink(Protocol):
    """An output stream of a program."""

    def write(self, data: bytes) -> None:
        """Write without blocking."""

    async def drain(self) -> None:
        """Wait until the reader has caught up; raises BrokenPipeError if it has closed."""


class Files(Protocol):
    """A container's file system; paths are absolute.

    ``read`` returns a whole file, if it is not too large for that.
    Raises the usual OS errors: FileNotFoundError, IsADirectoryError, NotADirectoryError,
    PermissionError, OSError EROFS and ENOSPC.
    """

    def read(self, path: str) -> bytes: ...

    def read_part(self, path: str, offset: int, size: int) -> bytes: ...

    def size(self, path: str) -> int: ...

    def write(self, path: str, data: bytes, *, append: bool = False) -> None: ...

    def make_dir(self, path: str) -> None: ...

    def remove(self, path: str) -> None: ...

    def listdir(self, path: str) -> list[str]: ...

    def is_dir(self, path: str) -> bool: ...

    def exists(self, path: str) -> bool: ...

    def mtime(self, path: str) -> float: ...

    def check_access(self, path: str, wanted: int = 0) -> None: ...

    def owner_of(self, path: str) -> tuple[int, int]: ...

    def mode_of(self, path: str) -> int: ...

    def set_mode(self, path: str, mode: int) -> None: ...

    def on_tmpfs(self, path: str) -> bool: ...

    def is_read_only(self, path: str) -> bool: ...


def read_text(read: Callable[[str], bytes], path: str, default: str = "") -> str:
    """Return the text of a file, or ``default`` if ``read`` raises OSError."""
    try:
        return read(path).decode("utf-8", "replace")
    except OSError:
        return default


def make_dirs(files: Files, path: str) -> None:
    """Create a directory and its parents, unless they exist; ``path`` is absolute."""
    directory = ""
    for part in path.strip("/").split("/"):
        directory += f"/{part}"
        if not files.is_dir(directory):
            files.make_dir(directory)
