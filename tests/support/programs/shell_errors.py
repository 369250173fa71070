"""The error messages of shells for a script whose second line fails.

Each line of ``errors.txt`` has the command, and after ``→`` the messages of busybox's ash and of
dash.  ``python -m tests.support.programs.shell_errors`` regenerates them from both shells.
"""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path
from typing import Final

from tests.support.paths import ROOT

RECORDED: Final = ROOT / "tests/unit/emulator/userland/shell/errors.txt"
SHELLS: Final = {"busybox": ("busybox", "sh"), "gnu": ("dash",)}
NAME: Final = "x.sh"


def cases() -> list[tuple[str, str, str]]:
    """Return each command with the messages of ash and dash."""
    lines = (line.split(" → ") for line in RECORDED.read_text().splitlines())
    return [(command, ash, dash) for command, ash, dash in lines]


def script(command: str) -> str:
    return f"true\n{command}\n"


def real_words(style: str, command: str) -> str:
    """The first line that the real shell prints."""
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / NAME).write_text(script(command))
        done = subprocess.run(
            [*SHELLS[style], NAME],
            cwd=folder,
            env={"PATH": "/usr/bin"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            check=False,
        )
    return done.stderr.partition("\n")[0]


if __name__ == "__main__":
    RECORDED.write_text(
        "".join(
            f"{command} → {real_words('busybox', command)} → {real_words('gnu', command)}\n"
            for command, *_ in cases()
        )
    )
