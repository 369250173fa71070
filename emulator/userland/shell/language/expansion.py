"""Expands the words of a command: parameters, substitutions, fields, pathnames."""

from __future__ import annotations

import math
import re
from functools import lru_cache
from itertools import pairwise, product
from typing import TYPE_CHECKING, Final, TypeGuard

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import MAX_EXPANSION_BYTES, whole_number
from podwire.emulator.userland.shell.language import patterns
from podwire.emulator.userland.shell.language.arithmetic import evaluate
from podwire.emulator.userland.shell.language.tokens import BLANKS
from podwire.emulator.userland.shell.language.tree import (
    Arithmetic,
    Declaration,
    Parameter,
    ProcessSubstitution,
    Substitution,
    Text,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.language.state import State
    from podwire.emulator.userland.shell.language.tree import Part, Script, Word

# Kinds of the pieces of a word: text that stays as it is, text that can be a pattern, and the ends
# of a field.  Blanks end only a field that exists; other separators, such as ``:``, end any.
_QUOTED: Final = 0
_PLAIN: Final = 1
_BLANK: Final = 2
_SEPARATOR: Final = 3
_Piece = tuple[int, str]
_END_OF_FIELD: Final = (_BLANK, "")
_RANGE = re.compile(r"(-?\d{1,9})\.\.(-?\d{1,9})(?:\.\.-?(\d{1,9}))?|([a-zA-Z])\.\.([a-zA-Z])")
# The limit of the words that ``{1..N}`` becomes.
MAX_BRACE_WORDS: Final = 100_000
_MAX_BRACE_DEPTH: Final = 20


class Expander:
    """Expands words with a shell's variables.

    ``run`` returns the output of a command substitution, ``run_to_file`` the name of a file with
    that of a process substitution.
    """

    def __init__(
        self,
        ctx: ShellContext,
        state: State,
        run: Callable[[Script], Awaitable[str]],
        run_to_file: Callable[[Script], Awaitable[str]],
    ) -> None:
        self._ctx = ctx
        self._state = state
        self._run = run
        self._run_to_file = run_to_file

    async def fields(self, words: Sequence[Word]) -> list[str]:
        """The fields of words: expanded, split, and with the names of files for patterns."""
        found: list[str] = []
        for word in words:
            if _is_plain(word):
                found.append(word[0].text)
            elif isinstance(word, Declaration):
                found.append(await self.text(word))
            else:
                for each in self._braces(word):
                    found += await self._fields(each)
        return found

    async def text(self, word: Word) -> str:
        """The text of a word that is not split, as in an assignment."""
        text = "".join([text for _, text in await self._pieces(word, split=False)])
        if len(text) > MAX_EXPANSION_BYTES:
            raise UsageError(f"a word of more than {MAX_EXPANSION_BYTES} bytes")
        return text

    async def pattern(self, word: Word) -> str:
        """The pattern of a word; its quoted characters match only themselves."""
        pieces = await self._pieces(word, split=False)
        return "".join(text if kind == _PLAIN else patterns.quote(text) for kind, text in pieces)

    async def calculate(self, expression: Word) -> int:
        """The value of an arithmetic expression, which can assign variables."""
        return self.calculate_text(await self.text(expression))

    def calculate_text(self, text: str) -> int:
        """Evaluate an arithmetic expression that is already expanded."""
        return evaluate(text, _Numbers(self._ctx.env, self._state, self.value))

    def _braces(self, word: Word) -> list[Word]:
        """``{1..3}`` and ``{a,b}`` of bash; other shells leave them as they are."""
        if not self._ctx.has_bash:
            return [word]
        choices: list[list[Part]] = [[part] for part in word]
        for index, part in enumerate(word):
            if isinstance(part, Text) and not part.quoted and "{" in part.text:
                choices[index] = [Text(each, False) for each in _expand_braces(part.text)]
        _check_brace_words(math.prod(map(len, choices)))
        return list(product(*choices))

    async def _fields(self, word: Word) -> list[str]:
        fields: list[str] = []
        current: list[_Piece] | None = None
        for piece in await self._pieces(word, split=True):
            kind, text = piece
            if kind in (_QUOTED, _PLAIN):
                if text or kind == _QUOTED:
                    current = [piece] if current is None else [*current, piece]
                continue
            if current is not None or kind == _SEPARATOR:
                fields += self._names(current or [])
            current = None
        if current is not None:
            fields += self._names(current)
        return fields

    def _names(self, pieces: Sequence[_Piece]) -> list[str]:
        """A field, or the files that it matches."""
        unquoted = "".join([text for kind, text in pieces if kind == _PLAIN])
        if any(each in unquoted for each in "*?[") and "f" not in self._state.options:
            pattern = "".join(
                text if kind == _PLAIN else patterns.quote(text) for kind, text in pieces
            )
            if patterns.has_magic(pattern) and (
                names := patterns.expand_names(self._ctx.files, self._ctx.cwd, pattern)
            ):
                return names
        return ["".join([text for _, text in pieces])]

    async def _pieces(self, word: Word, *, split: bool) -> list[_Piece]:
        pieces: list[_Piece] = []
        for part in word:
            pieces += await self._part(part, split=split)
        return pieces

    async def _part(self, part: Part, *, split: bool) -> list[_Piece]:
        match part:
            case Text(text, quoted):
                return [(_QUOTED if quoted else _PLAIN, text)]
            case Parameter():
                return await self._parameter(part, split=split)
            case Substitution(script, quoted):
                return self._value(await self._run(script), quoted=quoted, split=split)
            case ProcessSubstitution(script):
                return [(_QUOTED, await self._run_to_file(script))]
            case Arithmetic(expression, quoted):
                value = str(await self.calculate(expression))
                return self._value(value, quoted=quoted, split=split)

    def _value(self, value: str, *, quoted: bool, split: bool) -> list[_Piece]:
        """The pieces of an expansion's result."""
        if quoted or not split:
            return [(_QUOTED if quoted else _PLAIN, value)]
        separators = self._ctx.env.get("IFS", BLANKS)
        if not separators:
            return [(_PLAIN, value)]
        pieces: list[_Piece] = []
        at = 0
        for found in _separator(separators).finditer(value):
            if found.start() > at:
                pieces.append((_PLAIN, value[at : found.start()]))
            pieces.append((_SEPARATOR if found[1] else _BLANK, ""))
            at = found.end()
        if at < len(value):
            pieces.append((_PLAIN, value[at:]))
        return pieces

    async def _parameter(self, part: Parameter, *, split: bool) -> list[_Piece]:
        name, operator, quoted = part.name, part.operator, part.quoted
        if name in ("@", "*"):
            return await self._arguments(part, split=split)
        if operator == "name":
            name, operator = self.value(name) or "", ""
        value = self.value(name)
        default = operator.removeprefix(":")
        if default in ("-", "=", "?", "+") and operator != ":":
            is_missing = value is None or (operator[0] == ":" and not value)
            if default == "+":
                is_missing = not is_missing
                value = ""
            if not is_missing:
                return self._value(value or "", quoted=quoted, split=split)
            if default in "-+":
                return await self._default(part, split=split)
            text = await self.text(part.argument)
            if default == "?":
                raise UsageError(f"{name}: {text or 'parameter not set or null'}")
            self._state.assign(self._ctx.env, name, text)
            return self._value(text, quoted=quoted, split=split)
        if value is None and "u" in self._state.options and name != "!":
            raise UsageError(f"{name}: parameter not set")
        value = value or ""
        if operator == "length":
            value = str(len(value))
        elif operator:
            value = (await self._changed(part, [value]))[0]
        return self._value(value, quoted=quoted, split=split)

    async def _default(self, part: Parameter, *, split: bool) -> list[_Piece]:
        """The word in ``${NAME:-WORD}``, whose unquoted text is split too."""
        pieces: list[_Piece] = [(_QUOTED, "")] if part.quoted else []
        for each in part.argument:
            if isinstance(each, Text) and not each.quoted:
                pieces += self._value(each.text, quoted=part.quoted, split=split)
            else:
                pieces += await self._part(each, split=split)
        return pieces

    async def _arguments(self, part: Parameter, *, split: bool) -> list[_Piece]:
        """``$@`` and ``$*``."""
        values = self._state.arguments[1:]
        operator = part.operator
        if operator == "length":
            return [(_QUOTED, str(len(values)))]
        if operator.removeprefix(":") in ("-", "+", "=", "?"):
            is_set = bool(" ".join(values) if operator[0] == ":" else values)
            if is_set == (operator[-1] == "+"):
                return await self._default(part, split=split)
            if operator[-1] == "+":
                return []
        elif operator == ":":
            start = await self.calculate(part.argument)
            end = None if part.second is None else start + await self.calculate(part.second)
            values = self._state.arguments[start:end] if start else self._state.arguments[:end]
        elif operator:
            values = await self._changed(part, values)
        if (part.quoted and part.name == "*") or not split:
            separator = self._ctx.env.get("IFS", " ")[:1] if part.name == "*" else " "
            return [(_QUOTED if part.quoted else _PLAIN, separator.join(values))]
        pieces: list[_Piece] = []
        for index, value in enumerate(values):
            if index:
                pieces.append(_END_OF_FIELD)
            pieces += self._value(value, quoted=part.quoted, split=True)
        return pieces

    async def _changed(self, part: Parameter, values: list[str]) -> list[str]:
        """The values after an operator that takes, replaces or changes a part of each."""
        operator = part.operator
        if operator == ":":
            start = await self.calculate(part.argument)
            length = None if part.second is None else await self.calculate(part.second)
            return [_slice(value, start, length) for value in values]
        if operator[0] in "^,":
            change = str.upper if operator[0] == "^" else str.lower
            if len(operator) == 2:
                return [change(value) for value in values]
            return [change(value[:1]) + value[1:] for value in values]
        pattern = await self.pattern(part.argument)
        longest = len(operator) == 2
        match operator[0]:
            case "#":
                return [patterns.without_prefix(pattern, each, longest=longest) for each in values]
            case "%":
                return [patterns.without_suffix(pattern, each, longest=longest) for each in values]
        replacement = await self.text(part.second) if part.second else ""
        return [patterns.replace(pattern, each, replacement, operator[1:]) for each in values]

    def value(self, name: str) -> str | None:
        """The value of a parameter, None if it is not set."""
        arguments = self._state.arguments
        match name:
            case "?":
                return str(self._ctx.status)
            case "$":
                return str(self._state.pid)
            case "#":
                return str(len(arguments) - 1)
            case "!":
                return self._state.background
            case "-":
                return "".join(sorted(each for each in self._state.options if len(each) == 1))
            case "RANDOM" if self._ctx.env.get(name) is None:
                return str(self._ctx.rng.randrange(32768))
            case "SECONDS" if self._ctx.has_bash:
                start = self._ctx.env.get(name, "0")
                # Debian's sh has no such timer, so its scripts may keep other numbers there.
                if start == "0" or self._ctx.shell == "bash":
                    passed = self._state.now() - self._state.seconds_since
                    return str((whole_number(start) or 0) + int(passed))
            case "PWD":
                return self._ctx.cwd
            case "IFS":
                return self._ctx.env.get(name, BLANKS)
            case "PPID":
                return "0"
        if name[:1].isdigit():
            index = whole_number(name)
            return None if index is None or index >= len(arguments) else arguments[index]
        return self._ctx.env.get(name)


def _is_plain(word: Word) -> TypeGuard[tuple[Text]]:
    """True for a single text in which nothing is to be expanded."""
    if len(word) != 1 or not isinstance(part := word[0], Text):
        return False
    return part.quoted or not ("{" in part.text or patterns.has_magic(part.text))


class _Numbers(dict[str, str]):
    """The variables that an arithmetic expression reads and assigns."""

    def __init__(
        self, env: dict[str, str], state: State, value: Callable[[str], str | None]
    ) -> None:
        super().__init__()
        self._value = value
        self._env = env
        self._state = state

    def get(self, name: str, default: str = "") -> str:  # type: ignore[override]
        value = self._value(name)
        if value is None and "u" in self._state.options:
            raise UsageError(f"{name}: parameter not set")
        return default if value is None else value

    def __setitem__(self, name: str, value: str) -> None:
        self._state.assign(self._env, name, value)


@lru_cache(32)
def _separator(separators: str) -> re.Pattern[str]:
    """What separates fields: blanks, or one other character with blanks around it (group 1)."""
    blanks = "".join(char for char in separators if char in BLANKS)
    others = "".join(re.escape(char) for char in separators if char not in BLANKS)
    space = f"[{blanks}]" if blanks else "(?!)"
    hard = f"{space}*([{others}]){space}*" if others else "((?!))"
    return re.compile(f"{hard}|{space}+")


def _slice(value: str, start: int, length: int | None) -> str:
    begin = max(len(value) + start, 0) if start < 0 else start
    if start < 0 and -start > len(value):
        return ""
    if length is None:
        return value[begin:]
    return value[begin : begin + length] if length >= 0 else value[begin:length]


def _check_brace_words(count: int) -> None:
    if count > MAX_BRACE_WORDS:
        raise UsageError(f"brace expansion to more than {MAX_BRACE_WORDS} words")


def _expand_braces(text: str, depth: int = 0) -> list[str]:
    """Expand the lists and ranges in a text, from left to right and from the outside in."""
    if depth > _MAX_BRACE_DEPTH:
        raise UsageError(f"more than {_MAX_BRACE_DEPTH} nested braces")
    # For each pair of braces, the positions of both and of the commas directly within them.
    opened: list[list[int]] = []
    closed: list[list[int]] = []
    for at, character in enumerate(text):
        if character == "{":
            opened.append([at])
        elif opened and character in ",}":
            opened[-1].append(at)
            if character == "}":
                closed.append(opened.pop())
    words, end = [""], 0
    for marks in sorted(closed):
        if marks[0] < end:
            continue
        items = [text[left + 1 : right] for left, right in pairwise(marks)]
        choices = _range(items[0]) if len(items) == 1 else []
        for item in items if len(items) > 1 else ():
            choices += _expand_braces(item, depth + 1)
            _check_brace_words(len(choices))
        if choices:
            _check_brace_words(len(words) * len(choices))
            words = [word + text[end : marks[0]] + each for word in words for each in choices]
            end = marks[-1] + 1
    return [word + text[end:] for word in words]


def _range(text: str) -> list[str]:
    """Expand a range such as ``1..3``; return nothing for any other text."""
    found = _RANGE.fullmatch(text)
    if found is None:
        return []
    if found[4]:
        first, last, step = ord(found[4]), ord(found[5]), 1
    else:
        first, last, step = int(found[1]), int(found[2]), int(found[3] or 1) or 1
    numbers = range(first, last + 1, step) if first <= last else range(first, last - 1, -step)
    _check_brace_words(len(numbers))
    if found[4]:
        return [chr(number) for number in numbers]
    is_padded = re.match(r"-?0\d", found[1]) or re.match(r"-?0\d", found[2])
    width = max(len(found[1]), len(found[2])) if is_padded else 0
    return [f"{number:0{width}d}" for number in numbers]
