"""The built-in lessons, and the lookup of a lesson by name or path."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file

DIRECTORY: Final = Path(__file__).parent / "lessons"
# The files are named NUMBER-NAME.yaml, and numbered in the recommended order.
FILES: Final = {path.stem.partition("-")[2]: path for path in sorted(DIRECTORY.glob("[0-9]*.yaml"))}
NAMES: Final = tuple(FILES)


def read_source(name: str) -> str:
    """The text of a built-in lesson, or else of the file ``name``; raises UsageError."""
    if name.lower() in NAMES:
        return read_text_file(str(FILES[name.lower()]))
    if not (os.path.lexists(name) or "/" in name or "." in name):
        raise UsageError(
            f"{name!r} is not a lesson ({', '.join(NAMES)}), an action or a file; see "
            "'podwire learn --help'"
        )
    return read_text_file(name)
