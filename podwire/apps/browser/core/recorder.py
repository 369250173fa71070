"""Writes a session's input log, and compares the output of a replay with the recorded one."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Final

from podwire.apps.browser.core.input_log import (
    MAX_DURATION_MS,
    MAX_INPUTS,
    MAX_TEXT_CHARS,
    Digest,
    Input,
    InputLog,
    Kind,
    Moment,
    Origin,
)
from podwire.emulator.base.text.printable import printable

MAX_QUOTED_CHARS: Final = 80
_NAMES: Final = {
    Kind.INTERRUPT: "Ctrl-C",
    Kind.END_OF_INPUT: "Ctrl-D",
    Kind.OPEN: "New terminal",
    Kind.CLOSE: "Close terminal",
    Kind.SAVE: "Save in the editor",
    Kind.CANCEL: "Cancel in the editor",
    Kind.CAPTURE: "Capture packets on the map",
    Kind.END_OF_CAPTURE: "Stop capturing",
    Kind.CHECK: "Check",
    Kind.SKIP: "Skip a minute",
    Kind.HINT: "Hint",
    Kind.SOLUTION: "Solution",
}


class Recorder:
    """Continues a log.  Its owner reports all output, and each input when it takes effect."""

    def __init__(self, log: InputLog) -> None:
        self._replayed = log
        self._inputs: list[Input] = []
        self._text_chars = 0
        # The output since the last input.
        self._output = Digest()
        # The same, up to the length that it had at the end of the replayed log.
        self._final_output = Digest()
        # Where the log had to end because of a limit.
        self._full_at: Moment | None = None
        # How many inputs preceded the first output that differs from the recording.
        self._differs_after: int | None = None

    @property
    def is_full(self) -> bool:
        """Whether inputs are no longer recorded."""
        return self._full_at is not None

    def add_output(self, text: str) -> None:
        """Record text that the user sees."""
        self._output = self._output.extended(text)
        if len(self._inputs) == len(self._replayed.inputs):
            missing = self._replayed.end.output.chars - self._final_output.chars
            self._final_output = self._final_output.extended(text[:missing])

    def add_input(self, entry: Input) -> Input | None:
        """Record an input at ``entry.moment.at_ms``; return it if it is new in the log."""
        output, self._output = self._output, Digest()
        if len(self._inputs) < len(self._replayed.inputs):
            self._compare(output, entry.moment)
            self._append(entry)
            return None
        moment = Moment(entry.moment.at_ms, output)
        if self._full_at is None and not self._has_room_for(entry):
            self._full_at = self._within_duration(moment)
        if self._full_at is not None:
            return None
        return self._append(replace(entry, moment=moment))

    def finish_replay(self) -> None:
        """Compare the output after the last replayed input, once its log's end is reached."""
        self._compare(self._final_output, self._replayed.end)

    def end(self, at_ms: int) -> Moment:
        """Return the end of the log, if the present time is ``at_ms``."""
        return self._full_at or self._within_duration(Moment(at_ms, self._output))

    def log(self, at_ms: int) -> InputLog:
        """Return the log up to the present time."""
        return replace(self._replayed, inputs=tuple(self._inputs), end=self.end(at_ms))

    def divergence(self, current: Origin) -> str:
        """Return where the replay first differed from the recording and why it may, or ""."""
        if self._differs_after is None:
            return ""
        place = "from the start"
        if self._differs_after:
            entry = self._inputs[self._differs_after - 1]
            name, time = describe(entry), clock_text(entry.moment.at_ms)
            name = name if len(name) <= MAX_QUOTED_CHARS else f"{name[:MAX_QUOTED_CHARS]}…"
            place = f"after input {self._differs_after} at {time} ({name})"
        causes = differences(self._replayed.origin, current)
        return " ".join((f"The output differs from the recording {place}.", *causes))

    def _append(self, entry: Input) -> Input:
        self._inputs.append(entry)
        self._text_chars += len(entry.text)
        return entry

    def _compare(self, output: Digest, recorded: Moment) -> None:
        if output != recorded.output and self._differs_after is None:
            self._differs_after = len(self._inputs)

    def _has_room_for(self, entry: Input) -> bool:
        return (
            len(self._inputs) < MAX_INPUTS
            and self._text_chars + len(entry.text) <= MAX_TEXT_CHARS
            and entry.moment.at_ms <= MAX_DURATION_MS
        )

    @staticmethod
    def _within_duration(moment: Moment) -> Moment:
        return moment if moment.at_ms <= MAX_DURATION_MS else Moment(MAX_DURATION_MS)


def differences(recorded: Origin, current: Origin) -> list[str]:
    """Return a sentence for each difference between a recording's software and the current one."""
    sentences = []
    if recorded.lesson_hash != current.lesson_hash:
        sentences.append("The lesson has changed since the recording.")
    for name, then, now in (
        ("Podwire", recorded.podwire, current.podwire),
        ("Python", recorded.python, current.python),
    ):
        if then and then != now:
            sentences.append(f"It was recorded with {name} {printable(then)}, and this is {now}.")
    return sentences


def advice_after_difference(recorded: Origin, current: Origin) -> str:
    """Return how to get a verdict for a session whose replay differs."""
    if not recorded.podwire:
        advice = "it names no release, so replay it with the one that exported its site"
    elif recorded.podwire != current.podwire:
        advice = f"replay it with Podwire {recorded.podwire}, which recorded it"
    else:
        advice = (
            f"this release, Podwire {current.podwire}, recorded it, so check whether it was edited"
        )
        if differences(recorded, current):
            advice += "; if not, replay it as it was recorded"
    if recorded.python and recorded.python != current.python:
        advice += f", on Python {recorded.python}"
    if recorded.lesson_hash != current.lesson_hash:
        advice += ", and with the lesson's text of that time"
    return printable(advice)


def describe(entry: Input) -> str:
    """Return an input as one line of printable text."""
    if entry.kind in (Kind.ACTION, Kind.PROBE):
        return printable(f"{entry.kind.capitalize()} on the map: {_values(entry.text)}")
    return _NAMES.get(entry.kind) or printable(entry.text) or "Enter"


def _values(body: str) -> str:
    """Return the values of a request of the map, such as "crash node-1"."""
    try:
        fields = json.loads(body)
        if "verb" in fields:
            only = ("--only", fields["only"]) if "only" in fields else ()
            return " ".join((fields["verb"], *fields["targets"], *only))
        return f"{fields['source']} to {fields['target']}"
    except ValueError, RecursionError, LookupError, TypeError:
        return body


def clock_text(at_ms: int) -> str:
    """Return a time as the page's clock shows it."""
    minutes, seconds = divmod(at_ms // 1000, 60)
    return f"{minutes:02}:{seconds:02}"
