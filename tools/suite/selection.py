"""Decides which test files ``make affected`` runs, and which it only lists.

It runs these, which are all fast:

- ``tests/unit/completeness``, the cheap checks that any change can break;
- the directory in ``tests/unit`` of each changed package;
- the changed unit and property tests, and those among the closest tests of ``ranking.py``.

It lists the other changed tests, the other related ones up to a limit, and all that import a
changed helper.  This is an estimate: a change can break a test that is in neither group.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tools.suite import related
from tools.suite.ranking import is_test

if TYPE_CHECKING:
    from collections.abc import Mapping

    from tools.suite.changes import Change
    from tools.suite.ranking import Suite

UNIT: Final = Path("tests/unit")
COMPLETENESS: Final = UNIT / "completeness"
FAST_TIERS: Final = (UNIT, Path("tests/property"))
# Of the ranked tests, so many are selected, and the fast ones among the closest are run.
RELATED_PER_FILE: Final = 50
MAX_RELATED: Final = 150
MAX_CLOSEST: Final = 20


@dataclass(frozen=True)
class Selection:
    run: list[Path]
    listed: list[Path]
    """The most closely related come first."""


def select(changes: Mapping[Path, Change], suite: Suite) -> Selection:
    """Select the tests of some changed files."""
    if not changes:
        return Selection([], [])
    edited = [test for test in suite.tests if test in changes]
    others = {path: change for path, change in changes.items() if not is_test(path)}

    run = {test for test in suite.tests if test.is_relative_to(COMPLETENESS)}
    for package in set(map(related.package_of, others)):
        run.update(_unit_tests(package, suite.tests))
    ranked = [test for test in suite.ranked(others) if test not in run]
    run.update(filter(_is_fast, edited + ranked[:MAX_CLOSEST]))

    importers = suite.importers([path for path in changes if path.parts[0] == "tests"])
    limit = min(RELATED_PER_FILE * len(others), MAX_RELATED)
    candidates = dict.fromkeys(edited + ranked[:limit] + sorted(importers))
    return Selection(sorted(run), [test for test in candidates if test not in run])


def _unit_tests(package: Path, tests: list[Path]) -> list[Path]:
    """Return the tests in a package's directory in ``tests/unit``, or in the closest one above."""
    parts = package.parts
    if parts and parts[0] in ("podwire", "tools", "tests"):
        parts = parts[1:]
    own = UNIT.joinpath(*parts)
    for directory in (own, *own.parents):
        if directory == UNIT:
            break
        if directory.parent == UNIT and directory.name in related.GROUPS:
            # Its subdirectories belong to other packages.
            return [test for test in tests if test.parent == directory]
        if found := [test for test in tests if test.is_relative_to(directory)]:
            return found
    return []


def _is_fast(test: Path) -> bool:
    return any(map(test.is_relative_to, FAST_TIERS))
