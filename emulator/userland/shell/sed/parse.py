"""Parses sed scripts: the commands of POSIX and the common ones of GNU."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.regex import compile_posix

if TYPE_CHECKING:
    from podwire.emulator.base.patterns import Pattern

_PLAIN: Final = "=dDgGhHnNpPxzF"
_WITH_LABEL: Final = ":btT"
_WITH_TEXT: Final = "aic"
_WITH_FILE: Final = "rw"
_NUMBER = re.compile(r"\d{1,18}")


class Address(NamedTuple):
    """A line: its number, ``$`` (``is_last``), a match, or every ``step``-th from ``number`` on.

    As the end of a range, ``+N`` and ``~N`` count from its beginning; ``relative`` has the sign.
    """

    number: int = 0
    step: int = 0
    is_last: bool = False
    expression: Pattern | None = None
    relative: str = ""


class Substitution(NamedTuple):
    """``s``: ``parts`` of the replacement are texts, numbers of groups, and ``\\U`` and its like.

    ``number`` is the first match that is replaced; with ``is_global``, all others follow.
    """

    expression: Pattern | None
    parts: tuple[str | int, ...]
    number: int
    is_global: bool
    prints: bool
    file: str


class Command(NamedTuple):
    """One command; ``target`` is the index to jump to, for ``{`` and branches."""

    addresses: tuple[Address, ...]
    is_negated: bool
    name: str
    text: str = ""
    substitution: Substitution | None = None
    table: dict[int, str] | None = None
    target: int = 0


def parse(script: str, *, extended: bool) -> list[Command]:
    """The commands of a script; raises UsageError if it is invalid."""
    return _Parser(script, extended=extended).commands()


class _Parser:
    def __init__(self, text: str, *, extended: bool) -> None:
        self._text = text
        self._at = 0
        self._extended = extended

    def _peek(self) -> str:
        return self._text[self._at : self._at + 1]

    def _take(self) -> str:
        char = self._peek()
        self._at += 1
        return char

    def _skip(self, characters: str) -> None:
        while self._peek() and self._peek() in characters:
            self._at += 1

    def _error(self, reason: str) -> UsageError:
        return UsageError(f"-e expression #1, char {self._at}: {reason}")

    def commands(self) -> list[Command]:
        found: list[Command] = []
        blocks: list[int] = []
        labels: dict[str, int] = {}
        while True:
            self._skip(" \t\n;")
            if not self._peek():
                break
            if self._peek() == "#":
                self._line()
                continue
            command = self._command()
            if command.name == "{":
                blocks.append(len(found))
            elif command.name == "}":
                if not blocks:
                    raise self._error("unexpected '}'")
                begin = blocks.pop()
                found[begin] = found[begin]._replace(target=len(found))
                continue
            elif command.name == ":":
                labels[command.text] = len(found)
                continue
            found.append(command)
        if blocks:
            raise self._error("unmatched '{'")
        for index, command in enumerate(found):
            if command.name in ("b", "t", "T"):
                if command.text and command.text not in labels:
                    raise UsageError(f"can't find label for jump to '{command.text}'")
                target = labels[command.text] if command.text else len(found)
                found[index] = command._replace(target=target)
        return found

    def _line(self) -> str:
        end = self._text.find("\n", self._at)
        end = len(self._text) if end < 0 else end
        line, self._at = self._text[self._at : end], end
        return line

    def _command(self) -> Command:
        addresses: list[Address] = []
        if first := self._address():
            addresses.append(first)
            self._skip(" \t")
            if self._peek() == ",":
                self._at += 1
                self._skip(" \t")
                second = self._address(is_end=True)
                if second is None:
                    raise self._error("unexpected ','")
                addresses.append(second)
        self._skip(" \t")
        is_negated = False
        while self._peek() == "!":
            is_negated = True
            self._at += 1
            self._skip(" \t")
        name = self._take()
        command = Command(tuple(addresses), is_negated, name)
        if name in _PLAIN or name in "{}":
            if not name:
                raise self._error("missing command")
        elif name == "s":
            command = command._replace(substitution=self._substitution())
        elif name == "y":
            command = command._replace(table=self._table())
        elif name in _WITH_LABEL:
            self._skip(" \t")
            end = re.compile(r"[^\n;}]*" if name != ":" else r"[^\n;]*").match(self._text, self._at)
            label = end[0] if end else ""
            self._at += len(label)
            command = command._replace(text=label.strip())
        elif name in _WITH_TEXT:
            return command._replace(text=self._text_argument())
        elif name in _WITH_FILE:
            self._skip(" \t")
            return command._replace(text=self._line())
        elif name in "qQl":
            self._skip(" \t")
            status = _NUMBER.match(self._text, self._at)
            if status:
                self._at = status.end()
            command = command._replace(text=status[0] if status else "0")
        else:
            raise self._error(f"unknown command: '{name}'")
        self._skip(" \t")
        if name != "{" and self._peek() and self._peek() not in "\n;}#":
            raise self._error("extra characters after command")
        return command

    def _address(self, *, is_end: bool = False) -> Address | None:
        relative = ""
        if is_end and self._peek() and self._peek() in "+~":
            relative = self._take()
        if number := _NUMBER.match(self._text, self._at):
            self._at = number.end()
            step = 0
            if self._peek() == "~" and not is_end:
                self._at += 1
                found = _NUMBER.match(self._text, self._at)
                step = int(found[0]) if found else 0
                self._at = found.end() if found else self._at
            return Address(int(number[0]), step, relative=relative)
        if self._peek() == "$":
            self._at += 1
            return Address(is_last=True)
        if self._peek() and self._peek() in "/\\":
            if self._take() == "\\":
                self._at += 1
            pattern = self._until(self._text[self._at - 1], is_pattern=True)
            ignore_case = self._peek() == "I"
            self._at += ignore_case
            # An empty expression is that of the last match, as in ``s//…/``.
            return Address(number=-1) if not pattern else Address(
                expression=compile_posix(pattern, extended=self._extended, ignore_case=ignore_case)
            )  # fmt: skip
        return None

    def _until(self, delimiter: str, *, is_pattern: bool) -> str:
        """The text up to the delimiter, which is taken too."""
        out: list[str] = []
        while char := self._take():
            if char == delimiter:
                return "".join(out)
            if char == "\\":
                following = self._take()
                if following == delimiter and delimiter != "\\":
                    # It loses the meaning of a delimiter, and as a pattern also any other.
                    is_operator = is_pattern and following in ".*[]^$+?(){}|"
                    out.append(f"\\{following}" if is_operator or following == "&" else following)
                else:
                    out.append(f"\\{following}")
            elif char == "[" and is_pattern:
                found = re.compile(r"\^?\]?(?:\[:\w+:\]|[^\]\n])*\]").match(self._text, self._at)
                if found:
                    out.append("[" + found[0])
                    self._at = found.end()
                else:
                    out.append(char)
            else:
                out.append(char)
        raise self._error("unterminated command")

    def _substitution(self) -> Substitution:
        delimiter = self._take()
        if delimiter in ("", "\n", "\\"):
            raise self._error("unterminated `s' command")
        pattern = self._until(delimiter, is_pattern=True)
        replacement = self._until(delimiter, is_pattern=False)
        number, is_global, prints, ignore_case, multiline, file = 1, False, False, False, False, ""
        while char := self._peek():
            if count := _NUMBER.match(self._text, self._at):
                number = int(count[0])
                self._at = count.end()
                continue
            if char not in "gpiImMw":
                break
            self._at += 1
            is_global = is_global or char == "g"
            prints = prints or char == "p"
            ignore_case = ignore_case or char in "iI"
            multiline = multiline or char in "mM"
            if char == "w":
                self._skip(" \t")
                file = self._line()
        expression = None
        if pattern:
            expression = compile_posix(
                pattern, extended=self._extended, ignore_case=ignore_case, multiline=multiline
            )
        parts = tuple(_replacement(replacement))
        groups = max((part for part in parts if isinstance(part, int)), default=0)
        if expression is not None and groups > expression.groups:
            raise self._error(f"invalid reference \\{groups} on `s' command's RHS")
        return Substitution(expression, parts, number, is_global, prints, file)

    def _table(self) -> dict[int, str]:
        delimiter = self._take()
        first, second = (
            re.sub(r"\\(.)", lambda each: "\n" if each[1] == "n" else each[1], text)
            for text in (self._until(delimiter, is_pattern=False) for _ in range(2))
        )
        if len(first) != len(second):
            raise self._error("strings for `y' command are different lengths")
        return {ord(one): two for one, two in zip(first, second, strict=True)}

    def _text_argument(self) -> str:
        r"""The text of ``a``, ``i`` and ``c``: on this line, or after ``\`` on the next ones."""
        self._skip(" \t")
        if self._peek() == "\\":
            self._at += 1
            self._skip(" \t")
            if self._peek() == "\n":
                self._at += 1
        lines: list[str] = []
        while True:
            line = self._line()
            if not line.endswith("\\") or not self._peek():
                lines.append(line)
                break
            lines.append(line[:-1])
            self._at += 1
        return re.sub(r"\\(.)", lambda each: {"t": "\t"}.get(each[1], each[1]), "\n".join(lines))


def _replacement(text: str) -> list[str | int]:
    parts: list[str | int] = []
    for found in re.finditer(r"\\(.)|(&)|([^\\&]+)", text, re.DOTALL):
        escaped, whole, plain = found.groups()
        if plain:
            parts.append(plain)
        elif whole:
            parts.append(0)
        elif escaped.isdigit():
            parts.append(int(escaped))
        elif escaped in "ULEul":
            parts.append("\\" + escaped)
        else:
            parts.append({"n": "\n", "t": "\t", "r": "\r"}.get(escaped, escaped))
    return parts
