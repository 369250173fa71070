"""Scripts with the output of real shells, in a file of this form::

    $ i=1
    > echo $i; exit 3
      1
    ? 3

Standard output is indented; an exit status other than 0 follows ``?``.  The output is that of
busybox, for the shell and the commands; ``busybox$`` marks a script that dash, which is Debian's
sh, runs differently.  In a file ``bash.txt`` it is bash's.

``python -m tests.support.programs.real_shells FILE…`` regenerates the output from the real shells.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final, NamedTuple

LIMIT_S: Final = 60
_START: Final = re.compile(r"(busybox)?\$ (.*)")


class Case(NamedTuple):
    """A script with its output; ``only_busybox`` if dash's output differs."""

    script: str
    status: int
    out: str
    only_busybox: bool


def read_cases(path: Path) -> list[Case]:
    """The scripts of a file."""
    cases: list[Case] = []
    for line in path.read_text().splitlines():
        if start := _START.fullmatch(line):
            cases.append(Case(start[2], 0, "", bool(start[1])))
        elif line.startswith("> ") or line == ">":
            cases[-1] = cases[-1]._replace(script=f"{cases[-1].script}\n{line[2:]}")
        elif line.startswith("  "):
            cases[-1] = cases[-1]._replace(out=f"{cases[-1].out}{line[2:]}\n")
        elif line.startswith("? "):
            cases[-1] = cases[-1]._replace(status=int(line[2:]))
    return cases


def write_cases(path: Path, tools: Path) -> None:
    """Run the real shells, and record their output."""
    text = "".join(f"{line}\n" for line in path.read_text().splitlines() if line.startswith("#"))
    shells = shells_of(path)
    for case in read_cases(path):
        status, out = ask(shells[0], case.script, tools)
        other = any(ask(shell, case.script, tools) != (status, out) for shell in shells[1:])
        first, *rest = case.script.split("\n")
        text += f"{'busybox' if other else ''}$ {first}\n"
        text += "".join(f"> {line}".rstrip() + "\n" for line in rest)
        text += "".join(f"  {line}\n" for line in out.splitlines())
        text += f"? {status}\n" if status else ""
    path.write_text(text)


def shells_of(path: Path) -> list[list[str]]:
    """Return the shells that run a file's scripts."""
    return [["bash"]] if path.stem == "bash" else [["busybox", "sh"], ["dash"]]


def install_tools(directory: Path) -> Path:
    """Links by which both shells find busybox's commands."""
    subprocess.run(["busybox", "--install", "-s", str(directory)], check=True)
    return directory


def ask(shell: list[str], script: str, tools: Path) -> tuple[int, str]:
    """Return a script's status and newline-terminated output, run in an empty directory."""
    with tempfile.TemporaryDirectory() as directory:
        real = subprocess.run(
            [str(shutil.which(shell[0])), *shell[1:], "-c", script],
            cwd=directory,
            env={"PATH": str(tools), "HOME": "/root", "NAME": "world"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=LIMIT_S,
            check=False,
        )
    return real.returncode % 256, with_end(real.stdout.decode())


def with_end(out: str) -> str:
    """Return the output with a final newline."""
    return out if not out or out.endswith("\n") else out + "\n"


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as links:
        install_tools(Path(links))
        for name in sys.argv[1:]:
            write_cases(Path(name), Path(links))
