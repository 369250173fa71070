"""Keeps the results of a command in its ``--csv`` file, which other commands may share.

Until all runs of a command have succeeded, they are also in a *journal*, ``FILE.resume``.  The CSV
file cannot serve to resume: it may have older results of the same runs, or only their medians.  A
line of the journal has the digest of a job's ``repr``, and as JSON the digest of the networks'
Python files and the result.  After an edit of such a file, all runs are repeated.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from podwire.agents.networks import NetworkFile, from_argument
from podwire.apps.compare.methods import mixing_warning
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.directory_lock import directory_locked
from podwire.emulator.base.files.output_file import names_descriptor, write_output_file
from podwire.emulator.base.files.textfile import decode_text, read_bytes

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence


@dataclass(frozen=True)
class Format[R, T]:
    """How one kind of results is stored; R is the result of one run, T the content of a file."""

    of_runs: Callable[[Sequence[R]], T]
    # The values of the second argument replace those of the first, in their positions.
    merge: Callable[[T, T], T]
    from_csv: Callable[[str], T]
    to_csv: Callable[[T], str]
    # The measurement method of each row.
    methods: Callable[[T], list[int]]
    # Convert one run to a JSON value, and back.
    to_journal: Callable[[R], Any]
    from_journal: Callable[[Any], R]


def is_stream(path: Path) -> bool:
    """Return whether a path is a pipe or a terminal, which is written once and never read."""
    is_special = os.path.exists(path) and (path.is_fifo() or path.is_char_device())
    return is_special or names_descriptor(path)


def read_csv_text(path: Path | None) -> str:
    """Return the text of the ``--csv`` file, or "" if there is none; raises UsageError."""
    try:
        if path is None or is_stream(path):
            return ""
        return decode_text(path.read_bytes(), f"--csv: {path}")
    except FileNotFoundError:
        return ""
    except (OSError, ValueError) as error:
        raise UsageError(f"--csv: {path}: {error}") from None


class ResultsFile[R, T]:
    """The CSV file and its journal; without a ``path``, results are only merged in memory."""

    def __init__(self, path: Path | None, kind: Format[R, T], networks: str) -> None:
        """Read the file; ``networks`` is the value of ``--networks``.  Raises UsageError."""
        files = map(from_argument, networks.split(","))
        self._sources = {each: read_bytes(each) for each in files if isinstance(each, NetworkFile)}
        self._code = _digest([*self._sources.values()])
        self.path = path
        self._kind = kind
        self._journal = None
        if path is not None and not is_stream(path):
            self._journal = Path(f"{os.path.realpath(path)}.resume")
        self._initial = self._read()
        # The results of all commands, as of the last ``save``.
        self.content = self._initial

    @property
    def is_regular(self) -> bool:
        """Whether there is a file that can be saved repeatedly, and resumed."""
        return self._journal is not None

    def edited_network(self) -> str:
        """Return a network's Python file that has changed since the command began, or ""."""
        for name, source in self._sources.items():
            if not os.path.exists(name) or read_bytes(name) != source:
                return name
        return ""

    def method_warning(self, *, adds_rows: bool) -> str:
        """Return a warning if the file has or gets rows of several methods, or ""."""
        warning = mixing_warning(self._kind.methods(self._initial), adds_rows=adds_rows)
        return f"--csv: {self.path}: {warning}" if warning else ""

    def save(self, runs: Sequence[R]) -> None:
        """Merge all runs of this command into the file as it is now; raises PodwireError."""
        merge, ours = self._kind.merge, self._kind.of_runs(runs)
        # This fixes the order of the rows, whichever run has finished first.
        ordered = merge(self._initial, ours)
        with self._locked():
            self.content = merge(merge(ordered, self._read()), ours)
            if self.path is not None:
                write_output_file(self.path, self._kind.to_csv(self.content).encode())

    def record(self, job: object, run: R) -> None:
        """Append a run to the journal; raises PodwireError."""
        if self._journal is not None:
            entry = json.dumps([self._code, self._kind.to_journal(run)])
            with self._locked(), self._journal.open("ab") as file:
                # The line break comes first, in case the previous write was incomplete.
                file.write(f"\n{_digest(job)} {entry}".encode())

    def recorded(self, jobs: Sequence[object]) -> dict[int, R]:
        """Return the runs that the journal has, by the positions of their jobs."""
        if self._journal is None or not os.path.exists(self._journal):
            return {}
        with self._locked():
            entries = dict(line.partition(" ")[::2] for line in self._journal_lines())
        found = {}
        for position, job in enumerate(jobs):
            # The run of a damaged line is repeated.
            with contextlib.suppress(LookupError, ValueError, TypeError, UsageError):
                code, saved = json.loads(entries[_digest(job)])
                if code == self._code:
                    found[position] = self._kind.from_journal(saved)
        return found

    def forget(self, jobs: Sequence[object]) -> None:
        """Remove runs from the journal, and the journal with its last run."""
        if self._journal is None or not os.path.exists(self._journal):
            return
        digests = set(map(_digest, jobs))
        with self._locked():
            lines = self._journal_lines()
            kept = [line for line in lines if line.partition(" ")[0] not in digests]
            if kept and kept != lines:
                write_output_file(self._journal, "\n".join(kept).encode("latin-1"))
            elif not kept:
                self._journal.unlink(missing_ok=True)

    def _journal_lines(self) -> list[str]:
        if self._journal is None or not self._journal.exists():
            return []
        return [line for line in self._journal.read_text("latin-1").split("\n") if line]

    def _read(self) -> T:
        text = read_csv_text(self.path)
        try:
            return self._kind.from_csv(text) if text else self._kind.of_runs([])
        except UsageError as error:
            raise UsageError(f"--csv: {self.path}: {error}") from None

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        """Exclude other commands, and convert an OSError to a PodwireError."""
        try:
            with contextlib.ExitStack() as stack:
                if self._journal is not None:
                    self._journal.parent.mkdir(parents=True, exist_ok=True)
                    stack.enter_context(directory_locked(self._journal.parent))
                yield
        except OSError as error:
            raise PodwireError(f"{error.filename or self.path}: {error.strerror}") from None


def _digest(value: object) -> str:
    return hashlib.blake2b(repr(value).encode(), digest_size=16).hexdigest()
