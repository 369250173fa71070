"""Generates the small edits of a Corefile that ``repairs.py`` tries as repairs."""

from __future__ import annotations

import re
from difflib import SequenceMatcher, get_close_matches
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.dns.core.cluster import is_address

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence


# A changed line is a variant of a standard one if they are this similar.
MIN_SIMILARITY: Final = 0.4
# Removing these would also remove entries that have nothing to do with a wrong answer.
_COLLECTIONS: Final = ("hosts", "import")
# Makes ``rewrite`` give the records of a response the name that the client asked for.
_ANSWER_RULE: Final = "answer auto"
_INEXACT_NAME_RULE: Final = re.compile(
    r"(rewrite (stop |continue )?)?name (regex|prefix|suffix|substring) "
)


class Edit(NamedTuple):
    """Replaces the lines from ``start`` to before ``end``; a lower ``cost`` changes less."""

    cost: int
    start: int
    end: int
    new: Sequence[str] = ()

    def splice[T](self, old: Sequence[T], new: Sequence[T]) -> list[T]:
        """Replace the edit's range in a list that has an item for each line."""
        return [*old[: self.start], *new, *old[self.end :]]

    def mistake(self, lines: Sequence[str], numbers: Sequence[int]) -> str:
        """Return what the edit corrects, as a predicate of "the Corefile"."""
        old, new = _quoted(lines[self.start : self.end]), _quoted(self.new)
        if not old:
            return f"lacks {new}" + (f" after line {numbers[self.start - 1]}" if self.start else "")
        if new == f"{old[:-1]} {_ANSWER_RULE}'":
            return f"lacks '{_ANSWER_RULE}' for {old} in line {numbers[self.start]}"
        if old == new:
            return f"lacks 'fallthrough' for {old} in line {numbers[self.start]}"
        return f"has {old} in line {numbers[self.start]}" + (f" instead of {new}" if new else "")

    def action(self, lines: Sequence[str]) -> str:
        """Return what the edit does, as an imperative."""
        old, new = _quoted(lines[self.start : self.end]), _quoted(self.new)
        if not old:
            return f"add {new}"
        if new == f"{old[:-1]} {_ANSWER_RULE}'":
            return f"add '{_ANSWER_RULE}' to that rule"
        if old == new:
            return f"add 'fallthrough' to {old}"
        if new:
            return f"replace {old} with {new}"
        return f"remove {old}" if self.end == self.start + 1 else f"remove the whole block {old}"


def _quoted(lines: Sequence[str]) -> str:
    """Quote the lines of the outermost level."""
    depth, shown = 0, []
    for line in map(_words, lines):
        shown += [f"'{line.removesuffix(' {')}'"] if line and depth <= 0 else []
        depth += _nesting(line)
    return " and ".join(shown)


def _words(line: str) -> str:
    return " ".join(line.partition("#")[0].split())


def _nesting(words: str) -> int:
    return words.endswith("{") - words.startswith("}")


def _end(lines: Sequence[str], start: int) -> int:
    """Return the index after a line, or after the block that it opens."""
    depth = 0
    for at in range(start, len(lines)):
        depth += _nesting(lines[at])
        if depth <= 0:
            return at + 1
    return start + 1


def towards(lines: Sequence[str], standard: Sequence[str]) -> Iterator[Edit]:
    """Yield the edits that restore a changed or missing part of the standard Corefile."""
    own, usual = [*map(_words, lines)], [*map(_words, standard)]
    for tag, start, end, first, last in SequenceMatcher(None, own, usual, False).get_opcodes():
        missing = [] if tag == "equal" else usual[first:last]
        for at in range(start, end):
            for near in get_close_matches(own[at], missing, 1, MIN_SIMILARITY):
                yield Edit(0, at, at + 1, [standard[first + missing.index(near)]])
    # Any missing plugin at the end of any block, a missing brace, and the whole server block.
    ends = [at for at, line in enumerate(lines) if line.startswith("}")]
    for first in (at for at, line in enumerate(usual) if line not in own):
        part = standard[first : _end(usual, first)]
        yield from (Edit(len(part), at, at, part) for at in ends)
    if sum(map(_nesting, own)) > 0:
        yield from (Edit(1, at, at, ["}"]) for at in range(1, len(lines) + 1))
    if standard:
        yield Edit(len(lines) + len(standard), len(lines), len(lines), standard)


def narrowing(lines: Sequence[str], *, is_rejected: bool) -> Iterator[Edit]:
    """Yield the edits that remove a name, a line or a block, or complete a plugin's settings."""
    own = [*map(_words, lines)]
    for at, words in enumerate(map(str.split, own)):
        indent, end = lines[at].removesuffix(lines[at].lstrip()), _end(own, at)
        for name in words[1:] if words[2:] and is_address(words[0]) else ():
            yield Edit(0, at, at + 1, [indent + " ".join(w for w in words if w != name)])
        if _INEXACT_NAME_RULE.match(own[at]):
            yield Edit(0, at, at + 1, [f"{indent}{own[at]} {_ANSWER_RULE}"])
        if words[:1] in (["hosts"], ["template"]):
            block = lines[at:end] if end > at + 1 else [f"{indent}{own[at]} {{", f"{indent}}}"]
            yield Edit(1, at, end, [*block[:-1], f"{indent}   fallthrough", block[-1]])
        if words and (is_rejected or words[0] not in _COLLECTIONS):
            yield Edit(2 * (end - at), at, end)
