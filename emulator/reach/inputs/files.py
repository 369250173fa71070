"""Finds and decodes the files of an input."""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import STDIN, decode_text

if TYPE_CHECKING:
    from collections.abc import Iterator

# A dump of 10,000 pods has about 100 MiB, and its objects need five times as much memory.
MAX_FILE_BYTES: Final = 128 * 1024 * 1024
# Entries of one input.  A dump has two for each pod; more suggest the wrong directory.
MAX_FILES: Final = 100_000
# What kubectl reads in a directory.
_SUFFIXES: Final = (".yaml", ".yml", ".json")
# The logs in the standard output of ``kubectl cluster-info dump``, and its last line.
_LOGS: Final = re.compile(
    r"^==== START (logs for [^\r\n]*).*?(?:==== END \1|\Z)|^Cluster info dumped to [^\r\n]*",
    re.DOTALL | re.MULTILINE,
)
_MANIFEST: Final = re.compile(r"""^[^#\n]*\bapiVersion["']? *:|^kind *:|^ *\{\{""", re.MULTILINE)


def looks_like_manifest(text: str) -> bool:
    """Return whether text that cannot be parsed is a manifest, or a template of one."""
    return _MANIFEST.search(text) is not None


def is_directory(source: str) -> bool:
    """Return whether an input is a directory."""
    return source != STDIN and source != "" and Path(source).is_dir()


def texts(source: str) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each file, in sorted order; the text of other formats is empty."""
    if source == STDIN:
        data = sys.stdin.buffer.read(MAX_FILE_BYTES + 1) if sys.stdin else b""
        yield "<stdin>", _decode(data, "<stdin>")
        return
    try:
        if not is_directory(source):
            yield source, "" if source.lower().endswith(".md") else _read(source)
            return
        for path in _walk(Path(source)):
            # Opening a pipe would block.  A broken link is reported by the attempt to read it.
            is_read = path.suffix.lower() in _SUFFIXES and (path.is_file() or not path.exists())
            yield str(path), _read(str(path)) if is_read else ""
    except OSError as error:
        raise UsageError(f"{error.filename or source}: {error.strerror}") from None


def _walk(top: Path) -> list[Path]:
    found: list[Path] = []
    seen: set[Path] = set()
    pending = [top]
    while pending:
        if len(found) + len(seen) + len(pending) > MAX_FILES:
            raise UsageError(f"{top}: more than {MAX_FILES} files; is it the right directory?")
        path = pending.pop()
        if not path.is_dir():
            found.append(path)
        elif (path is top or not path.name.startswith(".")) and path.resolve() not in seen:
            seen.add(path.resolve())
            pending += sorted(path.iterdir(), reverse=True)
    return found


def _read(name: str) -> str:
    with open(name, "rb") as file:
        return _decode(file.read(MAX_FILE_BYTES + 1), name)


def _decode(data: bytes, name: str) -> str:
    if len(data) > MAX_FILE_BYTES:
        raise UsageError(
            f"{name}: more than {MAX_FILE_BYTES >> 20} MiB; export fewer namespaces, without logs"
        )
    rough = data.decode(json.detect_encoding(data), "replace")
    if "\n==== START logs for " in rough:
        # Logs may contain any bytes.  Their lines stay, so that line numbers are right.
        data = _LOGS.sub(lambda logs: "\n" * logs[0].count("\n"), rough).encode()
    try:
        # Files that were concatenated keep their byte order marks.
        return decode_text(data, name, is_secret=True).replace("\n\ufeff", "\n")
    except UsageError:
        if looks_like_manifest(rough):
            raise
        return ""
