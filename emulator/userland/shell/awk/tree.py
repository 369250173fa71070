"""The syntax tree of an awk program."""

from __future__ import annotations

from typing import NamedTuple


class Number(NamedTuple):
    value: float


class String(NamedTuple):
    value: str


class Regex(NamedTuple):
    """``/…/``; by itself it is matched with the record."""

    pattern: str


class Variable(NamedTuple):
    name: str


class Field(NamedTuple):
    """``$…``."""

    number: Expression


class Element(NamedTuple):
    """``ARRAY[…]``; several subscripts are joined by SUBSEP."""

    name: str
    subscripts: tuple[Expression, ...]


class Assign(NamedTuple):
    """``=``, or an operator before it, as in ``+=``."""

    operator: str
    target: Expression
    value: Expression


class Step(NamedTuple):
    """``++`` and ``--``, before or after their variable."""

    target: Expression
    change: int
    is_before: bool


class Unary(NamedTuple):
    operator: str
    operand: Expression


class Binary(NamedTuple):
    """Also ``&&``, ``||``, ``~``, ``!~``, and `` `` for two texts side by side."""

    operator: str
    left: Expression
    right: Expression


class Choice(NamedTuple):
    """``?:``."""

    condition: Expression
    first: Expression
    second: Expression


class IsIn(NamedTuple):
    """``(…) in ARRAY``."""

    subscripts: tuple[Expression, ...]
    name: str


class Call(NamedTuple):
    name: str
    arguments: tuple[Expression, ...]


class GetLine(NamedTuple):
    """``getline``; ``mode`` is ``<`` for a file, ``|`` for a command, empty for the input."""

    mode: str
    source: Expression | None
    target: Expression | None


Expression = (
    Number | String | Regex | Variable | Field | Element | Assign | Step | Unary | Binary | Choice
    | IsIn | Call | GetLine
)  # fmt: skip


class Print(NamedTuple):
    """``print`` and ``printf``; ``mode`` is ``>``, ``>>``, ``|`` or empty."""

    is_formatted: bool
    arguments: tuple[Expression, ...]
    mode: str
    target: Expression | None


class Evaluate(NamedTuple):
    """An expression as a statement."""

    value: Expression


class If(NamedTuple):
    condition: Expression
    body: Statement
    otherwise: Statement | None


class Loop(NamedTuple):
    """``while``, ``for`` and ``do``; with ``is_after``, the condition follows the body."""

    condition: Expression | None
    body: Statement
    step: Statement | None
    is_after: bool


class Each(NamedTuple):
    """``for (NAME in ARRAY)``."""

    variable: Expression
    array: str
    body: Statement


class Block(NamedTuple):
    statements: tuple[Statement, ...]


class Delete(NamedTuple):
    """``delete``; without subscripts, of a whole array."""

    name: str
    subscripts: tuple[Expression, ...]


class Jump(NamedTuple):
    """``next``, ``nextfile``, ``break``, ``continue``, ``exit`` and ``return``."""

    kind: str
    value: Expression | None


Statement = Print | Evaluate | If | Loop | Each | Block | Delete | Jump


class Rule(NamedTuple):
    """A pattern, two for a range, or none, with its action; None prints the record."""

    patterns: tuple[Expression, ...]
    action: Statement | None


class Function(NamedTuple):
    parameters: tuple[str, ...]
    body: Statement


class Program(NamedTuple):
    begin: tuple[Statement, ...]
    rules: tuple[Rule, ...]
    end: tuple[Statement, ...]
    functions: dict[str, Function]
