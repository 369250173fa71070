"""Reads from Git which files a change touches, and their text."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tools.suite.related import git

# Without renames, a moved file counts under both of its names.
_DIFF: Final = ("--literal-pathspecs", "diff", "--no-renames", "--no-ext-diff", "--no-color")
_WHOLE_FILE: Final = 100_000


@dataclass(frozen=True)
class Change:
    lines: str
    """The added and removed lines, and the headings of their hunks, which name a definition."""
    module: str = ""
    """All lines of a Python file, which say what a small change is about."""


def between(*commits: str) -> dict[Path, Change]:
    """Return the files that differ between two commits, or between one and the working tree."""
    revisions = ("--end-of-options", *commits, "--")

    def hunks(path: Path, context: int) -> str:
        return git(*_DIFF, f"--unified={context}", *revisions, str(path)).partition("\n@@")[2]

    return {
        path: Change(hunks(path, 0), hunks(path, _WHOLE_FILE) if path.suffix == ".py" else "")
        for path in _paths(git(*_DIFF, "--name-only", "-z", *revisions))
    }


def since(commit: str) -> dict[Path, Change]:
    """Return the changes of the working tree, including deleted and untracked files."""
    changed = between(commit)
    for path in _paths(git("ls-files", "-z", "--others", "--exclude-standard")):
        changed[path] = Change(path.read_text(errors="replace") if path.is_file() else "")
    return changed


def _paths(names: str) -> list[Path]:
    return [Path(name) for name in names.split("\0") if name]
