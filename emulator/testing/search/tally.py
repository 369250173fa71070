"""Sums up the runs of a search that passes, so that the user sees what it reached."""

from __future__ import annotations

import ast
import contextlib
from pathlib import Path
from typing import TYPE_CHECKING

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.testing.instances.errors import MAX_ERRORS
from podwire.emulator.testing.search.core.label_calls import labels_in

if TYPE_CHECKING:
    from podwire.emulator.testing.search.core.reactor import CodeLocation
    from podwire.emulator.testing.search.runs import Outcome


class Tally:
    """Receives the run without faults first; ``file`` has the test function ``test_name``."""

    def __init__(self, file: str, test_name: str) -> None:
        self._file, self._test_name = file, test_name
        self._calm: Outcome | None = None
        self._runs = self._skipped = self._faults = 0
        self._sites: set[CodeLocation] = set()
        self._labels: dict[str, bool] = {}
        # The first description of each distinct error in served code.
        self.errors: dict[str, str] = {}

    def add(self, where: str, outcome: Outcome) -> None:
        """Count a run."""
        self._runs += self._calm is not None and not outcome.is_skipped
        self._calm = self._calm or outcome
        self._skipped += outcome.is_skipped
        self._faults += len(outcome.injected)
        self._sites |= outcome.reached.keys()
        for label, is_true in outcome.labels.items():
            self._labels[label] = self._labels.get(label, False) or is_true
        for place, text in outcome.served_errors if len(self.errors) < MAX_ERRORS else ():
            self.errors.setdefault(place, f"{where}: {text}")

    def summary(self) -> str:
        """Return one line."""
        assert self._calm is not None
        text = f"{counted(self._runs, 'run')} with {counted(self._faults, 'fault')} passed"
        text += f", {self._skipped} skipped" if self._skipped else ""
        if not self._calm.lengths_s and not self._faults:
            text += "; the test has no chaos() block, so only the seed varied"
        elif not self._faults:
            text += "; the chaos() block ended before any fault began"
        if self.errors:
            errors = counted(len(self.errors), "distinct error")
            text += f"; served code had {errors} (see the warnings)"
        if new := sum(line > 0 for _, line in self._sites - self._calm.reached.keys()):
            text += f"; they reached {counted(new, 'line')} that the run without faults did not"
        labels = dict.fromkeys(self._written_labels(), False) | self._labels
        if never := sorted(label for label, was_true in labels.items() if not was_true):
            text += f"; never true: {', '.join(map(repr, never))}"
        elif labels:
            text += "; each label of sometimes() was true"
        return text

    def _written_labels(self) -> list[str]:
        """Return the labels in the files whose code has run."""
        found: list[str] = []
        assert self._calm is not None
        files = {file for file, line in self._sites if line}
        for file in {self._file, *self._calm.setup_files, *files}:
            with contextlib.suppress(OSError, SyntaxError, ValueError):  # generated code
                found += labels_in(ast.parse(Path(file).read_bytes()), self._test_name)
        return found
