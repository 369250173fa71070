"""Measures ``make affected`` on past commits: ``python -m tools.suite.recall [COUNT [COMMIT]]``.

The selection gets a commit's changes outside the test files, and should find the test files that
the commit edited.  It sees the tests as the commit left them.
"""

from __future__ import annotations

import functools
import statistics
import subprocess
import sys
from pathlib import Path

from tools.suite import changes
from tools.suite.ranking import Suite, is_test
from tools.suite.related import SUITE, git
from tools.suite.selection import select


class History:
    """Reads the tests of past commits through one ``git cat-file --batch``."""

    def __init__(self, cat_file: subprocess.Popen[bytes]) -> None:
        self._cat_file = cat_file
        self._text = functools.cache(self._read)

    def suite(self, commit: str) -> Suite:
        listing = git("ls-tree", "-rz", commit, "--", *SUITE).split("\0")
        entries = (entry.split(maxsplit=3) for entry in listing if entry.endswith(".py"))
        return Suite({Path(name): self._text(blob) for _, _, blob, name in entries})

    def _read(self, blob: str) -> str:
        requests, answers = self._cat_file.stdin, self._cat_file.stdout
        requests.write(f"{blob}\n".encode())
        requests.flush()
        size = int(answers.readline().split()[2])
        return answers.read(size + len("\n")).decode()


def measure(commits: list[str], history: History) -> None:
    selections, edited_count, misses = [], 0, []
    for commit in commits:
        changed = changes.between(f"{commit}^", commit)
        others = {path: change for path, change in changed.items() if not is_test(path)}
        if not others or others == changed:
            continue
        suite = history.suite(commit)
        selection = select(others, suite)
        selections.append(selection)
        edited = changed.keys() & suite.tests
        edited_count += len(edited)
        for test in sorted(edited.difference(selection.run, selection.listed)):
            misses.append(commit)
            print(f"{commit[:9]} misses {test}", flush=True)
    print(f"Commits that change both tests and other files: {len(selections)} of {len(commits)}.")
    if selections:
        run = statistics.median(len(selection.run) for selection in selections)
        listed = statistics.median(len(selection.listed) for selection in selections)
        print(f"Missed: {len(misses)} of {edited_count} files, in {len(set(misses))} commits.")
        print(f"Median number of files: {run} run, {listed} listed.")


def main(count: str = "200", newest: str = "HEAD") -> None:
    # The oldest commit of a shallow clone has no parent to compare with.
    only_with_parent = ("--min-parents=1", "--max-parents=1")
    commits = git("rev-list", f"--max-count={count}", *only_with_parent, newest).split()
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(["git", "cat-file", "--batch"], **pipes) as cat_file:
        measure(commits, History(cat_file))


if __name__ == "__main__":
    main(*sys.argv[1:])
