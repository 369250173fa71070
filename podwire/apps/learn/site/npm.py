"""Provides the pinned npm packages of an exported site, from a cache that is verified on each use.

It imports no dependency: CI calls it with a bare Python.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import io
import os
import sys
import tarfile
import tempfile
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from podwire.apps.learn.site.download import DownloadError, download, url_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.base.files.user_files import cache_path
from podwire.emulator.base.text.printable import printable


class Pin(NamedTuple):
    """A package's version, and the hash that ``npm view NAME@VERSION dist.integrity`` prints.

    ``unpacked`` is its ``directory_digest``.  With it, a cache needs no archive to be verified.
    """

    version: str
    integrity: str
    unpacked: str = ""


PINS: Final = {
    "pyodide": Pin(
        "314.0.8",
        "sha512-74Wq1kXOC+CCEzAfxuRAO701nAcCMLjf8NrwvWpu8S41dVMXwXmLQ05dYB+F4e46AdnGo0oq7YHSVUpH"
        "soarLQ==",
        "c8f774af92fa229106aaf4e7bbb7d46f57c749b2a38d02edb9956c2d245899fe",
    ),
    "re2js": Pin(
        "2.14.0",
        "sha512-RvwLTkegIVdPRHaloIUqWqrT68w1k0Yf3entjXf8r4XX3Pnn6t2jOpp8K0CEEvTDyMFWPHuCPmo0YeQ3"
        "dyvJXA==",
        "186a5f145f99bc148cbed2e425ba6176d25f4df0263bb9b47a46b22cff4b9fdf",
    ),
    "jq-wasm": Pin(
        "3.0.0-jq-1.8.2",
        "sha512-jgWSEBJSd0lYR4Q5Fw8333MxQS5jCRI+g9KwAGL7yK1spwzTJy8C5uOS08wbpKE0Gz8oQYLlRpNLE/W7"
        "0Ksp2g==",
        "7bf932b0626c811993442a07610203a564f46cba8395c7103b5485b8980212c6",
    ),
    "@xterm/xterm": Pin(
        "6.0.0",
        "sha512-TQwDdQGtwwDt+2cgKDLn0IRaSxYu1tSUjgKarSDkUM0ZNiSRXFpjxEsvc/Zgc5kq5omJ+V0a8/kIM2WD"
        "3sMOYg==",
        "c0fdbafd2a16bc2b4e5ae6134ebfb3411587d11011681f887c6de5bab0c69e4a",
    ),
    "@xterm/addon-fit": Pin(
        "0.11.0",
        "sha512-jYcgT6xtVYhnhgxh3QgYDnnNMYTcf8ElbxxFzX0IZo+vabQqSPAjC3c1wJrKB5E19VwQei89QCiZZP86"
        "DCPF7g==",
        "9c60bc73e53ba0338f736d8e5c2dd9e890f8d02521abf4a5209befa6dfd564c9",
    ),
}


def cache_directory() -> Path:
    """Return the directory that keeps downloads and bytecode between exports."""
    if (base := cache_path()) is None:
        raise PodwireError("there is no cache directory; set HOME or XDG_CACHE_HOME")
    return Path(base, "site")


def fetch(name: str) -> Path:
    """Return the unpacked and verified directory of a pinned package; raises PodwireError."""
    pin = PINS[name]
    target = cache_directory() / f"{name.rpartition('/')[2]}-{pin.version}"
    found = directory_digest(target)
    if found == pin.unpacked:
        return target
    archive = target.with_name(f"{target.name}.tgz")
    data = _cached_archive(archive, pin)
    is_cached = data is not None
    if data is None:
        if os.path.lexists(target):
            print(printable(f"{target} is damaged; downloading {name} again"), file=sys.stderr)
        data = _download(name, archive)
    files = _unpack(data, name)
    try:
        _install(files, target)
    except OSError as error:
        raise PodwireError(
            f"cannot write {target}: {error}; remove it, or set XDG_CACHE_HOME"
        ) from None
    if not is_cached:
        with contextlib.suppress(OSError):  # only a repair without the network needs it
            replace_file(archive, data, 0o644)
    return target


def directory_digest(directory: Path) -> str | None:
    """Return a hash of the names and contents of a directory's files; None if one is unreadable."""
    try:
        paths = [path for path in directory.rglob("*") if path.is_file()]
        files = {path.relative_to(directory).as_posix(): path.read_bytes() for path in paths}
    except OSError:
        return None
    return _digest(files)


def _digest(files: dict[str, bytes]) -> str:
    digest = hashlib.sha256()
    for name, content in sorted(files.items()):
        # The export uses no hidden file, and file managers add their own, such as .DS_Store.
        if not PurePosixPath(name).name.startswith("."):
            digest.update(os.fsencode(name) + b"\0" + hashlib.sha256(content).digest())
    return digest.hexdigest()


def _integrity(data: bytes) -> str:
    return f"sha512-{base64.b64encode(hashlib.sha512(data).digest()).decode()}"


def _cached_archive(path: Path, pin: Pin) -> bytes | None:
    try:
        data = path.read_bytes()
    except OSError:
        return None
    return data if _integrity(data) == pin.integrity else None


def _download(name: str, archive: Path) -> bytes:
    pin = PINS[name]
    try:
        data = download(name, pin.version)
    except DownloadError as error:
        raise PodwireError(
            f"cannot download {name}: {error}\nThe first export needs the network, and so does "
            f"the repair of its cache. You can also save {url_of(name, pin.version)} as {archive}."
        ) from None
    if (found := _integrity(data)) != pin.integrity:
        raise PodwireError(
            f"{name} {pin.version}: the download has the hash {found} instead of {pin.integrity}; "
            f"check your proxy and npm's registry, or save {url_of(name, pin.version)} as {archive}"
        )
    return data


def _unpack(data: bytes, name: str) -> dict[str, bytes]:
    """Return the archive's regular files by their path below its top directory."""
    files = {}
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        for member in archive:
            if member.isdir():
                continue
            parts = PurePosixPath(member.name).parts
            content = archive.extractfile(member) if member.isfile() else None
            if content is None or ".." in parts or len(parts) < 2:
                raise PodwireError(f"{name}: {member.name!r} is not a file inside the package")
            files["/".join(parts[1:])] = content.read()
    return files


def _install(files: dict[str, bytes], target: Path) -> None:
    """Make ``target`` a directory with these files, which a concurrent export may do first."""
    wanted = _digest(files)
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".", dir=target.parent) as scratch:
        for name, content in files.items():
            path = Path(scratch, "new", name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        if os.path.lexists(target) and directory_digest(target) != wanted:
            with contextlib.suppress(FileNotFoundError):
                target.rename(Path(scratch, "damaged"))
        try:
            Path(scratch, "new").rename(target)
        except OSError:
            if directory_digest(target) != wanted:
                raise
