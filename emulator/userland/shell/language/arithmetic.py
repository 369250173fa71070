"""``$((…))``: the integer arithmetic of the shell.

It has the operators and precedence of C, as in POSIX XCU section 2.6.4, and ``**`` and ``16#ff`` of
busybox and bash.  Numbers have 64 bits, and division rounds towards zero.  A variable that is not a
number counts as 0.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, MutableMapping

_TOKEN = re.compile(
    r"\s*(?:(?P<number>0[xX][0-9a-fA-F]+|\d+#\w+|\d+)|(?P<name>[A-Za-z_]\w*)|"
    r"(?P<op>\+\+|--|\*\*|<<=|>>=|[-+*/%&|^]=|<<|>>|<=|>=|==|!=|&&|\|\||[-+*/%()<>=!~&|^?:,]))",
    re.ASCII,
)
_WRAP: Final = 1 << 64
# The limit of nested parentheses: the parser is recursive.
MAX_DEPTH: Final = 50


def _divide(a: int, b: int) -> int:
    if not b:
        raise UsageError("divide by zero")
    return abs(a) // abs(b) * (1 if (a < 0) == (b < 0) else -1)


def _power(a: int, b: int) -> int:
    if b < 0:
        raise UsageError("arithmetic syntax error: exponent less than 0")
    return pow(a, b, _WRAP)


_BINARY: Final[dict[str, tuple[int, Callable[[int, int], int]]]] = {
    "||": (1, lambda a, b: int(bool(a) or bool(b))),
    "&&": (2, lambda a, b: int(bool(a) and bool(b))),
    "|": (3, lambda a, b: a | b),
    "^": (4, lambda a, b: a ^ b),
    "&": (5, lambda a, b: a & b),
    "==": (6, lambda a, b: int(a == b)),
    "!=": (6, lambda a, b: int(a != b)),
    "<": (7, lambda a, b: int(a < b)),
    "<=": (7, lambda a, b: int(a <= b)),
    ">": (7, lambda a, b: int(a > b)),
    ">=": (7, lambda a, b: int(a >= b)),
    "<<": (8, lambda a, b: a << (b & 63)),
    ">>": (8, lambda a, b: a >> (b & 63)),
    "+": (9, lambda a, b: a + b),
    "-": (9, lambda a, b: a - b),
    "*": (10, lambda a, b: a * b),
    "/": (10, _divide),
    "%": (10, lambda a, b: a - b * _divide(a, b)),
    "**": (11, lambda a, b: _power(a, b)),
}


def evaluate(text: str, variables: MutableMapping[str, str]) -> int:
    """Evaluate an expression, which can assign ``variables``; raises UsageError if invalid."""
    tokens: list[str] = []
    at = 0
    while text[at:].strip():
        match = _TOKEN.match(text, at)
        if match is None:
            raise UsageError("arithmetic syntax error")
        tokens.append(match[0].strip())
        at = match.end()
    if not tokens:
        return 0
    parser = _Parser(tokens, variables)
    value = parser.comma(0)
    if parser.has_more():
        raise UsageError("arithmetic syntax error")
    return value


def _wrapped(value: int) -> int:
    """The value in 64 bits."""
    value %= _WRAP
    return value - _WRAP if value >= _WRAP // 2 else value


def _number(text: str) -> int:
    try:
        base, hash_, digits = text.partition("#")
        if hash_:
            return int(digits, int(base))
        octal = len(text) > 1 and text[0] == "0" and text[1] not in "xX"
        return int(text, 8 if octal else 0)
    except ValueError:
        raise UsageError(f"arithmetic syntax error: {text}") from None


class _Parser:
    def __init__(self, tokens: list[str], variables: MutableMapping[str, str]) -> None:
        self._tokens = tokens
        self._at = 0
        self._variables = variables
        # More than 0 in a part whose value does not matter, as after ``0 &&``.
        self._skipped = 0

    def has_more(self) -> bool:
        return self._at < len(self._tokens)

    def _peek(self) -> str:
        return self._tokens[self._at] if self.has_more() else ""

    def _take(self) -> str:
        token = self._peek()
        self._at += 1
        return token

    def _load(self, name: str) -> int:
        text = self._variables.get(name, "").strip()
        if not re.fullmatch(r"[-+]?(0[xX][0-9a-fA-F]+|[0-9]+)", text):
            return 0
        value = _number(text.lstrip("-+"))
        return -value if text[0] == "-" else value

    def _store(self, name: str, value: int) -> int:
        value = _wrapped(value)
        if not self._skipped:
            self._variables[name] = str(value)
        return value

    def comma(self, depth: int) -> int:
        """Parse and evaluate a whole expression, in which ``,`` separates others."""
        value = self._choice(depth)
        while self._peek() == ",":
            self._take()
            value = self._choice(depth)
        return value

    def _choice(self, depth: int) -> int:
        """An expression with ``?:``."""
        condition = self.expression(0, depth)
        if self._peek() != "?":
            return condition
        if depth > MAX_DEPTH:
            raise UsageError("arithmetic syntax error: too deep")
        self._take()
        first = self._part(not condition, depth)
        if self._take() != ":":
            raise UsageError("arithmetic syntax error: missing ':'")
        second = self._part(bool(condition), depth)
        return first if condition else second

    def _part(self, is_skipped: bool, depth: int) -> int:
        self._skipped += is_skipped
        value = self._choice(depth + 1)
        self._skipped -= is_skipped
        return value

    def expression(self, least: int, depth: int) -> int:
        """Parse and evaluate operators with a precedence above ``least``."""
        left = self._operand(depth)
        while (found := _BINARY.get(operator := self._peek())) and found[0] > least:
            self._take()
            is_skipped = (operator == "&&" and not left) or (operator == "||" and bool(left))
            self._skipped += is_skipped
            # ``**`` is right-associative.
            right = self.expression(found[0] - (operator == "**"), depth)
            self._skipped -= is_skipped
            if self._skipped and operator in ("/", "%"):
                right = right or 1
            left = _wrapped(found[1](left, right))
        return left

    def _operand(self, depth: int) -> int:
        if depth > MAX_DEPTH:
            raise UsageError("arithmetic syntax error: too deep")
        token = self._take()
        match token:
            case "(":
                value = self.comma(depth + 1)
                if self._take() != ")":
                    raise UsageError("arithmetic syntax error: missing ')'")
                return value
            case "-":
                return -self._operand(depth + 1)
            case "+":
                return self._operand(depth + 1)
            case "!":
                return int(not self._operand(depth + 1))
            case "~":
                return ~self._operand(depth + 1)
            case "++" | "--":
                name = self._take()
                return self._store(name, self._load(name) + (1 if token == "++" else -1))
        if token[:1].isdigit():
            return _number(token)
        if not token.isidentifier():
            raise UsageError("arithmetic syntax error")
        return self._variable(token, depth)

    def _assigned(self, depth: int) -> int:
        if depth > MAX_DEPTH:
            raise UsageError("arithmetic syntax error: too deep")
        return self._choice(depth + 1)

    def _variable(self, name: str, depth: int) -> int:
        after = self._peek()
        if after == "=":
            self._take()
            return self._store(name, self._assigned(depth))
        if after in ("++", "--"):
            self._take()
            before = self._load(name)
            self._store(name, before + (1 if after == "++" else -1))
            return before
        if after.endswith("=") and (found := _BINARY.get(after[:-1])) and after not in _BINARY:
            self._take()
            return self._store(name, found[1](self._load(name), self._assigned(depth)))
        return self._load(name)
