"""Pastes suggested commands into a real shell, in which ``podwire`` and ``kubectl`` only record."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

# Without slashes, so that even unquoted text stays inside the temporary directory.
SHELL_SYNTAX: Final = (
    *"'\"`$\\;&|<>(){}[]*?~#!=%é",
    *("`>a`", "$(>b)", ">c", "$HOME", "$'", "\\'", "\\n", "{a,b}", "!!"),
)
CONTROLS: Final = ("\x1b[2J", "\x07", "\x08", "\x7f", "\x9b", "\u202e")
SPACING: Final = (" ", "  ", "\t", "\r", "\n", "\u2028", "\nRemedy: x", "; and ", " && ")
COMMANDS: Final = ("podwire heal ", " -j DROP", " --comment ", " -i ", ": kubectl ")
FRAGMENTS: Final = (*SHELL_SYNTAX, *CONTROLS, *SPACING, *COMMANDS)

_RECORDER: Final = """
record() { printf '%s\\0' "$#" "$@"; }
podwire() { record podwire "$@"; }
kubectl() { record kubectl "$@"; }
"""


def paste(line: str, shell: str = "bash") -> list[list[str]]:
    """Return the argument lists that a line runs, and assert that it does nothing else."""
    assert line.isprintable(), line
    program = shutil.which(shell)
    assert program is not None
    with tempfile.TemporaryDirectory() as empty:
        done = subprocess.run(
            [program, "-c", _RECORDER + line],
            cwd=empty,
            env={"PATH": empty, "HOME": empty},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=False,
            timeout=30,
        )
        assert (done.returncode, done.stderr, [*Path(empty).iterdir()]) == (0, b"", []), line
    fields = iter(map(os.fsdecode, done.stdout.split(b"\0")[:-1]))
    return [[next(fields) for _ in range(int(count))] for count in fields]
