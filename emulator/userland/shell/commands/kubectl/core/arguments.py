"""Parses kubectl's command line: options may appear anywhere before ``--``."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.booleans import TRUE, parse_bool
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.go.pflags import Parser

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.base.go.pflags import Option


class Arguments(NamedTuple):
    """The operands, the words after ``--`` (None without one), and the options by name."""

    words: list[str]
    rest: list[str] | None
    options: dict[str, list[str]]

    def text(self, name: str, default: str = "") -> str:
        """The last value of an option."""
        return self.options[name][-1] if name in self.options else default

    def all(self, name: str) -> list[str]:
        """All values of an option, which may also be separated by commas."""
        return [each for value in self.options.get(name, ()) for each in value.split(",")]

    def on(self, name: str, *, default: bool = False) -> bool:
        """Whether a switch is on."""
        return self.text(name) in TRUE if name in self.options else default

    def number(self, name: str, default: int) -> int:
        """An integer; UsageError for another text."""
        text = self.text(name, str(default))
        try:
            return int(text)
        except ValueError:
            raise UsageError(
                f'invalid argument "{text}" for "--{name}" flag: strconv.ParseInt: parsing '
                f'"{text}": invalid syntax'
            ) from None

    def duration_s(self, name: str, default: float) -> float:
        """Return a Go duration such as ``1m30s`` in seconds; raise UsageError for another text."""
        if name not in self.options:
            return default
        text = self.text(name)
        seconds = parse_duration_s(text)
        if seconds is None:
            raise UsageError(
                f'invalid argument "{text}" for "--{name}" flag: time: invalid duration "{text}"'
            )
        return seconds


def parse(words: Sequence[str], options: Mapping[str, Option], *, mixed: bool = True) -> Arguments:
    """Parse the words after the command.

    Without ``mixed``, options end at the first operand unless ``--`` follows.
    Raises UsageError in kubectl's words.
    """
    values: dict[str, list[str]] = {}

    def add_value(name: str, value: str) -> None:
        if options[name].switch and parse_bool(value) is None:
            raise UsageError(
                f'invalid argument "{value}" for "--{name}" flag: strconv.ParseBool: parsing '
                f'"{value}": invalid syntax'
            )
        values.setdefault(name, []).append(value)

    operands = Parser(options, add_value).parse(words, mixed=mixed)
    return Arguments(operands.words, operands.rest, values)
