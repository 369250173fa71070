"""Runs and lists the tests of the changes since a commit, as ``selection.py`` chooses them.

``python -m tools.suite.affected COMMIT`` prints the paths of both kinds, one on each line.  With a
pytest command after ``--``, it prints the list for a reader, and runs the others with that command.
It needs only the standard library.
"""

from __future__ import annotations

import argparse
import os
import re
import shlex
import sys
import textwrap
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tools.suite import changes, related
from tools.suite.ranking import Suite
from tools.suite.selection import select

if TYPE_CHECKING:
    from collections.abc import Collection

# The targets that check what pytest's files do not, or not alone, and the files that need them.
TARGETS: Final = {
    "check": ("Makefile", "pyproject.toml", "locks/*", "tests/conftest.py"),
    "wording docs": ("*.md", "mkdocs.yml", "docs/*"),
    "contracts": ("tools/import-cycles.toml",),
    "search-examples": ("examples/testing/search/*",),
    "test-compiled": ("hatch_build.py", "emulator/net/stack/*", "emulator/net/wire/*"),
    "dashboard-types": ("*.js", "tools/dashboard-types/*"),
    "test-compose": ("*compose.yaml", "Dockerfile", "tests/compose/*", "examples/compose-tests/*"),
    "test-chart": ("chart/*", "tests/chart/*"),
}
MAX_IN_COMMAND: Final = 5
WIDTH: Final = 100


def describe(listed: list[Path], pytest: str) -> str:
    """Return the tests' names by directory, and a command that runs the first of them."""
    closest = " \\\n    ".join(shlex.quote(str(test)) for test in listed[:MAX_IN_COMMAND])
    lines = [
        f"Related test files that are not run: {len(listed)}. The closest come first.",
        *_by_directory(listed),
        "Add SLOW=1 to run them too, or run the closest:",
        f"  {pytest} {closest}",
    ]
    return "\n".join(lines)


def _by_directory(tests: list[Path]) -> list[str]:
    names: dict[Path, list[str]] = {}
    for test in tests:
        names.setdefault(test.parent, []).append(test.stem.removeprefix("test_"))
    wrapper = textwrap.TextWrapper(WIDTH, initial_indent="  ", subsequent_indent="      ")
    return [wrapper.fill(f"{directory}: {', '.join(names[directory])}") for directory in names]


def targets_for(changed: Collection[Path]) -> list[str]:
    """Return the other targets of the Makefile that some changed files need."""
    return [
        target
        for target, patterns in TARGETS.items()
        if any(fnmatchcase(str(path), pattern) for path in changed for pattern in patterns)
    ]


def _read_suite() -> Suite:
    files = (file for directory in related.SUITE for file in Path(directory).rglob("*.py"))
    return Suite({file: file.read_text(errors="replace") for file in files})


def _collected(tests: list[Path]) -> list[Path]:
    """Leave out the files that a plain ``pytest`` ignores, which need a runner of their own."""
    ignored = re.findall(r"--ignore=(\S+)", Path("pyproject.toml").read_text())
    return [test for test in tests if not any(map(test.is_relative_to, ignored))]


def _pytest() -> str:
    """Return the pytest of this environment, for pasting."""
    return shlex.quote(os.path.relpath(Path(sys.executable).with_name("pytest")))


def _parse(words: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="make affected")
    parser.add_argument("--slow", default="0")
    parser.add_argument("commit")
    parser.add_argument("command", nargs="*")
    return parser.parse_args(words)


def main(words: list[str]) -> int:
    """Return the exit code, unless the command replaces this process."""
    args = _parse(words)
    if args.slow not in ("0", "1"):
        print(f"SLOW={args.slow!r} is invalid; set SLOW=1 to run the listed tests", file=sys.stderr)
        return 2
    try:
        changed = changes.since(args.commit)
    except related.ScopeError as error:
        problem = f"cannot compare with {args.commit!r} ({error}); set BASE to a commit"
        if not Path(".git").exists():
            problem = "make affected needs a Git clone; run make test instead"
        print(problem, file=sys.stderr)
        return 2
    selection = select(changed, _read_suite())
    run, listed = selection.run, _collected(selection.listed)
    ignored = [test for test in selection.listed if test not in listed]
    if not args.command:
        sys.stdout.writelines(f"{test}\n" for test in run + listed + ignored)
        return 0

    if args.slow == "1":
        run, listed = run + listed, []
    if listed:
        print(describe(listed, _pytest()))
    if ignored:
        print(
            "Related test files that have a runner of their own:", *_by_directory(ignored), sep="\n"
        )
    if targets := targets_for(changed):
        print(f"These changes also need: make {' '.join(targets)}")
    print(f"Changed files since {args.commit}: {len(changed)}. Test files to run: {len(run)}.")
    if run:
        sys.stdout.flush()
        os.execvp(args.command[0], [*args.command, *map(str, run)])
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
