"""Chooses the lines to mutate, and the test files to run."""

from __future__ import annotations

import glob
import os
import random
import re
from pathlib import Path
from typing import TYPE_CHECKING

from tools.mutants.mutations import Mutant, find_mutants
from tools.suite.related import SOURCE, ScopeError, git, tests_of_packages

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

# The gate's tests that run in one process.
TIERS = ("tests/unit", "tests/property")

# The pure cores, by the names under which README.md in this directory lists their catch rates.
CORES = {
    "gossip": ["agents/gossip/core"],
    "weave": ["agents/weave/core"],
    "bird": ["agents/bird/core"],
    "flannel": ["agents/flannel/core"],
    "policies": ["agents/networkpolicy/core"],
    "gateway": [
        "emulator/kube/gateway",
        "emulator/userland/gateway/core.py",
        "agents/controllers/gateway/core",
    ],
    "reach": ["podwire/apps/reach/core"],
    "diagnosis": ["podwire/diagnosis/core"],
    "search": ["podwire/testing/search/core"],
    "kubelet": ["agents/kubelet/core"],
    "controllers": ["agents/controllers/*/core", "agents/controllers/*/core.py"],
}

_NEW_FILE = re.compile(r"\+\+\+ b/(.+)")
_HUNK = re.compile(r"@@ -\S+ \+(\d+)(?:,(\d+))? @@")


def package_mutants(package: str) -> list[Mutant]:
    """Return the mutants of a directory, a file, or one of the ``CORES``."""
    files = []
    for pattern in CORES.get(package, [package]):
        for match in glob.glob(pattern):
            path = Path(os.path.relpath(os.path.realpath(match)))
            files += path.rglob("*.py") if path.is_dir() else [path]
    files = [file for file in files if file.suffix == ".py" and file.parts[0] in SOURCE]
    if not files:
        raise ScopeError(
            f"{package} has no Python source; name a directory or a file in "
            f"{', '.join(SOURCE)}, or one of these cores: {', '.join(CORES)}"
        )
    mutants = []
    for file in sorted(files):
        mutants += find_mutants(str(file), file.read_text())
    return mutants


def changed_mutants(commit: str) -> list[Mutant]:
    """Return the mutants of the lines that differ from a commit, including those of new files."""
    patterns = [f"{directory}/*.py" for directory in SOURCE]
    diff = git("diff", "--unified=0", "--find-renames", "--end-of-options", commit, "--", *patterns)
    mutants = []
    for path, lines in changed_lines(diff).items():
        candidates = find_mutants(path, Path(path).read_text())
        mutants += [mutant for mutant in candidates if mutant.line in lines]
    for path in git("ls-files", "--others", "--exclude-standard", *patterns).splitlines():
        mutants += find_mutants(path, Path(path).read_text())
    return mutants


def changed_lines(diff: str) -> dict[str, set[int]]:
    """Return the added lines of each file in a diff without context."""
    changed: dict[str, set[int]] = {}
    lines: set[int] = set()
    for line in diff.splitlines():
        if file := _NEW_FILE.fullmatch(line):
            lines = changed.setdefault(file[1], set())
        elif hunk := _HUNK.match(line):
            first, count = int(hunk[1]), int(hunk[2] or 1)
            lines.update(range(first, first + count))
    return changed


def draw(
    mutants: list[Mutant], *, folds: Collection[int], sample: int | None, seed: int
) -> list[Mutant]:
    """Return the mutants in some folds, or a random sample of them, in their original order."""
    eligible = [mutant for mutant in mutants if mutant.fold in folds]
    if sample is None or sample >= len(eligible):
        return eligible
    indices = random.Random(seed).sample(range(len(eligible)), sample)
    return [eligible[index] for index in sorted(indices)]


def tests_of(paths: Iterable[str]) -> list[str]:
    """Return the gate's test files that belong to the packages of some source files."""
    files = [file for tier in TIERS for file in sorted(Path(tier).rglob("test_*.py"))]
    return [str(file) for file in tests_of_packages(map(Path, paths), files)]
