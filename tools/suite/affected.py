"""Lists the test files of the changes since a commit: ``python -m tools.suite.affected COMMIT``.

A changed file selects these, in all tiers:

- A test file selects itself, and a module of the tests selects the test files that import it,
  directly or not.
- A source file selects the tests of its package (``related.py``).  Tests of whole clusters import
  little, so those with the package's name in their path count too.
- Any other file selects the tests that mention its name.  Data or a ``conftest.py`` among the
  tests also selects the tests around it.
- Every change selects ``tests/unit/completeness``.  Its tests compare lists that must agree, such
  as the cluster file's fields and their checks, and do not import the code that extends a list.
  A test of that kind belongs there if it starts no process.

This is an estimate: a change of a lower layer can break tests that it does not select.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import Final

from tools.suite import related

SUITE: Final = ("tests", "examples")
COMPLETENESS: Final = Path("tests/unit/completeness")


def changed_files(commit: str) -> list[Path]:
    """Return the files that differ from a commit, including deleted and untracked ones."""
    names = related.git(
        "diff", "-z", "--name-only", "--no-renames", "--end-of-options", commit, "--"
    )
    names += related.git("ls-files", "-z", "--others", "--exclude-standard")
    return [Path(name) for name in names.split("\0") if name]


def affected_tests(changed: list[Path]) -> list[Path]:
    """Return the test files that some changed files select."""
    tests = _test_files()
    sources = [path for path in changed if path.parts[0] in related.SOURCE]
    modules = [path for path in changed if path.parts[0] == "tests" and path.suffix == ".py"]
    selected = {*changed, *related.tests_of_packages(sources, tests), *_importers(modules)}
    if changed:
        selected.update(test for test in tests if test.is_relative_to(COMPLETENESS))
    for path in changed:
        if path in sources:
            selected.update(_named_after_package(path, tests))
        elif path.name == "conftest.py":
            selected.update(_around(path, tests))
        elif path not in modules and path not in tests:
            selected.update(test for test in tests if path.name in test.read_text())
            selected.update(_around(path, tests))
    return [test for test in tests if test in selected]


def _test_files() -> list[Path]:
    """Return the files that a plain ``pytest`` collects."""
    ignored = re.findall(r"--ignore=(\S+)", Path("pyproject.toml").read_text())
    files = (file for directory in SUITE for file in Path(directory).rglob("test_*.py"))
    return sorted(file for file in files if not any(map(file.is_relative_to, ignored)))


def _importers(modules: list[Path]) -> set[Path]:
    found, newest = set(modules), set(modules)
    while newest:
        names = [related.dotted(path.with_suffix("")) for path in newest]
        others = set(Path("tests").rglob("*.py")) - found
        newest = {file for file in others if related.imports(file, names, "")}
        found |= newest
    return found


def _named_after_package(source: Path, tests: list[Path]) -> list[Path]:
    """Return the tests that are named after a component, such as ``flannel`` or ``etcd``."""
    component = source.parts[0 if source.parts[0] == "etcd" else 1].removesuffix(".py")
    word = re.compile(rf"[/_]{re.escape(component)}[/_.]")
    return [test for test in tests if test.parts[1] != "unit" and word.search(test.as_posix())]


def _around(path: Path, tests: list[Path]) -> list[Path]:
    """Return the tests of the closest directory that has some, other than the repository's root."""
    for directory in path.parents[:-1]:
        if found := [test for test in tests if test.is_relative_to(directory)]:
            return found
    return []


def main(commit: str) -> int:
    """Print the test files; return the exit code."""
    try:
        changed = changed_files(commit)
    except related.ScopeError as error:
        print(f"cannot compare with {commit!r} ({error}); set BASE to a commit", file=sys.stderr)
        return 2
    tests = affected_tests(changed)
    print(
        f"Changed files since {commit}: {len(changed)}. Their test files: {len(tests)}.",
        file=sys.stderr,
    )
    print(*tests, sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
