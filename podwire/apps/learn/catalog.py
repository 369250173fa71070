"""The built-in lessons, and the lookup of a lesson by name or path."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.text.typos import similar


def _files(directory: Path) -> dict[str, Path]:
    """Return the files, named NUMBER-NAME.yaml and numbered in the recommended order, by name."""
    return {path.stem.partition("-")[2]: path for path in sorted(directory.glob("[0-9]*.yaml"))}


DIRECTORY: Final = Path(__file__).parent / "lessons"
# The lessons with a fault to repair.
FILES: Final = _files(DIRECTORY)
NAMES: Final = tuple(FILES)
WALKTHROUGHS: Final = _files(DIRECTORY.with_name("walkthroughs"))
# A walk-through shows a working cluster, so it comes before the repairs.
BUILT_IN: Final = WALKTHROUGHS | FILES


def name_of_file(file: str) -> str:
    """Return the name that a teacher's lesson has on an exported site; it may be empty."""
    return re.sub(r"\W+", "-", Path(file).stem.lower()).strip("-")


def read_source(name: str, actions: tuple[str, ...] = ()) -> str:
    """The text of a built-in lesson, or else of the file ``name``; raises UsageError.

    ``name`` may also be a misspelling of one of the ``actions``.
    """
    if name.lower() in BUILT_IN:
        return read_text_file(str(BUILT_IN[name.lower()]))
    if not (os.path.lexists(name) or "/" in name or "." in name):
        meant = similar(name, (*BUILT_IN, *actions))
        advice = f"did you mean {meant!r}?" if meant else "see 'podwire learn --help'"
        raise UsageError(
            f"{name!r} is not a lesson ({', '.join(BUILT_IN)}), an action or a file; {advice}"
        )
    return read_text_file(name)
