"""expr."""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.regex import compile_posix

_LEVELS: Final = (("|",), ("&",), ("<", "<=", "=", "==", "!=", ">=", ">"), ("+", "-"),
                  ("*", "/", "%"), (":",))  # fmt: skip
# The limit of nested parentheses: the parser is recursive.
MAX_DEPTH: Final = 30


def _integer(text: str) -> int:
    if not re.fullmatch(r"-?[0-9]{1,30}", text):
        raise UsageError("non-integer argument")
    return int(text)


def _calculate(operator: str, left: str, right: str) -> str:
    match operator:
        case "|":
            return left if left not in ("", "0") else right or "0"
        case "&":
            return left if left not in ("", "0") and right not in ("", "0") else "0"
        case ":":
            return _match(left, right)
        case "+":
            return str(_integer(left) + _integer(right))
        case "-":
            return str(_integer(left) - _integer(right))
        case "*":
            return str(_integer(left) * _integer(right))
        case "/" | "%":
            one, two = _integer(left), _integer(right)
            if not two:
                raise UsageError("division by zero")
            quotient = abs(one) // abs(two) * (1 if (one < 0) == (two < 0) else -1)
            return str(quotient if operator == "/" else one - two * quotient)
    try:
        order = _integer(left) - _integer(right)
    except UsageError:
        order = (left > right) - (left < right)
    return str(
        int({"<": order < 0, "<=": order <= 0, "=": order == 0, "==": order == 0,
             "!=": order != 0, ">=": order >= 0, ">": order > 0}[operator])
    )  # fmt: skip


def _match(text: str, pattern: str) -> str:
    """The part in ``\\(…\\)``, or without one the length of the match at the beginning."""
    expression = compile_posix(pattern, extended=False)
    found = expression.match(text)
    if expression.groups:
        return (found[1] or "") if found else ""
    return str(found.end()) if found else "0"


class _Parser:
    def __init__(self, words: list[str]) -> None:
        self.words = words

    def level(self, index: int, depth: int) -> str:
        """An expression with the operators of this level and all stronger ones."""
        if index == len(_LEVELS):
            return self._operand(depth)
        left = self.level(index + 1, depth)
        while self.words and self.words[0] in _LEVELS[index]:
            operator = self.words.pop(0)
            left = _calculate(operator, left, self.level(index + 1, depth))
        return left

    def _operand(self, depth: int) -> str:
        if not self.words or depth > MAX_DEPTH:
            raise UsageError("syntax error: too deep" if self.words else "syntax error")
        word = self.words.pop(0)
        if word == "(":
            value = self.level(0, depth + 1)
            if self.words[:1] != [")"]:
                raise UsageError("syntax error")
            del self.words[0]
            return value
        if word == "length" and self.words:
            return str(len(self._operand(depth + 1)))
        if word == "match" and len(self.words) > 1:
            return _match(self._operand(depth + 1), self._operand(depth + 1))
        if word == "index" and len(self.words) > 1:
            text, wanted = self._operand(depth + 1), self._operand(depth + 1)
            return str(next((at for at, char in enumerate(text, 1) if char in wanted), 0))
        if word == "substr" and len(self.words) > 2:
            text, start, length = (self._operand(depth + 1) for _ in range(3))
            first = _integer(start)
            return text[first - 1 : first - 1 + _integer(length)] if first > 0 else ""
        return word


async def expr(ctx: ShellContext, argv: list[str]) -> int:
    """Print the value of an expression; returns 1 if it is 0 or empty, 2 if it is invalid."""
    parser = _Parser(list(argv[1:]))
    try:
        value = parser.level(0, 0)
        if parser.words:
            raise UsageError("syntax error")
    except UsageError as error:
        ctx.err(f"expr: {error}\n")
        return 2
    ctx.out(f"{value}\n")
    return int(value in ("", "0"))


COMMAND: Final = Command(expr, usage="expr EXPRESSION")
