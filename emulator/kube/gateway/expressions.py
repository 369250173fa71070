"""The regular expressions of matches: Go's syntax (RE2), applied to a whole value.

RE2 alone decides whether a value matches.  It does not reveal an expression's structure, however,
which two features need, so this module also splits valid expressions into tokens:

- ``literal_start`` finds the text with which every matching value begins, such as ``/users/`` for
  ``/users/[0-9]+``.  The matcher indexes expressions by it.
- ``example`` builds one matching value, such as ``/users/1``, for ``podwire trace`` to request.
"""

from __future__ import annotations

import functools
import re
import string
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.regexp import RegexpError, compile_regexp

if TYPE_CHECKING:
    from podwire.emulator.base.go.regexp import Budget, Regexp

# Routes have far more expressions than the shared cache of ``compile_regexp`` holds.
MAX_CACHED_EXPRESSIONS: Final = 2048
# Servers reject a much longer path or header.
MAX_EXAMPLE_CHARS: Final = 2048

# The name of the alternative that matches is the kind of the token.
_TOKEN: Final = r"""(?sx)
    (?P<quoted>     \\Q (?P<quoted_text> .*? ) (?: \\E | \Z ) )
  | (?P<flags>      \( \? [imsU-]* \) )
  | (?P<open>       \( (?: \? P? < [^>]* > | \? [imsU-]* : )? )
  | (?P<close>      \) )
  | (?P<bar>        \| )
  | (?P<repeat>     (?: [*+?] | \{ (?P<minimum> [0-9]+ ) (?: , [0-9]* )? \} ) \?? )
  | (?P<assertion>  [$^] | \\ [AbBz] )
  | (?P<set>        \. | \[ \^? \]? (?: \[: \^? [a-z]+ :\] | \\. | [^\]] )* \]
                    | \\ [pPx] \{ [^}]* \} | \\ [pP] . | \\ x .. | \\ [0-7]{1,3} | \\ [A-Za-z] )
  | (?P<literal>    \\? . )
"""
# The characters that an example takes from a set, the most readable first.
_SAMPLES: Final = "a1A" + string.ascii_letters + string.digits + "-_./" + string.punctuation + " "


def expression_error(expression: str) -> str:
    """Return why an expression cannot be used, or ""."""
    try:
        _anchored(expression)
    except UsageError as error:
        return str(error)
    return ""


def matches_whole(expression: str, value: str, budget: Budget | None = None) -> bool:
    """Return whether all of a value matches; an invalid expression matches nothing.

    Raises TooCostlyError if the search could exceed the budget.
    """
    try:
        compiled = _anchored(expression)
    except UsageError:
        return False
    return compiled.matches(value, budget)


@functools.lru_cache(MAX_CACHED_EXPRESSIONS)
def _anchored(expression: str) -> Regexp:
    # The parentheses around it would make an invalid expression such as "a)(b" valid.
    compile_regexp(expression)
    try:
        return compile_regexp(f"^(?:{expression})$")
    except RegexpError:
        # It ends inside \Q, which has quoted the closing parenthesis.
        return compile_regexp(rf"^(?:{expression}\E)$")


@functools.lru_cache(MAX_CACHED_EXPRESSIONS)
def literal_start(expression: str) -> str:
    """Return a text with which every matching value begins; it may be shorter than possible."""
    tokens = [*re.finditer(_TOKEN, expression.removeprefix("^"))]
    if _has_outer_alternatives(tokens):
        return ""
    start = ""
    for token in tokens:
        # A repetition can make the previous character optional, even from behind the other two.
        if token.lastgroup in ("repeat", "flags", "quoted"):
            return start[:-1]
        # RE2 gets a question mark in place of each byte that is not UTF-8.
        if token.lastgroup != "literal" or token[0][-1] == "?":
            return start
        start += token[0][-1]
    return start


def _has_outer_alternatives(tokens: list[re.Match[str]]) -> bool:
    """Return whether a ``|`` is outside of all parentheses."""
    depth = 0
    for token in tokens:
        if token.lastgroup == "open":
            depth += 1
        elif token.lastgroup == "close":
            depth -= 1
        elif token.lastgroup == "bar" and depth == 0:
            return True
    return False


def example(expression: str) -> str | None:
    """Return a short matching value, or None if none is found.

    It takes the first of all alternatives, and repeats everything as rarely as possible.
    """
    if expression_error(expression):
        return None
    # For each open group, the outermost first: its finished alternatives and its current one.
    # An alternative is a list of the pieces that a repetition can apply to.
    groups: list[list[list[str]]] = [[[]]]
    for token in re.finditer(_TOKEN, expression):
        pieces = groups[-1][-1]
        if token.lastgroup == "open":
            groups.append([[]])
        elif token.lastgroup == "bar":
            groups[-1].append([])
        elif token.lastgroup == "close":
            first_alternative = groups.pop()[0]
            groups[-1][-1].append("".join(first_alternative))
        elif token.lastgroup == "repeat" and pieces:
            pieces[-1] *= _fewest_repetitions(token)
        else:
            pieces += _pieces_of(token)
    value = "".join(groups[0][0])
    # An assertion such as \b, or a set without a printable character, can spoil the value.
    if len(value) <= MAX_EXAMPLE_CHARS and matches_whole(expression, value):
        return value
    return None


def _fewest_repetitions(repeat: re.Match[str]) -> int:
    if repeat["minimum"]:
        return int(repeat["minimum"])
    return 1 if repeat[0].startswith("+") else 0


def _pieces_of(token: re.Match[str]) -> list[str]:
    """Return the example of a token that is not part of the structure."""
    if token.lastgroup == "literal":
        return [token[0][-1]]
    if token.lastgroup == "quoted":
        return [*token["quoted_text"]]
    if token.lastgroup == "set":
        return [next((char for char in _SAMPLES if matches_whole(token[0], char)), "")]
    return [""] if token.lastgroup == "assertion" else []
