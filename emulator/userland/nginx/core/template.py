"""Text with variables (``http://$host$request_uri``), and regular expressions of configurations."""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.base.patterns import Compiler, Pattern

_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|(\w+)|(.?))", re.ASCII | re.DOTALL)
_UNCLOSED = re.compile(r"\$\{(\w+)", re.ASCII)
# PCRE's error messages, where they differ from Python's.
_PCRE_ERRORS = {
    "missing ), unterminated subpattern": "missing closing parenthesis",
    "unterminated character set": "missing terminating ] for character class",
    "nothing to repeat": "quantifier does not follow a repeatable item",
}
# PCRE's named groups without the P, and the end of the text.
_GROUP = re.compile(r"(?<!\\)\(\?<(?=[A-Za-z_])")
_END = re.compile(r"(?<!\\)\\z")


class Template(NamedTuple):
    """``parts`` are texts and variables in turn, a text first."""

    parts: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> Template:
        """Raises UsageError if a variable has no name."""
        parts, at = [], 0
        for match in _VARIABLE.finditer(text):
            name = match[1] or match[2]
            if not name and (unclosed := _UNCLOSED.match(text, match.start())):
                name = unclosed[1]
                raise UsageError(f'the closing bracket in "{name}" variable is missing')
            if not name:
                raise UsageError("invalid variable name")
            parts += [text[at : match.start()], name]
            at = match.end()
        return cls((*parts, text[at:]))

    @property
    def variables(self) -> tuple[str, ...]:
        """The names of the variables, without ``$``."""
        return self.parts[1::2]

    def fill(self, value: Callable[[str], str]) -> str:
        """The text with the variables' values."""
        if len(self.parts) == 1:
            return self.parts[0]
        return "".join(value(part) if i % 2 else part for i, part in enumerate(self.parts))


@functools.lru_cache(maxsize=1024)
def template(text: str) -> Template:
    """The parsed text; the same one is asked for at every request."""
    return Template.parse(text)


@functools.lru_cache(maxsize=256)
def pattern(compiler: Compiler, text: str, *, ignore_case: bool = False) -> Pattern:
    """A regular expression of PCRE; raises UsageError if Python's cannot read it."""
    try:
        own = _END.sub(r"\\Z", _GROUP.sub("(?P<", text))
        return compiler(own, re.IGNORECASE if ignore_case else re.NOFLAG)
    except (re.error, OverflowError, RecursionError) as error:
        what = getattr(error, "msg", str(error))
        what = _PCRE_ERRORS.get(what, what)
        raise UsageError(f'pcre2_compile() failed: {what} in "{text}"') from None
