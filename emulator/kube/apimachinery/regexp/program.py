"""Searches a text for an expression, in steps that are counted.

The expression becomes an automaton.  The sets of its states that a text leads to are kept with
their successors, so that most characters cost one look into a dict.
"""

from __future__ import annotations

import functools
import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.regexp.syntax import RegexpError, parse
from podwire.emulator.kube.apimachinery.regexp.tree import All, Any, Chars, Place

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.regexp.tree import Node

# Characters and states of one expression; those people write have up to some hundred.
MAX_CHARS: Final = 10_000
MAX_STATES: Final = 4000
# Successors that one expression keeps, and expressions that are kept.
MAX_KEPT: Final = 4000
MAX_EXPRESSIONS: Final = 128
# What may come before a character.
_BEGIN, _LINE_END, _WORD, _OTHER = range(4)


class TooCostlyError(UsageError):
    """An expression that takes too many steps."""


class Effort:
    """Steps that are left; one takes up to a microsecond."""

    def __init__(self, steps: int) -> None:
        self.steps = steps

    def spend(self, steps: int) -> None:
        """Raises TooCostlyError if there are not so many left."""
        self.steps -= steps
        if self.steps < 0:
            raise TooCostlyError("matching requires too much backtracking")


class _Seen:
    """Where the automaton may be after some text, and where each next character leads."""

    __slots__ = ("before", "ends", "next", "states")

    def __init__(self, states: frozenset[int], before: int) -> None:
        self.states = states
        self.before = before
        # None: the expression has matched.
        self.next: dict[str, _Seen | None] = {}
        # Whether it matches if the text ends here.
        self.ends: bool | None = None


class _Program:
    def __init__(self, text: str) -> None:
        """RegexpError, TooCostlyError."""
        if len(text) > MAX_CHARS:
            raise TooCostlyError("it is too long")
        # State 0 is the end.  A state waits for a character, and then comes the next one; or it is
        # in several others at once, if the place is right.
        self._chars: dict[int, tuple[Chars, int]] = {}
        self._free: dict[int, tuple[Place | None, tuple[int, ...]]] = {0: (None, ())}
        self._sees_before = False
        self._built = 0
        self._start = self._build(parse(text), 0)
        # Spent by its first search.
        self.cost = self._built + len(text)
        self._forget()

    def _forget(self) -> None:
        self._kept = 0
        self._first = _Seen(frozenset((self._start,)), _BEGIN)
        self._seen = {(self._first.states, _BEGIN): self._first}

    def _add(self, place: Place | None, *after: int) -> int:
        state = len(self._free) + len(self._chars)
        self._free[state] = place, after
        return state

    def _build(self, node: Node, after: int) -> int:
        """Add the states of a node before the state ``after``; return its first."""
        self._built += 1
        if self._built > MAX_STATES:
            raise TooCostlyError("it is too long")
        if isinstance(node, Chars):
            state = len(self._free) + len(self._chars)
            self._chars[state] = node, after
            return state
        if isinstance(node, Place):
            self._sees_before |= node.what not in "Az"
            return self._add(node, after)
        if isinstance(node, All):
            for part in reversed(node.parts):
                after = self._build(part, after)
            return after
        if isinstance(node, Any):
            return self._add(None, *[self._build(part, after) for part in node.parts])
        end = after
        if node.high is None:
            after = self._add(None)
            self._free[after] = None, (self._build(node.part, after), end)
        else:
            for _ in range(node.high - node.low):
                after = self._add(None, self._build(node.part, after), end)
        for _ in range(node.low):
            after = self._build(node.part, after)
        return after

    def search(self, text: str, effort: Effort) -> bool:
        if self.cost:
            effort.spend(self.cost)
            self.cost = 0
        seen = self._first
        for char in text:
            try:
                found = seen.next[char]
            except KeyError:
                found = self._step(seen, char, effort)
            if found is None:
                return True
            seen = found
        if seen.ends is None:
            seen.ends = 0 in self._reach(seen, "", effort)
        return seen.ends

    def _reach(self, seen: _Seen, char: str, effort: Effort) -> Iterable[int]:
        """All states that need no character; ``char`` is the next one, "" at the end."""
        found = dict.fromkeys(seen.states)
        todo = [state for state in found if state in self._free]
        while todo:
            place, after = self._free[todo.pop()]
            if place is None or _is_at(place.what, seen.before, char):
                new = [state for state in after if state not in found]
                found.update(dict.fromkeys(new))
                todo += [state for state in new if state in self._free]
        effort.spend(len(found))
        return found

    def _step(self, seen: _Seen, char: str, effort: Effort) -> _Seen | None:
        reached = self._reach(seen, char, effort)
        found: _Seen | None = None
        if 0 not in reached:
            states = [self._start]  # a match may begin anywhere
            fits: dict[int, bool] = {}  # the copies of a repeated part wait for the same object
            for waits, after in map(self._chars.get, reached, itertools.repeat((None, 0))):
                if waits is None:
                    continue
                fit = fits.get(id(waits))
                if fit is None:
                    fit = fits[id(waits)] = char in waits
                if fit:
                    states.append(after)
            before = _kind(char) if self._sees_before else _OTHER
            key = frozenset(states), before
            found = self._seen.get(key) or _Seen(*key)
            if self._kept >= MAX_KEPT:
                self._forget()
            self._seen[key] = found
        self._kept += 1
        seen.next[char] = found
        return found


def _kind(char: str) -> int:
    if char == "\n":
        return _LINE_END
    return _WORD if char == "_" or (char.isascii() and char.isalnum()) else _OTHER


def _is_at(what: str, before: int, char: str) -> bool:
    match what:
        case "A":
            return before == _BEGIN
        case "z":
            return not char
        case "^":
            return before in (_BEGIN, _LINE_END)
        case "$":
            return char in ("", "\n")
    is_edge = (before == _WORD) != (bool(char) and _kind(char) == _WORD)
    return is_edge == (what == "b")


@functools.lru_cache(MAX_EXPRESSIONS)
def _program(text: str) -> _Program | RegexpError:
    try:
        return _Program(text)
    except RegexpError as error:
        return error


def search(expression: str, text: str, effort: Effort) -> bool:
    """Whether the expression matches anywhere in the text; RegexpError, TooCostlyError."""
    program = _program(expression)
    if isinstance(program, RegexpError):
        raise program.with_traceback(None)
    return program.search(text, effort)
