"""The syntax tree of a shell script."""

from __future__ import annotations

from typing import Any, dataclass_transform


@dataclass_transform()
class _Record:
    """A class whose attributes are its annotations, like a dataclass.

    A dataclass or named tuple has separately generated methods: six times the memory, in every node
    that runs a shell.
    """

    __match_args__: tuple[str, ...] = ()

    def __init_subclass__(cls) -> None:
        type.__setattr__(cls, "__match_args__", tuple(cls.__annotations__))

    def __init__(self, *values: Any, **named: Any) -> None:
        self.__dict__.update(zip(self.__match_args__, values, strict=False), **named)


class Text(_Record):
    """Literal text; ``quoted`` text is neither split into fields nor a pattern."""

    text: str
    quoted: bool


class Parameter(_Record):
    """``$NAME`` and ``${NAME…}``.

    ``operator`` is empty, ``length`` for ``${#NAME}``, ``name`` for ``${!NAME}``, or the one that
    is written; ``second`` is the replacement in ``${NAME/…/…}`` and the length in ``${NAME:…:…}``.
    """

    name: str
    operator: str
    argument: Word
    second: Word | None
    quoted: bool


class Substitution(_Record):
    """``$(…)``: the output of commands."""

    script: Script
    quoted: bool


class ProcessSubstitution(_Record):
    """``<(…)``: the name of a file with the output of commands."""

    script: Script
    quoted = False


class Arithmetic(_Record):
    """``$((…))``."""

    expression: Word
    quoted: bool


Part = Text | Parameter | Substitution | ProcessSubstitution | Arithmetic
Word = tuple[Part, ...]


class Declaration(Word):
    """``NAME=VALUE`` after ``export`` or ``local``; as in an assignment, it is not split."""


class HereDocument:
    """The text after ``<<``, which is read when its line has ended."""

    __slots__ = ("body", "end", "quoted", "strip_tabs")

    def __init__(self, end: str, *, quoted: bool, strip_tabs: bool) -> None:
        self.end = end
        self.quoted = quoted
        self.strip_tabs = strip_tabs
        self.body: Word = ()


class Redirect(_Record):
    """A redirection of the file descriptor ``fd``; ``mode`` is the operator, as in ``2>>``."""

    fd: int
    mode: str
    target: Word | HereDocument


class Simple(_Record):
    """A simple command: assignments, words, redirections.

    An assignment is (name, value, whether the value is appended: ``name+=value``).
    """

    assignments: tuple[tuple[str, Word, bool], ...]
    words: tuple[Word, ...]
    redirects: tuple[Redirect, ...]
    line: int


class Pipeline(_Record):
    """Commands joined by ``|``."""

    commands: tuple[Node, ...]
    negated: bool


class AndOr(_Record):
    """Pipelines joined by ``&&`` and ``||``; the first operator is empty.

    ``background`` is the text of a command that runs in the background, else empty.
    """

    parts: tuple[tuple[str, Pipeline], ...]
    background: str


class Script(_Record):
    """Statements one after the other."""

    items: tuple[AndOr, ...]


class Loop(_Record):
    """``while`` or ``until``."""

    until: bool
    condition: Script
    body: Script


class For(_Record):
    """``for NAME in WORDS``; without ``in``, the words are the arguments."""

    name: str
    words: tuple[Word, ...] | None
    body: Script


class CountingFor(_Record):
    """``for ((START; CONDITION; STEP))`` of bash."""

    start: Word
    condition: Word
    step: Word
    body: Script


class If(_Record):
    """``if``: pairs of condition and body, and the ``else``."""

    branches: tuple[tuple[Script, Script], ...]
    otherwise: Script | None


class Case(_Record):
    """``case``: (patterns, body, the operator after it) for each branch."""

    word: Word
    branches: tuple[tuple[tuple[Word, ...], Script, str], ...]


class Group(_Record):
    """``( … )`` runs in a subshell, ``{ …; }`` does not."""

    body: Script
    subshell: bool


class Function(_Record):
    """The definition of a function."""

    name: str
    body: Node


class Calculation(_Record):
    """``((…))`` of bash."""

    expression: Word


class Condition(_Record):
    """``[[ … ]]``: an operator with its operands.

    The operator is ``&&``, ``||``, ``!``, or one of ``test``, such as ``-f`` and ``=``; it is empty
    for a single word.
    """

    operator: str
    operands: tuple[Condition | Word, ...]


class Redirected(_Record):
    """A compound command with redirections."""

    command: Node
    redirects: tuple[Redirect, ...]


Node = (
    Simple | Loop | For | CountingFor | If | Case | Group | Function | Calculation | Condition
    | Redirected
)  # fmt: skip


def can_fail(node: Node) -> bool:
    """True if the status of this command itself terminates a shell with ``set -e``."""
    if isinstance(node, Redirected):
        return can_fail(node.command)
    return isinstance(node, Simple | Condition | Calculation) or (
        isinstance(node, Group) and node.subshell
    )
