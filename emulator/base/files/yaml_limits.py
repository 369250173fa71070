"""The limits of all YAML and JSON that users write, which apply while it is read.

A few lines of aliases can expand to gigabytes.  Loading them is quick, because all aliases of an
anchor share one value, but copying or encoding the result is not.  So each alias is charged the
number of values and the bytes of text that it stands for, before anything is built.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

import yaml

if TYPE_CHECKING:
    from collections.abc import Iterator

MIB: Final = 1024 * 1024
# One object is a document, or an item of a list of Kubernetes objects.  These limits are five
# times what the API server accepts in a request.  Keys count as values.
MAX_OBJECT_VALUES: Final = 500_000
MAX_OBJECT_BYTES: Final = 16 * MIB
# What aliases may add to all objects of an input.
MAX_ALIASED_VALUES: Final = 2_000_000
MAX_ALIASED_BYTES: Final = 64 * MIB
# Nested lists and mappings.  Real files have up to 40 levels, and their consumers are recursive.
MAX_DEPTH: Final = 200
TOO_DEEP: Final = f"nested too deeply (more than {MAX_DEPTH} levels); is it the right file?"
# libyaml's parser is ten times as fast, where PyYAML was built with it.
FAST_PARSER: Final[type[yaml.SafeLoader]] = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
# Characters that a parser gets at a time.  Python's parser copies its buffer for each chunk.
_CHUNK: Final = 256 * 1024


class LimitError(yaml.MarkedYAMLError):
    """The input exceeds a limit; ``problem`` says which one, and what to do."""

    def __init__(self, problem: str, mark: Any = None) -> None:
        super().__init__(problem=problem, problem_mark=mark)


class Budget:
    """Counts what has been read of one input, which may have several files.

    ``values`` and ``size``, the bytes of all scalars, include what aliases expand to.  Readers add
    to them, and call ``check`` at the latest when one passes ``value_bound`` or ``size_bound``.
    """

    def __init__(self, *, max_objects: int, max_values: int, max_bytes: int, advice: str) -> None:
        """``advice`` tells the user what to do about an input that is too large as a whole."""
        self.max_objects, self.max_values, self.max_bytes = max_objects, max_values, max_bytes
        self._advice = advice
        self.objects = self.values = self.size = 0
        self.aliased_values = self.aliased_size = 0
        self._values_before = self._size_before = 0
        self._has_aliases = False
        self.value_bound = self.size_bound = 0
        self.restart_object()

    def count_object(self) -> None:
        """Begin the next object; raises LimitError."""
        self.expect_objects(1)
        self.objects += 1
        self.restart_object()

    def expect_objects(self, count: int) -> None:
        """Raise LimitError unless there is room for so many more objects."""
        if self.objects + count > self.max_objects:
            raise LimitError(f"more than {self.max_objects} objects; {self._advice}")

    def restart_object(self) -> None:
        """Apply the limits of one object to what follows."""
        self._values_before, self._size_before = self.values, self.size
        self._has_aliases = False
        self.value_bound = min(self.values + MAX_OBJECT_VALUES, self.max_values)
        self.size_bound = min(self.size + MAX_OBJECT_BYTES, self.max_bytes)

    def add_alias(self, values: int, size: int) -> None:
        """Charge what an alias expands to; raises LimitError."""
        self.values += values
        self.size += size
        self.aliased_values += values
        self.aliased_size += size
        self._has_aliases = True
        if self.aliased_values > MAX_ALIASED_VALUES:
            raise _excessive_aliasing(f"aliases expand to more than {MAX_ALIASED_VALUES} values")
        if self.aliased_size > MAX_ALIASED_BYTES:
            raise _excessive_aliasing(f"aliases expand to more than {MAX_ALIASED_BYTES // MIB} MiB")
        self.check()

    def check(self, more_values: int = 0, more_bytes: int = 0) -> None:
        """Raise LimitError if a limit is exceeded, or would be by so much more."""
        values, size = self.values + more_values, self.size + more_bytes
        if values - self._values_before > MAX_OBJECT_VALUES:
            raise self._large_object(f"{MAX_OBJECT_VALUES} values")
        if size - self._size_before > MAX_OBJECT_BYTES:
            raise self._large_object(f"{MAX_OBJECT_BYTES // MIB} MiB")
        if values > self.max_values:
            raise LimitError(f"more than {self.max_values} values; {self._advice}")
        if size > self.max_bytes:
            raise LimitError(f"more than {self.max_bytes // MIB} MiB; {self._advice}")

    def _large_object(self, limit: str) -> LimitError:
        if self._has_aliases:
            return _excessive_aliasing(f"one object expands to more than {limit}")
        return LimitError(f"one object has more than {limit}; make it smaller, or leave it out")


def _excessive_aliasing(detail: str) -> LimitError:
    # The first words are those of kubectl and the API server.
    return LimitError(f"document contains excessive aliasing: {detail}; use fewer aliases")


class _Extent(NamedTuple):
    """What an anchored value adds wherever an alias repeats it."""

    values: int
    size: int
    levels: int


class _OpenAnchor(NamedTuple):
    """An anchored list or mapping that has not ended yet, and the counts where it began."""

    name: str
    depth: int
    values: int
    size: int
    deepest: int


class _Feed:
    """Hands a text to a parser in chunks, and stops it within a scalar that is too long."""

    name = "<text>"

    def __init__(self, text: str | bytes, start: int, budget: Budget) -> None:
        self._text, self._offset, self._budget = text, start, budget
        # Where the parser was when it last produced a value.
        self._values, self._progress = budget.values, start

    def read(self, _: int) -> str | bytes:
        if self._budget.values != self._values:
            self._values, self._progress = self._budget.values, self._offset
        if self._offset - self._progress > MAX_OBJECT_BYTES:
            self._budget.check(more_bytes=self._offset - self._progress)
        chunk = self._text[self._offset : self._offset + _CHUNK]
        self._offset += len(chunk)
        return chunk


def limited_events(
    text: str | bytes, budget: Budget, *, start: int = 0, parser: Any = FAST_PARSER
) -> Iterator[Any]:
    """Yield the parser's events for ``text[start:]``, and charge each one before it is yielded.

    The caller tells the budget where objects begin.  Raises LimitError and other YAMLErrors.
    """
    anchors: dict[str, _Extent] = {}
    open_anchors: list[_OpenAnchor] = []
    # ``deepest`` is the greatest depth within the innermost open anchor.
    depth = deepest = 0
    event: Any = None
    try:
        for event in iter(parser(_Feed(text, start, budget)).get_event, None):
            kind = type(event)
            if kind is yaml.ScalarEvent:
                size = len(event.value) if event.value.isascii() else utf8_size(event.value)
                budget.values += 1
                budget.size += size
                if event.anchor:
                    anchors[event.anchor] = _Extent(1, size, 0)
            elif kind is yaml.MappingStartEvent or kind is yaml.SequenceStartEvent:
                if event.anchor:
                    anchors.pop(event.anchor, None)
                    begun = _OpenAnchor(event.anchor, depth, budget.values, budget.size, deepest)
                    open_anchors.append(begun)
                    deepest = depth
                budget.values += 1
                depth += 1
                if depth > deepest:
                    deepest = _checked_depth(depth)
            elif kind is yaml.MappingEndEvent or kind is yaml.SequenceEndEvent:
                depth -= 1
                if open_anchors and open_anchors[-1].depth == depth:
                    begun = open_anchors.pop()
                    values, size = budget.values - begun.values, budget.size - begun.size
                    # A later anchor of the same name, within this value, has replaced it.
                    anchors.setdefault(begun.name, _Extent(values, size, deepest - depth))
                    deepest = max(deepest, begun.deepest)
            elif kind is yaml.AliasEvent:
                extent = _extent_of(event, anchors, open_anchors)
                deepest = max(deepest, _checked_depth(depth + extent.levels))
                budget.add_alias(extent.values, extent.size)
            elif kind is yaml.DocumentStartEvent:
                anchors.clear()
            if budget.values > budget.value_bound or budget.size > budget.size_bound:
                budget.check()
            yield event
    except LimitError as error:
        if event is not None:
            error.problem_mark = event.start_mark
        raise


def utf8_size(text: str) -> int:
    """Return the bytes of a text in UTF-8."""
    return len(text) if text.isascii() else len(text.encode("utf-8", "surrogatepass"))


def _checked_depth(depth: int) -> int:
    if depth > MAX_DEPTH:
        raise LimitError(TOO_DEEP)
    return depth


def _extent_of(alias: Any, anchors: dict[str, _Extent], open_anchors: list[_OpenAnchor]) -> _Extent:
    if alias.anchor in anchors:
        return anchors[alias.anchor]
    # The name is not quoted: it may be a password that begins with an asterisk.
    problem = "alias without an earlier anchor; quote a value that begins with *"
    if any(each.name == alias.anchor for each in open_anchors):
        problem = "anchor value contains itself; remove the alias"
    raise yaml.MarkedYAMLError(problem=problem, problem_mark=alias.start_mark)
