"""Sums up the runs of a search, so that the user sees what it reached."""

from __future__ import annotations

import ast
import contextlib
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.testing.search.core import coverage, traffic
from podwire.testing.search.core.label_calls import labels_in
from podwire.testing.search.workers import Died

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.testing.search.core.label_calls import SearchedTest
    from podwire.testing.search.core.reactor import CodeLocation
    from podwire.testing.search.replay_file import Replay
    from podwire.testing.search.runs import Outcome

# Of all runs together; further labels are not counted.
MAX_LABELS: Final = 10_000
# Of all runs together; further warnings are not shown.
MAX_WARNINGS: Final = 20


class Tally:
    """Collects the outcomes of a search; the run without faults must be added first."""

    def __init__(self, file: str, test: SearchedTest, shared_labels: Mapping[str, bool]) -> None:
        """``file`` is the test's module; ``shared_labels`` are those of the setup of all runs."""
        self._shared_labels = shared_labels
        self._file = file
        self._test = test
        # The labels in the source of each file that has been read.
        self._written: dict[str, list[str]] = {}
        # Called after each run.
        self.on_change: Callable[[], None] = lambda: None
        self.clear()

    def clear(self) -> None:
        """Forget all runs."""
        # The outcome of the run without faults.
        self._calm: Outcome | None = None
        self._passed = 0
        self._skipped = 0
        # The sentence that reports the run that failed, if one has.
        self.failure = ""
        # How many faults of each kind have begun.
        self.faults: Counter[str] = Counter()
        # Of the runs that passed.
        self.coverage: coverage.Coverage = {}
        self.traffic: traffic.Traffic = {}
        self._lines: set[CodeLocation] = set()
        # In how many runs each label of ``sometimes`` was true.
        self._labels: Counter[str] = Counter()
        # The distinct warnings, in order.
        self.warnings: list[str] = []
        # The replay files that the test has passed to ``schedule()``, by their paths.
        self.scheduled: dict[str, Replay] = {}

    def add(self, outcome: Outcome) -> None:
        """Count a run that did not fail."""
        if outcome.is_skipped:
            self._skipped += 1
        elif self._calm is not None:
            self._passed += 1
            covered = coverage.of_run(outcome.scopes, outcome.lengths_s, outcome.effective)
            self.coverage = coverage.merged([self.coverage, covered])
            self.traffic = traffic.merged([self.traffic, traffic.of_run(outcome.packets)])
        if self._calm is None:
            self._calm = outcome
        self.scheduled.update(outcome.scheduled)
        self._count_reached(outcome)
        self.warnings = [*dict.fromkeys((*self.warnings, *outcome.warnings))][:MAX_WARNINGS]
        self.on_change()

    def add_failure(self, sentence: str, outcome: Outcome | Died) -> None:
        """Count the run with faults that ends the search."""
        self.failure = sentence
        if not isinstance(outcome, Died):
            self._count_reached(outcome)
        self.on_change()

    def _count_reached(self, outcome: Outcome) -> None:
        self.faults.update(step.fault for step in outcome.injected)
        # A label of ``sometimes`` is a site with the line number 0.
        self._lines.update((file, line) for file, line in outcome.reached if line)
        for label in {**self._shared_labels, **outcome.labels}:
            if label in self._labels or len(self._labels) < MAX_LABELS:
                is_true = self._shared_labels.get(label) or outcome.labels.get(label)
                self._labels[label] += bool(is_true)

    def runs(self) -> dict[str, int]:
        """Return the number of runs with faults, by their result."""
        return {"passed": self._passed, "failed": int(bool(self.failure)), "skipped": self._skipped}

    def labels(self) -> dict[str, int]:
        """Return in how many runs each label was true, also for those that no run has reached."""
        return dict.fromkeys(self._written_labels(), 0) | dict(self._labels)

    def summary(self) -> str:
        """Return one line on how many runs passed, and on what they reached."""
        calm = self._calm
        assert calm is not None
        if not self._passed and not self._skipped:
            return "the run without faults passed; the other shards have all runs with faults"
        faults = self.faults.total()
        text = f"{counted(self._passed, 'run')} with {counted(faults, 'fault')} passed"
        if self._skipped:
            text += f", {self._skipped} skipped"
        if not calm.lengths_s and not faults:
            text += "; the test has no chaos() block, so only the seed varied"
        elif not faults:
            text += "; the chaos() block ended before any fault began"
        if new_lines := self._lines - calm.reached.keys():
            lines = counted(len(new_lines), "line")
            text += f"; they reached {lines} that the run without faults did not"

        labels = self.labels()
        never_true = sorted(label for label, runs in labels.items() if not runs)
        if never_true:
            text += f"; never true: {', '.join(map(repr, never_true))}"
        elif labels:
            text += "; each label of sometimes() was true"
        return text

    def _written_labels(self) -> list[str]:
        """Return the labels in the source of all files whose code has run."""
        files = {self._file, *(file for file, _ in self._lines)}
        if self._calm is not None:
            files |= self._calm.setup_files
        for file in files - self._written.keys():
            self._written[file] = []
            with contextlib.suppress(OSError, SyntaxError, ValueError):  # generated code
                tree = ast.parse(Path(file).read_bytes())
                self._written[file] += labels_in(tree, self._test)
        return [label for file in files for label in self._written[file]]
