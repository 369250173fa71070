"""Command lines in the syntax of ``pflag``, which kubectl and other cobra programs use.

Unlike in Go's package ``flag`` (``flags.py``), flags may follow operands, and the number of dashes
matters.  Two dashes begin a name: ``--namespace=shop`` or ``--namespace shop``.  One dash begins
letters, of which only the last can take a value: ``-itnshop`` is ``-i -t -n shop``.

The parser knows no types.  As in pflag, it passes each value to the program in the order of the
command line, so the first mistake is the one that is reported.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.go.flags import END_OF_FLAGS, FlagError, is_flag

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence


class Option(NamedTuple):
    """The syntax of one flag.

    ``letter`` is its shorthand.  Without an attached value, a ``switch`` has the value "true", and
    a flag with ``alone`` has that value.  All other flags take the next word.
    """

    letter: str = ""
    switch: bool = False
    alone: str | None = None


class Operands(NamedTuple):
    """The words that are no flags: those before ``--``, and those after it (None without one)."""

    words: list[str]
    rest: list[str] | None


class Parser:
    """Reads command lines, and calls ``set_value`` with the name and the value of each flag."""

    def __init__(
        self, options: Mapping[str, Option], set_value: Callable[[str, str], None]
    ) -> None:
        self._options = options
        self._set_value = set_value
        self._by_letter = {option.letter: name for name, option in options.items() if option.letter}
        self._unread: list[str] = []

    def parse(self, words: Sequence[str], *, mixed: bool = True) -> Operands:
        """Read all flags and return the other words; raise FlagError with pflag's message.

        Without ``mixed``, flags end at the first operand unless ``--`` follows.  This suits a
        program whose operands are another command with its flags.
        """
        self._unread = list(words)
        operands: list[str] = []
        while self._unread:
            word = self._unread.pop(0)
            if word == END_OF_FLAGS:
                return Operands(operands, rest=self._unread)
            if word.startswith("--"):
                self._read_name(word)
            elif is_flag(word):
                self._read_letters(word)
            elif mixed or END_OF_FLAGS in self._unread:
                operands.append(word)
            else:
                return Operands([*operands, word, *self._unread], rest=None)
        return Operands(operands, rest=None)

    def _read_name(self, word: str) -> None:
        """Read a word such as ``--namespace`` or ``--namespace=shop``."""
        written, equals, value = word[2:].partition("=")
        name = self._normalized(written)
        if name not in self._options:
            raise FlagError(f"unknown flag: --{written}")
        self._set(name, value if equals else None, shown=word)

    def _normalized(self, name: str) -> str:
        """Return the declared name for one that the user wrote."""
        return name

    def _read_letters(self, word: str) -> None:
        """Read a word such as ``-it``, ``-nshop`` or ``-n=shop``."""
        rest = word[1:]
        while rest:
            letter, rest = rest[0], rest[1:]
            shown = f"'{letter}' in {word}"
            name = self._by_letter.get(letter)
            if name is None:
                raise FlagError(f"unknown shorthand flag: {shown}")
            if not rest:
                self._set(name, None, shown=shown)
            elif self._options[name].switch and not rest.startswith("="):
                self._set_value(name, "true")
            else:
                self._set_value(name, rest.removeprefix("="))
                return

    def _set(self, name: str, value: str | None, *, shown: str) -> None:
        """Set a flag to its attached value or, if that is None, to what its syntax implies."""
        option = self._options[name]
        if value is not None:
            self._set_value(name, value)
        elif option.switch:
            self._set_value(name, "true")
        elif option.alone is not None:
            self._set_value(name, option.alone)
        elif self._unread:
            self._set_value(name, self._unread.pop(0))
        else:
            raise FlagError(f"flag needs an argument: {shown}")


class SingleLetterParser(Parser):
    """The variant of the agnhost images: a word has one letter, and names may use "_" for "-"."""

    def _normalized(self, name: str) -> str:
        return name if name in self._options else name.replace("_", "-")

    def _read_letters(self, word: str) -> None:
        letter, value = word[1], word[2:].removeprefix("=")
        name = self._by_letter.get(letter)
        if name is None:
            raise FlagError(f"unknown shorthand flag: {letter!r} in {word}")
        self._set(name, value or None, shown=word)
