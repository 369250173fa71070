"""The syntax tree of an awk program.

The nodes are dataclasses, because mypy is very slow with a recursive union of named tuples.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple


@dataclass(frozen=True, slots=True)
class Number:
    value: float


@dataclass(frozen=True, slots=True)
class String:
    value: str


@dataclass(frozen=True, slots=True)
class Regex:
    """``/…/``; by itself it is matched with the record."""

    pattern: str


@dataclass(frozen=True, slots=True)
class Variable:
    name: str


@dataclass(frozen=True, slots=True)
class Field:
    """``$…``."""

    number: Expression


@dataclass(frozen=True, slots=True)
class Element:
    """``ARRAY[…]``; several subscripts are joined by SUBSEP."""

    name: str
    subscripts: tuple[Expression, ...]


@dataclass(frozen=True, slots=True)
class Assign:
    """``=``, or an operator before it, as in ``+=``."""

    operator: str
    target: Expression
    value: Expression


@dataclass(frozen=True, slots=True)
class Step:
    """``++`` and ``--``, before or after their variable."""

    target: Expression
    change: int
    is_before: bool


@dataclass(frozen=True, slots=True)
class Unary:
    operator: str
    operand: Expression


@dataclass(frozen=True, slots=True)
class Binary:
    """Also ``&&``, ``||``, ``~``, ``!~``, and `` `` for two texts side by side."""

    operator: str
    left: Expression
    right: Expression


@dataclass(frozen=True, slots=True)
class Choice:
    """``?:``."""

    condition: Expression
    first: Expression
    second: Expression


@dataclass(frozen=True, slots=True)
class IsIn:
    """``(…) in ARRAY``."""

    subscripts: tuple[Expression, ...]
    name: str


@dataclass(frozen=True, slots=True)
class Call:
    name: str
    arguments: tuple[Expression, ...]


@dataclass(frozen=True, slots=True)
class GetLine:
    """``getline``; ``mode`` is ``<`` for a file, ``|`` for a command, empty for the input."""

    mode: str
    source: Expression | None
    target: Expression | None


Expression = (
    Number | String | Regex | Variable | Field | Element | Assign | Step | Unary | Binary | Choice
    | IsIn | Call | GetLine
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Print:
    """``print`` and ``printf``; ``mode`` is ``>``, ``>>``, ``|`` or empty."""

    is_formatted: bool
    arguments: tuple[Expression, ...]
    mode: str
    target: Expression | None


@dataclass(frozen=True, slots=True)
class Evaluate:
    """An expression as a statement."""

    value: Expression


@dataclass(frozen=True, slots=True)
class If:
    condition: Expression
    body: Statement
    otherwise: Statement | None


@dataclass(frozen=True, slots=True)
class Loop:
    """``while``, ``for`` and ``do``; with ``is_after``, the condition follows the body."""

    condition: Expression | None
    body: Statement
    step: Statement | None
    is_after: bool


@dataclass(frozen=True, slots=True)
class Each:
    """``for (NAME in ARRAY)``."""

    variable: Expression
    array: str
    body: Statement


@dataclass(frozen=True, slots=True)
class Block:
    statements: tuple[Statement, ...]


@dataclass(frozen=True, slots=True)
class Delete:
    """``delete``; without subscripts, of a whole array."""

    name: str
    subscripts: tuple[Expression, ...]


@dataclass(frozen=True, slots=True)
class Jump:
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
