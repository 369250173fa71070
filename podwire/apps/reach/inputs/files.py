"""Finds and decodes the files of an input."""

from __future__ import annotations

import json
import os
import re
import sys
from pathlib import Path
from typing import Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import STDIN
from podwire.emulator.base.files.yaml_limits import MIB
from podwire.emulator.kube.manifests.decoding import SUFFIXES, decode_manifest

# A dump of 10,000 pods has about 100 MiB, and its objects need five times as much memory.
MAX_FILE_BYTES: Final = 128 * MIB
# Entries of one input.  A dump has two for each pod; more suggest the wrong directory.
MAX_FILES: Final = 100_000
# The logs in the standard output of ``kubectl cluster-info dump``, and its last line.
_LOGS: Final = re.compile(
    r"^==== START (logs for [^\r\n]*).*?(?:==== END \1|\Z)|^Cluster info dumped to [^\r\n]*",
    re.DOTALL | re.MULTILINE,
)
_LOGS_START: Final = "\n==== START logs for "
_API_VERSION: Final = re.compile(r"""apiVersion["']? *: *["']?\w""")
_MANIFEST: Final = re.compile(r"""^[^#\n]*\bapiVersion["']? *:|^kind *:|^ *\{\{""", re.MULTILINE)
# A line that is neither blank, nor a comment, nor a separator of documents.
_CONTENT: Final = re.compile(r"^(?!---)[ \t]*[^#\s]", re.MULTILINE)


class File(NamedTuple):
    """A file of an input; the text of other formats is empty."""

    name: str
    text: str = ""
    warnings: tuple[str, ...] = ()
    # The kustomization or chart that deploys its objects.
    package: str = ""


class FileLimitError(UsageError):
    """A file is too large, or a directory has too many."""


def has_api_version(text: str) -> bool:
    """Return whether text that is too large to parse has an object, and not just its schema."""
    return _API_VERSION.search(text) is not None


def looks_like_manifest(text: str) -> bool:
    """Return whether text that cannot be parsed is a manifest, or a template of one."""
    return _MANIFEST.search(text) is not None


def has_content(text: str) -> bool:
    """Return whether text has more than comments and empty documents."""
    return _CONTENT.search(text) is not None


def is_directory(source: str) -> bool:
    """Return whether an input is a directory."""
    return source != STDIN and os.path.isdir(source)


def real(path: Path) -> Path:
    """Return the absolute path without links; it need not exist, or even be valid."""
    try:
        return Path(os.path.realpath(path))
    except ValueError:
        return path


def shortened(path: Path) -> Path:
    """Return a path without its inner ``..``, unless a link gives that another meaning."""
    short = Path(os.path.normpath(path))
    return short if real(short) == real(path) else path


def read_standard_input() -> File:
    """Read all of standard input; raises UsageError."""
    return decode(sys.stdin.buffer.read(MAX_FILE_BYTES + 1) if sys.stdin else b"", "<stdin>")


def is_read(path: Path, *, is_named: bool) -> bool:
    """Return whether a file may be a manifest; ``is_named`` is false for one in a directory."""
    if is_named:
        # A README that a shell pattern has matched may quote manifests.
        return path.suffix.lower() != ".md"
    # Opening a pipe would block.  A broken link is reported by the attempt to read it.
    return path.suffix.lower() in SUFFIXES and (path.is_file() or not path.exists())


def read_file(path: str | Path, *, is_named: bool) -> File:
    """Read a file, if ``is_read`` is true for it; raises UsageError."""
    try:
        if not is_read(Path(path), is_named=is_named):
            return File(str(path))
        with open(path, "rb") as file:
            return decode(file.read(MAX_FILE_BYTES + 1), str(path))
    except OSError as error:
        raise UsageError(f"{error.filename or path}: {error.strerror}") from None


def walk(top: Path) -> list[Path]:
    """Return the files below a directory, in sorted order.

    Hidden directories are skipped, and one that several links lead to is visited only once.
    """
    found: list[Path] = []
    seen: set[Path] = set()
    pending = [top]
    while pending:
        if len(found) + len(seen) + len(pending) > MAX_FILES:
            raise FileLimitError(f"{top}: more than {MAX_FILES} files; is it the right directory?")
        path = pending.pop()
        if not path.is_dir():
            found.append(path)
        elif (path is top or not path.name.startswith(".")) and path.resolve() not in seen:
            seen.add(path.resolve())
            pending += sorted(path.iterdir(), reverse=True)
    return found


def decode(data: bytes, name: str) -> File:
    """Decode a file without the logs in it; the text is empty for other binary data."""
    if len(data) > MAX_FILE_BYTES:
        raise FileLimitError(
            f"{name}: more than {MAX_FILE_BYTES // MIB} MiB; export fewer namespaces, without logs"
        )
    encoding = json.detect_encoding(data)
    # Only UTF-8 can be searched without a decoded copy.
    if not encoding.startswith("utf-8") or _LOGS_START.encode() in data:
        data = _without_logs(data, encoding)
    warnings: list[str] = []
    try:
        return File(name, decode_manifest(data, name, warnings.append), tuple(warnings))
    except UsageError:
        if looks_like_manifest(data.decode(encoding, "replace")):
            raise
        return File(name)


def _without_logs(data: bytes, encoding: str) -> bytes:
    """Remove logs, which may contain any bytes.  Their lines stay, so line numbers are right."""
    text = data.decode(encoding, "replace")
    if _LOGS_START not in text:
        return data
    return _LOGS.sub(lambda logs: "\n" * logs[0].count("\n"), text).encode()
