"""Collects the runs of one command: reports their progress, and saves each when it ends."""

from __future__ import annotations

import contextlib
import shlex
import sys
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.compare.runs import Failure
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence

    from podwire.apps.compare.results_file import ResultsFile


# A CSV file with thousands of rows takes more CPU time than this to save.  It is then saved less
# often, to keep the workers busy; the journal still receives each run.
SLOW_SAVE_S: Final = 0.2
PAUSE_AFTER_SLOW_SAVE_S: Final = 10.0


class Collection[J, R]:
    """The jobs of a command, and the results that they have so far."""

    def __init__(self, jobs: Sequence[J], file: ResultsFile[R, Any], *, resume: bool) -> None:
        if resume and not file.is_regular:
            raise UsageError("--resume needs the --csv file of the interrupted command")
        self._jobs = jobs
        self._file = file
        self._is_resumed = resume
        # By the positions of their jobs.
        self.by_position: dict[int, R] = {}
        self._failures: dict[int, Failure] = {}
        self._recorded: set[int] = set()
        self._next_save_at = 0.0
        self._has_warned = False
        self._is_interrupted = False
        self._save_error: PodwireError | None = None

    @property
    def results(self) -> list[R]:
        """The runs that have succeeded, in the order of their jobs."""
        return [self.by_position[position] for position in sorted(self.by_position)]

    @property
    def failures(self) -> list[Failure]:
        """The runs that have failed, in the order of their jobs."""
        return [self._failures[position] for position in sorted(self._failures)]

    def run(self, run_all: Callable[[Sequence[J]], Generator[tuple[int, R | Failure]]]) -> None:
        """Run the jobs until all have ended, or until Ctrl-C."""
        if warning := self._file.method_warning(adds_rows=bool(self._jobs)):
            _report(f"podwire: warning: {warning}")
        self._open_journal()
        total, began = len(self._jobs), time.monotonic()
        pending = [position for position in range(total) if position not in self.by_position]
        try:
            with contextlib.closing(run_all([self._jobs[each] for each in pending])) as finishing:
                for index, result in finishing:
                    # Each run reads the file again.
                    if edited := self._file.edited_network():
                        _report(f"podwire: {edited} was edited; stopping with the earlier runs")
                        break
                    self._add(pending[index], result)
                    ended = len(self.by_position) + len(self._failures)
                    progress = f"{ended}/{total}  {time.monotonic() - began:.0f} s"
                    failed = " failed" if isinstance(result, Failure) else ""
                    _report(f"{progress}  {self._jobs[pending[index]]}{failed}")
        except KeyboardInterrupt:
            self._is_interrupted = True
        self._record()
        try:
            self._file.save(self.results)
            if len(self.by_position) == total:
                self._file.forget(self._jobs)
        except PodwireError as error:
            self._save_error = error  # the results are printed first

    def conclude(self, arguments: Sequence[str]) -> int:
        """Report what is missing and how to resume; return the command's exit code."""
        for failure in self.failures:
            _report(f"podwire: {failure.job} failed: {failure.reason}")
        if self._save_error is not None:
            _report(f"podwire: {self._save_error}")
        if self._is_interrupted:
            done = f"{len(self.by_position)} of {counted(len(self._jobs), 'run')}"
            hint = "" if self._file.is_regular else "; with --csv FILE, a command can be resumed"
            _report(f"podwire: interrupted after {done}{hint}")
        is_incomplete = len(self.by_position) < len(self._jobs) or self._save_error is not None
        if is_incomplete and self._recorded and not self._file.edited_network():
            command = ["podwire", *arguments, *([] if self._is_resumed else ["--resume"])]
            saved = counted(len(self._recorded), "finished run")
            _report(f"To keep the {saved} and run the rest: {shlex.join(command)}")
        return 130 if self._is_interrupted else int(is_incomplete)

    def _open_journal(self) -> None:
        if self._is_resumed:
            self.by_position = self._file.recorded(self._jobs)
            self._recorded = set(self.by_position)
            total = counted(len(self._jobs), "run")
            _report(f"resuming: an incomplete command has left {len(self._recorded)} of {total}")
        elif saved := self._file.recorded(self._jobs):
            _report(
                f"an incomplete command has left {len(saved)} of these runs; to skip them, press "
                "Ctrl-C and add --resume"
            )

    def _add(self, position: int, result: R | Failure) -> None:
        if isinstance(result, Failure):
            self._failures[position] = result
            return
        self.by_position[position] = result
        self._record()
        if self._file.is_regular and time.monotonic() >= self._next_save_at:
            began_s = time.process_time()
            with self._warning_on_error():
                self._file.save(self.results)
            if time.process_time() - began_s > SLOW_SAVE_S:
                self._next_save_at = time.monotonic() + PAUSE_AFTER_SLOW_SAVE_S

    def _record(self) -> None:
        """Append the runs that the journal lacks."""
        if self._file.is_regular:
            with self._warning_on_error():
                for position in self.by_position.keys() - self._recorded:
                    self._file.record(self._jobs[position], self.by_position[position])
                    self._recorded.add(position)

    @contextlib.contextmanager
    def _warning_on_error(self) -> Iterator[None]:
        try:
            yield
        except PodwireError as error:
            if not self._has_warned:
                _report(f"podwire: warning: {error}; trying again after each run")
            self._has_warned = True


def _report(line: str) -> None:
    print(printable(line, keep="\n\t"), file=sys.stderr, flush=True)
