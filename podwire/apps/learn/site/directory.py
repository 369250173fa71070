"""Installs the files of an export in a directory that may also hold the user's files."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import shutil
import tempfile
from pathlib import Path
from typing import Final

from podwire.emulator.base.errors import UsageError

# Has the SHA-256 of each exported file; only a file with that content is replaced or removed.
MANIFEST: Final = "podwire-export.json"
# A directory or, in a linked worktree, a file.  No export has anything in it.
_GIT: Final = ".git"


def exported_files(directory: Path) -> dict[str, str]:
    """Return the hashes of an earlier export by path; raises UsageError for other directories."""
    if not os.path.lexists(directory):
        if (nearest := next(filter(os.path.lexists, directory.absolute().parents))).is_dir():
            return {}
        raise UsageError(f"{directory}: {nearest.name} is not a directory; choose another path")
    if not directory.is_dir():
        raise UsageError(f"{directory}: not a directory; the directory comes before the lessons")
    if all(entry.name == _GIT for entry in directory.iterdir()):
        return {}
    manifest = directory / MANIFEST
    if not manifest.is_file():
        raise UsageError(
            f"{directory}: not empty, and not an earlier export; choose a new or empty directory"
        )
    with contextlib.suppress(ValueError):
        files = json.loads(manifest.read_bytes())
        if isinstance(files, dict) and all(map(_is_inside, files)):
            return files
    raise UsageError(f"{manifest}: damaged; restore it, or choose a new or empty directory")


def install(source: Path, directory: Path) -> None:
    """Replace an earlier export with the files of ``source``; a failure changes nothing."""
    old = exported_files(directory)
    paths = sorted(path for path in source.rglob("*") if path.is_file())
    new = {path.relative_to(source).as_posix(): _hash(path) for path in paths}
    for name in sorted(old | new):
        _check_replaceable(directory, name, (old.get(name), new.get(name)))
    (source / MANIFEST).write_text(json.dumps(new, indent=1) + "\n")
    with contextlib.ExitStack() as undo:
        _create(directory, undo)
        # Inside the directory, because renaming does not cross file systems.
        scratch = Path(tempfile.mkdtemp(prefix=".podwire-", dir=directory))
        undo.callback(shutil.rmtree, scratch)
        names = [*(old | new), MANIFEST]
        for index, name in enumerate(names):
            if name in new or name == MANIFEST:
                shutil.copyfile(source / name, scratch / f"new-{index}")
        for index, name in enumerate(names):
            _move(directory / name, scratch / f"old-{index}", undo)
            _move(scratch / f"new-{index}", directory / name, undo)
        undo.pop_all()
    shutil.rmtree(scratch)
    for name in old.keys() - new.keys():
        with contextlib.suppress(OSError):  # it stops at the first directory that is not empty
            os.removedirs((directory / name).parent)


def _is_inside(name: str) -> bool:
    return name != MANIFEST and {"", ".", "..", _GIT}.isdisjoint(name.split("/"))


def _hash(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def _check_replaceable(directory: Path, name: str, hashes: tuple[str | None, ...]) -> None:
    path = directory
    for part in name.split("/"):
        path /= part
        if not os.path.lexists(path):
            return
        is_last = path == directory / name
        is_ours = path.is_file() and _hash(path) in hashes if is_last else path.is_dir()
        if path.is_symlink() or not is_ours:
            raise UsageError(
                f"{path}: added or changed since the last export, which would replace it; move "
                "it away, or choose another directory"
            )


def _create(directory: Path, undo: contextlib.ExitStack) -> None:
    for each in reversed((directory, *directory.parents)):
        if not each.is_dir():
            each.mkdir()
            undo.callback(each.rmdir)


def _move(source: Path, target: Path, undo: contextlib.ExitStack) -> None:
    if source.exists():
        _create(target.parent, undo)
        source.rename(target)
        undo.callback(target.rename, source)
