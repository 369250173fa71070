"""Go's regular expressions, for patterns that users give to an imitated Go program (pure).

RE2 has Go's syntax and matches in linear time.  It is imported when the first pattern is compiled.
"""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterator

# Memory limit of a pattern's program and automata, and how many such patterns are cached.  Only
# repeated Unicode classes, such as ``\pL{256}``, need the large limit.
SMALL_BYTES: Final = 256 * 1024
MAX_SMALL_PATTERNS: Final = 128
LARGE_BYTES: Final = 8 * 1024 * 1024
MAX_LARGE_PATTERNS: Final = 8
MAX_PATTERN_CHARS: Final = 10_000
# Matching blocks the event loop.  This many worst-case steps take about a second.
MAX_STEPS: Final = 100_000_000
_STEPS_TO_COMPILE_AN_INSTRUCTION: Final = 25
_BYTES_SCANNED_PER_STEP: Final = 8
# RE2's error → Go's, where they differ.
_ERRORS: Final = {
    "missing )": "missing closing )",
    "missing ]": "missing closing ]",
    "no argument for repetition operator": "missing argument to repetition operator",
    "bad repetition operator": "invalid nested repetition operator",
    "invalid repetition size": "invalid repeat count",
    "invalid perl operator": "invalid or unsupported Perl syntax",
    "invalid named capture group": "invalid named capture",
    "trailing \\": "trailing backslash at end of expression",
}
_TOO_LARGE: Final = "pattern too large"
_ESCAPES: Final = r"(?s)\\Q.*?(?:\\E|\Z)|\\."


class RegexpError(UsageError):
    """A pattern that Go rejects; the message is Go's."""

    def __init__(self, problem: str, where: str) -> None:
        super().__init__(f"error parsing regexp: {problem}: `{where}`")


class TooCostlyError(UsageError):
    """A pattern or a search that exceeds this module's limits."""


class Budget:
    """The steps that one or more searches may still take in the worst case."""

    def __init__(self) -> None:
        self._steps = MAX_STEPS

    def spend(self, steps: int) -> None:
        """Raise TooCostlyError if fewer steps are left."""
        self._steps -= steps
        if self._steps < 0:
            raise TooCostlyError("the input is too long for a regular expression of this size")


class Regexp:
    """A compiled pattern.  Its methods raise TooCostlyError."""

    __slots__ = ("_compile_steps", "_re2", "_size", "groups", "names")

    def __init__(self, compiled: Any) -> None:
        self._re2 = compiled
        self._size: int = compiled.programsize
        self._compile_steps = self._size * _STEPS_TO_COMPILE_AN_INSTRUCTION
        self.groups: int = compiled.groups
        # The numbers of named groups.
        self.names = {name.decode(): number for name, number in compiled.groupindex.items()}

    def _charged(self, text: str, budget: Budget) -> bytes:
        """Encode the input and charge for searching it: each byte advances each active state."""
        data = text.encode(errors="replace")
        states = min(self._size, len(data) + len(self._re2.pattern))
        steps, self._compile_steps = self._compile_steps + len(data) * states, 0
        budget.spend(steps)
        return data

    def matches(self, text: str, budget: Budget | None = None) -> bool:
        """Report whether the pattern matches anywhere, as Go's ``MatchString`` does."""
        return self._re2.search(self._charged(text, budget or Budget())) is not None

    def find(self, text: str) -> list[str] | None:
        """Return the leftmost match and its groups, as Go's ``FindStringSubmatch`` does."""
        found = self._re2.search(self._charged(text, Budget()))
        return None if found is None else [each.decode() for each in (found[0], *found.groups(b""))]

    def find_all(self, text: str) -> Iterator[str]:
        """Yield successive matches, as Go's ``FindAllString`` does."""
        budget = Budget()
        data = self._charged(text, budget)
        last_end = -1
        for found in self._re2.finditer(data):
            begin, end = found.span()
            # Each search may scan all remaining input.
            budget.spend((len(data) - end) // _BYTES_SCANNED_PER_STEP)
            is_inside_character = begin < len(data) and data[begin] & 0xC0 == 0x80
            if begin < end or (begin != last_end and not is_inside_character):
                yield found[0].decode()
            last_end = end


def compile_regexp(pattern: str) -> Regexp:
    """Compile a pattern or return the cached one; raises RegexpError or TooCostlyError."""
    found = _small(pattern) or _large(pattern)
    if found is None:
        raise TooCostlyError("the regular expression is too large")
    return found


def syntax_error(pattern: str) -> str:
    """Return Go's error for an invalid pattern, else an empty string."""
    try:
        _small(pattern)
    except RegexpError as error:
        return str(error)
    return ""


@functools.lru_cache(MAX_SMALL_PATTERNS)
def _small(pattern: str) -> Regexp | None:
    return _compile(pattern, SMALL_BYTES)


@functools.lru_cache(MAX_LARGE_PATTERNS)
def _large(pattern: str) -> Regexp | None:
    return _compile(pattern, LARGE_BYTES)


def _compile(pattern: str, max_bytes: int) -> Regexp | None:
    """Return None if the pattern needs more memory."""
    if len(pattern) > MAX_PATTERN_CHARS:
        return None
    import re2

    if r"\C" in pattern and r"\C" in re.findall(_ESCAPES, pattern):  # RE2's only extension
        raise RegexpError("invalid escape sequence", r"\C")
    options = re2.Options()
    options.log_errors = False
    options.max_mem = max_bytes
    try:
        return Regexp(re2.compile(pattern.encode(errors="replace"), options))
    except re2.error as error:
        problem, _, where = error.args[0].decode(errors="replace").partition(": ")
        if problem.startswith(_TOO_LARGE):
            return None
        raise RegexpError(_ERRORS.get(problem, problem), where) from None
    finally:
        re2.purge()  # its cache would keep 128 large patterns
