"""Parses kubectl's command line: options may appear anywhere before ``--``."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.booleans import FALSE, TRUE

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


class Option(NamedTuple):
    """An option: its letter, whether it is a switch, and its value where it has no argument."""

    letter: str = ""
    switch: bool = False
    alone: str | None = None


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


def parse(words: Sequence[str], options: Mapping[str, Option], *, mixed: bool = True) -> Arguments:
    """Parse the words after the command.

    Without ``mixed``, options end at the first operand unless ``--`` follows.
    Raises UsageError in kubectl's words.
    """
    letters = {option.letter: name for name, option in options.items() if option.letter}
    found = Arguments([], None, {})
    left = list(words)
    while left:
        word = left.pop(0)
        if word == "--":
            return found._replace(rest=left)
        if len(word) < 2 or not word.startswith("-"):
            found.words.append(word)
            if not mixed and "--" not in left:
                # The command that a pod runs: its options are its own.
                found.words.extend(left)
                break
            continue
        if word.startswith("--"):
            name, equals, value = word[2:].partition("=")
            if name not in options:
                raise UsageError(f"unknown flag: --{name}")
            _take(found, name, options[name], value if equals else None, left, word)
            continue
        _take_letters(found, word, letters, options, left)
    return found


def _take_letters(
    found: Arguments,
    word: str,
    letters: Mapping[str, str],
    options: Mapping[str, Option],
    left: list[str],
) -> None:
    """Read a word such as ``-it`` or ``-nkube-system``."""
    rest = word[1:]
    while rest:
        letter, rest = rest[0], rest[1:]
        if letter not in letters:
            raise UsageError(f"unknown shorthand flag: '{letter}' in {word}")
        name = letters[letter]
        option = options[name]
        if option.switch and not rest.startswith("="):
            _take(found, name, option, None, left, word)
            continue
        value = rest.removeprefix("=") if rest else None
        _take(found, name, option, value, left, f"'{letter}' in {word}")
        return


def _take(
    found: Arguments,
    name: str,
    option: Option,
    value: str | None,
    left: list[str],
    word: str,
) -> None:
    if value is None:
        if option.switch:
            value = "true"
        elif option.alone is not None:
            value = option.alone
        elif left:
            value = left.pop(0)
        else:
            raise UsageError(f"flag needs an argument: {word}")
    if option.switch and value not in (*TRUE, *FALSE):
        raise UsageError(
            f'invalid argument "{value}" for "--{name}" flag: strconv.ParseBool: parsing '
            f'"{value}": invalid syntax'
        )
    found.options.setdefault(name, []).append(value)
