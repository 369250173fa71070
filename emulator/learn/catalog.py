"""The built-in lessons, and the lookup of a lesson by name or path."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.text.typos import similar

DIRECTORY: Final = Path(__file__).parent / "lessons"
# The files are named NUMBER-NAME.yaml, and numbered in the recommended order.
FILES: Final = {path.stem.partition("-")[2]: path for path in sorted(DIRECTORY.glob("[0-9]*.yaml"))}
NAMES: Final = tuple(FILES)


def read_source(name: str, actions: tuple[str, ...] = ()) -> str:
    """The text of a built-in lesson, or else of the file ``name``; raises UsageError.

    ``name`` may also be a misspelling of one of the ``actions``.
    """
    if name.lower() in NAMES:
        return read_text_file(str(FILES[name.lower()]))
    if not (os.path.lexists(name) or "/" in name or "." in name):
        meant = similar(name, (*NAMES, *actions))
        advice = f"did you mean {meant!r}?" if meant else "see 'podwire learn --help'"
        raise UsageError(
            f"{name!r} is not a lesson ({', '.join(NAMES)}), an action or a file; {advice}"
        )
    return read_text_file(name)
