"""Opens files of emulated machines in an editor on the host."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

# Tried in this order if $VISUAL and $EDITOR are unset, and the host lacks the typed editor.
EDITORS: Final = ("sensible-editor", "nano", "vim", "vi", "emacs")


def has_terminal() -> bool:
    """Whether an editor could show something."""
    # They are None if they were closed.
    return bool(sys.stdin and sys.stdin.isatty() and sys.stdout and sys.stdout.isatty())


def edit_text(program: str, name: str, data: bytes | None) -> bytes | None:
    """Return the file's content after editing; None if the editor failed or left no file.

    ``program`` is the editor that the user typed.  ``data`` is None for a new file.
    """
    chosen = os.environ.get("VISUAL") or os.environ.get("EDITOR")
    try:
        words = shlex.split(chosen or "")
    except ValueError as error:
        print(f"{program}: invalid editor command {chosen!r}: {error}", file=sys.stderr)
        return None
    if not words:
        words = [each for each in (program, *EDITORS) if shutil.which(each)][:1]
    if not words:
        print(
            f"{program}: no editor found: set EDITOR to one, or replace a text with "
            "EDITOR='sed -i s/OLD/NEW/'",
            file=sys.stderr,
        )
        return None
    with tempfile.TemporaryDirectory(prefix="podwire-") as folder:
        path = Path(folder) / (name or "text")
        if data is not None:
            path.write_bytes(data)
        try:
            status = subprocess.run([*words, str(path)], check=False).returncode
        except OSError as error:
            print(f"{words[0]}: {error.strerror}", file=sys.stderr)
            return None
        if status != 0 or not path.exists():
            return None
        return path.read_bytes()
