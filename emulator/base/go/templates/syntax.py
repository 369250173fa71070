"""Parses the text of a Go template into a tree."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Container, Iterator

MAX_NESTING: Final = 50
_TOKEN: Final = re.compile(
    r"""(?P<close>\s+-\}\}\s* | \s*\}\})
    | \s*(?P<word>/\*.*?\*/ | "(?:\\.|[^"\\\n])*" | `[^`]*`
        | := | [=|,(] | \)[\w.]* | [\w$.+-]+)""",
    re.VERBOSE | re.DOTALL,
)
_PATH: Final = re.compile(r"\. | (\$\w*|\)|(?=\.))(\.[^\W\d]\w*)*", re.VERBOSE)
_NUMBER: Final = re.compile(r"[+-]?\d{1,18}(\.\d+)?")
_CONSTANTS: Final = {"true": True, "false": False, "nil": None}
_BLOCKS: Final = ("if", "range", "with")


class TemplateSyntaxError(UsageError):
    """A template that cannot be parsed."""


class Constant(NamedTuple):
    """A string, a number, a boolean or nil."""

    value: Any


class Function(NamedTuple):
    """The name of a function."""

    name: str


class Path(NamedTuple):
    """Fields of the dot (``start`` is empty), of a variable, or of a pipeline in parentheses."""

    start: str | Pipeline
    fields: tuple[str, ...]
    text: str


class Pipeline(NamedTuple):
    """Commands, of which each gets the previous result as its last argument.

    The result is stored in ``variables``, which are new if the pipeline ``declares`` them.
    """

    commands: tuple[tuple[Operand, ...], ...]
    variables: tuple[str, ...] = ()
    declares: bool = True


class Block(NamedTuple):
    """``if``, ``range`` or ``with``, and its ``else`` branch."""

    keyword: str
    pipeline: Pipeline
    body: tuple[Node, ...]
    otherwise: tuple[Node, ...]


class Jump(NamedTuple):
    """``break`` or ``continue``."""

    keyword: str


Operand = Constant | Function | Path | Pipeline
Node = str | Pipeline | Block | Jump


def parse(template: str, name: str, functions: Container[str]) -> tuple[Node, ...]:
    """Parse a template that may call ``functions``; raise TemplateSyntaxError in Go's words."""
    return _Parser(template, name, functions).parse()


class _Parser:
    def __init__(self, template: str, name: str, functions: Container[str]) -> None:
        self._template = template
        self._name = name
        self._functions = functions
        self._at = 0
        self._pieces = self._scan()

    def parse(self) -> tuple[Node, ...]:
        nodes, end = self._nodes(0, in_range=False)
        if end:
            raise self._error(f"unexpected {{{{{end[0]}}}}}")
        return nodes

    def _error(self, problem: str) -> TemplateSyntaxError:
        line = self._template.count("\n", 0, self._at) + 1
        return TemplateSyntaxError(f"template: {self._name}:{line}: {problem}")

    def _scan(self) -> Iterator[str | list[str]]:
        """Yield the text between the actions, and the words of each action."""
        template = self._template
        while (start := template.find("{{", self._at)) >= 0:
            trims = template[start + 2 : start + 3] == "-" and template[start + 3 :][:1].isspace()
            text = template[self._at : start]
            yield text.rstrip() if trims else text
            self._at = start + 2 + trims
            words = self._scan_action()
            if len(words) != 1 or not words[0].startswith("/*"):
                yield words
        yield template[self._at :]

    def _scan_action(self) -> list[str]:
        words: list[str] = []
        while token := _TOKEN.match(self._template, self._at):
            self._at = token.end()
            if token["close"]:
                return words
            words.append(token["word"])
        rest = self._template[self._at :].lstrip()
        raise self._error(f'unexpected "{rest[0]}" in operand' if rest else "unclosed action")

    def _nodes(self, level: int, *, in_range: bool) -> tuple[tuple[Node, ...], list[str]]:
        """Read up to ``end``, ``else`` or the end of the text; also return that action's words."""
        nodes: list[Node] = []
        for piece in self._pieces:
            match piece:
                case str():
                    nodes.append(piece)
                case ["end"] | ["else", *_]:
                    return tuple(nodes), piece
                case ["break" | "continue" as keyword]:
                    if not in_range:
                        raise self._error(f"{{{{{keyword}}}}} outside {{{{range}}}}")
                    nodes.append(Jump(keyword))
                case ["define" | "template" | "block" as keyword, *_]:
                    raise self._error(f"{{{{{keyword}}}}} is not emulated")
                case [keyword, *_] if keyword in _BLOCKS:
                    nodes.append(self._block(piece, level + 1, in_range=in_range))
                case _:
                    nodes.append(self._assignment(piece, "command"))
        return tuple(nodes), []

    def _block(self, words: list[str], level: int, *, in_range: bool) -> Block:
        if level > MAX_NESTING:
            raise self._error(f"more than {MAX_NESTING} nested blocks")
        keyword = words[0]
        pipeline = self._assignment(words[1:], keyword)
        body, end = self._nodes(level, in_range=in_range or keyword == "range")
        otherwise: tuple[Node, ...] = ()
        if end[:2] == ["else", keyword]:  # the chained block reads the only {{end}}
            chained = self._block(end[1:], level + 1, in_range=in_range)
            return Block(keyword, pipeline, body, (chained,))
        if end == ["else"]:
            otherwise, end = self._nodes(level, in_range=in_range)
        if end != ["end"]:
            raise self._error(f"unexpected {{{{{' '.join(end)}}}}}" if end else "unexpected EOF")
        return Block(keyword, pipeline, body, otherwise)

    def _assignment(self, words: list[str], context: str) -> Pipeline:
        """Read the pipeline of an action, with the variables before it."""
        variables: tuple[str, ...] = ()
        operator = ":="
        match words:
            case [first, ",", second, ":=" | "=" as operator, *rest] if context == "range":
                variables = (first, second)
            case [first, ":=" | "=" as operator, *rest]:
                variables = (first,)
            case _:
                rest = list(words)
        if not all(re.fullmatch(r"\$\w*", each) for each in variables):
            raise self._error(f'unexpected "{operator}" in operand')
        if not rest:
            raise self._error(f"missing value for {context}")
        pipeline = self._pipeline(rest, 0)
        if rest:
            raise self._error("unexpected right paren")
        return Pipeline(pipeline.commands, variables, declares=operator == ":=")

    def _pipeline(self, words: list[str], level: int) -> Pipeline:
        """Take words from the list, up to a closing parenthesis."""
        if level > MAX_NESTING:
            raise self._error(f"more than {MAX_NESTING} nested parentheses")
        commands: list[list[Operand]] = [[]]
        while words and not words[0].startswith(")"):
            word = words.pop(0)
            if word == "|":
                commands.append([])
            elif word == "(":
                inner = self._pipeline(words, level + 1)
                if not words:
                    raise self._error("unclosed left paren")
                commands[-1].append(self._path(words.pop(0))._replace(start=inner))
            else:
                commands[-1].append(self._operand(word))
        if not all(commands):
            raise self._error("missing value for command")
        return Pipeline(tuple(map(tuple, commands)))

    def _operand(self, word: str) -> Operand:
        if word.startswith("`"):
            return Constant(word[1:-1])
        if word.startswith('"'):
            try:
                return Constant(json.loads(word, strict=False))
            except ValueError:
                raise self._error("invalid syntax") from None
        if word in _CONSTANTS:
            return Constant(_CONSTANTS[word])
        if number := _NUMBER.fullmatch(word):
            return Constant(float(word) if number[1] else int(word))
        if word.startswith((".", "$")):
            return self._path(word)
        if not word.isidentifier():
            raise self._error(f'unexpected "{word}" in operand')
        if word not in self._functions:
            raise self._error(f'function "{word}" not defined')
        return Function(word)

    def _path(self, word: str) -> Path:
        if not _PATH.fullmatch(word):
            bad = re.search(r"[+-]", word)
            raise self._error(
                f"bad character U+{ord(bad[0]):04X} '{bad[0]}'" if bad else f"unexpected <{word}>"
            )
        start, *fields = word.split(".")
        return Path(start, tuple(filter(None, fields)), word)
