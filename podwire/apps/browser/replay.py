"""Replays a saved session, and prints its transcript and its verdict: ``podwire learn replay``."""

from __future__ import annotations

import functools
import math
import re
import sys
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.browser.core.input_log import LINES, Kind
from podwire.apps.browser.core.log_format import MAX_BYTES, parse_log
from podwire.apps.browser.core.recorder import advice_after_difference, clock_text, describe
from podwire.apps.browser.origin import current_origin, lesson_of
from podwire.apps.browser.pacing import Pacer
from podwire.apps.browser.run import Run, describe_error
from podwire.apps.browser.time_limit import cpu_time_limit, default_limit_s
from podwire.apps.learn import catalog
from podwire.cli.virtual_shell.terminal import ESCAPE_SEQUENCE, Display
from podwire.emulator.base.commands import advising_in_browser
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.userland.shell.context import os_error_text

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.apps.browser.core.input_log import Input, InputLog

# Output without a newline is printed in lines of this length.
MAX_LINE_CHARS: Final = 16384


class Transcript:
    """A run's ``Audience`` that writes lines of text.

    Each line of a terminal begins with its time and a bar, so output cannot pass for a verdict.
    """

    def __init__(self, write: Callable[[str], None]) -> None:
        self.failure = ""
        self.elapsed_ms: Callable[[], int | None] = lambda: None
        self._write = write
        self._screens: list[_Screen] = []

    def add(self, mark: str, text: str) -> None:
        """Write one line."""
        time_text = clock_text(self.elapsed_ms() or 0)
        self._write(printable(f"{time_text} {mark} {text}".rstrip(), keep="\t"))

    def send(self, kind: str, **fields: object) -> None:
        """See ``Audience``."""
        if kind == "failed":
            self.failure = str(fields["text"])
        elif kind == "checked":
            for line in _outcome(fields).splitlines():
                self.add(" *", f"  {line}")

    def display(self, terminal: int) -> _Screen:
        """See ``Audience``."""
        self._screens.append(_Screen(self, f"{terminal + 1}|" if terminal else " |"))
        return self._screens[-1]

    def applying(self, entry: Input, *, is_new: bool) -> None:
        """See ``Audience``."""
        if entry.kind in LINES or entry.kind is Kind.INTERRUPT:
            return  # the terminal shows it
        self.add(" *", describe(entry))
        if entry.kind is Kind.SAVE:
            for line in entry.text.splitlines():
                self.add(" *", f"  {line}")

    def applied(self, entry: Input) -> None:
        """See ``Audience``."""

    def finish(self) -> None:
        """Write the terminals' unfinished lines, and nothing after them."""
        for screen in self._screens:
            screen.flush()
        self._write = lambda line: None


class _Screen(Display):
    """A terminal's ``Display`` that passes whole lines to a transcript."""

    def __init__(self, transcript: Transcript, mark: str) -> None:
        self._transcript, self._mark = transcript, mark
        self._line = ""

    def print(self, text: str) -> None:
        *lines, self._line = (self._line + text).split("\n")
        for line in lines:
            self._add(line)
        if len(self._line) > MAX_LINE_CHARS:
            self.flush()

    def echo(self, line: str) -> None:
        # Unlike output, a typed line is shown whole, whatever the prompt's escape sequences do.
        prompt, self._line = re.sub(ESCAPE_SEQUENCE, "", self._line), ""
        self._transcript.add(self._mark, prompt + line)

    def flush(self) -> None:
        if self._line:
            self._add(self._line)
            self._line = ""

    def _add(self, line: str) -> None:
        self._transcript.add(self._mark, re.sub(ESCAPE_SEQUENCE, "", line).strip("\r"))


@advising_in_browser()
def replay(log: InputLog, source: str, write: Callable[[str], None]) -> bool:
    """Write the transcript and the verdict; return False if the lesson is not solved.

    ``source`` is the text of the log's lesson, or empty for a playground.

    After a difference, failed checks prove nothing: the learner's commands may have named a pod
    that the replay does not have.  This raises PodwireError then.  Checks that pass still show
    that the inputs repair the cluster.
    """
    recorded = log.origin
    lesson = lesson_of(recorded, source) if recorded.lesson else None
    title = (
        f"Lesson {recorded.lesson}: {lesson.title}"
        if lesson
        else f"Playground with {recorded.network}"
    )
    write(printable(title) + "\n")
    pacer, transcript = Pacer(time.perf_counter), Transcript(write)
    run = Run(pacer, log, lesson, transcript, edits=True)
    transcript.elapsed_ms = lambda: run.elapsed_ms

    def advance_until(is_done: Callable[[], bool]) -> None:
        while not is_done():
            pacer.advance(0.0)
            if transcript.failure:
                raise PodwireError(transcript.failure)

    try:
        advance_until(lambda: run.has_replayed)
        transcript.finish()
        run.recorder.finish_replay()
        current = current_origin(lesson=recorded.lesson, source=source, seed=recorded.seed)
        write(f"\n{_summary(log)}")
        divergence = run.recorder.divergence(current)
        write(divergence or "The output is the same as in the recording.")
        if lesson is None:
            return True
        if recorded.lesson_hash != current.lesson_hash:
            write("The verdict uses the lesson's current text, which the recording did not.")
        checking = pacer.loop.create_task(run.verdict(), name="replay.verdict")
        pacer.run_to(math.inf)
        advance_until(checking.done)
        verdict = checking.result()
    finally:
        run.close()
    if divergence and not verdict["solved"]:
        raise PodwireError(
            "no verdict: the checks fail, but the replay differs from the session; "
            + advice_after_difference(recorded, current)
        )
    *report, conclusion = _outcome(verdict).splitlines()
    write(printable("\n".join(["", *report, f"Verdict: {conclusion.lower()}"]), keep="\n\t"))
    return bool(verdict["solved"])


def _outcome(checked: dict[str, Any]) -> str:
    """Return the report of a check, and its conclusion on the last line."""
    conclusion = "Solved" if checked["solved"] else "Not solved"
    if "step" in checked:
        conclusion += f"; steps completed: {checked['step']}"
    return f"{checked['text']}\n{conclusion}".lstrip("\n")


def _summary(log: InputLog) -> str:
    kinds = [each.kind for each in log.inputs if each.kind is not Kind.COMMAND or each.text.strip()]
    summary = f"Time: {clock_text(log.end.at_ms)}. Commands: {kinds.count(Kind.COMMAND)}."
    if log.origin.lesson:
        solution = "shown" if Kind.SOLUTION in kinds else "not shown"
        summary += f" Hints: {kinds.count(Kind.HINT)}. Solution: {solution}."
    return summary


def read_log(path: str) -> InputLog:
    """Return the log in a file, or for "-" on standard input; raises UsageError."""
    try:
        with sys.stdin.buffer if path == "-" else open(path, "rb") as file:
            return parse_log(file.read(MAX_BYTES + 1))
    except OSError as error:
        raise UsageError(f"{path}: {os_error_text(error)}") from None
    except UsageError as error:
        raise UsageError(f"{path}: {error}") from None


def lesson_source(log: InputLog, files: Sequence[str]) -> str:
    """Return the text of a log's lesson: one of these files by its name, or else a built-in one."""
    name = log.origin.lesson
    if not name:
        if files:
            raise UsageError(
                "the session is of the playground, which has no lesson; omit the lesson"
            )
        return ""
    for file in files:
        if catalog.name_of_file(file) == name:
            return catalog.read_source(file)
    if files:
        raise UsageError(f"the session is of the lesson {name!r}, but no given file has that name")
    # The name comes from the learner, so it is never a path.
    if name not in catalog.BUILT_IN:
        raise UsageError(
            f"the session is of the lesson {name!r}, which is not built in; add its file: "
            "podwire learn replay SESSION LESSON_FILE"
        )
    return catalog.read_source(name)


def main(path: str, *files: str, limit_s: float | None = None) -> int:
    """Return 0 for a solved lesson, 1 for an unsolved one, and 2 if there is no verdict."""
    # The page's ``podwire`` redirects standard output while one of its subcommands runs.
    write = functools.partial(print, file=sys.stdout, flush=True)
    try:
        log = read_log(path)
        with cpu_time_limit(limit_s or default_limit_s(log.end.at_ms)):
            is_solved = replay(log, lesson_source(log, files), write)
    except PodwireError as error:
        print(printable(f"podwire: {describe_error(error)}", keep="\n\t"), file=sys.stderr)
        return 2
    return 0 if is_solved else 1
