"""Finds what distinguishes two versions of an object: fields, list items and lines of text.

Each ``Difference`` is the smallest part that can be taken back by itself.  A Corefile in which two
distant lines were edited has two, and so does a Service with a new port and a new label.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

Path = tuple[str | int, ...]

# A value is cut off after this many characters in a sentence.
MAX_VALUE_CHARACTERS: Final = 100
# Users think of these maps as always present, and of each entry as one setting.
MAPS: Final = frozenset(("labels", "annotations", "data", "binaryData"))
_PLAIN_KEY: Final = re.compile(r"[\w-]+")
_canonical: Final = json.JSONEncoder(sort_keys=True).encode


class Difference(NamedTuple):
    """A value at ``path`` of the newer version; ``before`` or ``after`` is None if it is absent.

    A path that ends with a number is an item of a list.  If ``line`` is not 0, the path leads to a
    text, and the values are the lines of it that differ, starting at that line.
    """

    path: Path
    before: Any
    after: Any
    line: int = 0

    @property
    def field(self) -> str:
        """The path as users write it, such as ``spec.ports[0].port``."""
        return "".join(map(_step, self.path)).removeprefix(".")

    @property
    def text(self) -> str:
        """A clause such as "spec.replicas changed from 2 to 0"."""
        place = f"line {self.line} of {self.field}" if self.line else self.field
        if self.before is None:
            return f"{place} was added: {self._shown(self.after)}"
        if self.after is None:
            return f"{place} was removed: {self._shown(self.before)}"
        return f"{place} changed from {self._shown(self.before)} to {self._shown(self.after)}"

    def _shown(self, value: Any) -> str:
        if self.line:
            value = "\n".join(line.strip() for line in value.splitlines())
        text = json.dumps(value, ensure_ascii=False)
        if len(text) <= MAX_VALUE_CHARACTERS:
            return text
        return f"{text[:MAX_VALUE_CHARACTERS]}..."


def _step(key: str | int) -> str:
    if isinstance(key, int):
        return f"[{key}]"
    return f".{key}" if _PLAIN_KEY.fullmatch(key) else f"[{json.dumps(key, ensure_ascii=False)}]"


def differences(before: Object, after: Object) -> list[Difference]:
    """Return all differences between two versions of an object."""
    return list(_differences((), before, after))


def _differences(path: Path, before: Any, after: Any) -> Iterator[Difference]:
    if is_same(before, after):
        return
    if path and path[-1] in MAPS:
        before, after = before or {}, after or {}
    if isinstance(before, dict) and isinstance(after, dict):
        for key in {**before, **after}:
            yield from _differences((*path, key), before.get(key), after.get(key))
    elif isinstance(before, list) and isinstance(after, list):
        yield from _of_lists(path, before, after)
    elif is_text(before) and is_text(after):
        yield from _of_texts(path, before, after)
    else:
        yield Difference(path, before, after)


def _of_lists(path: Path, before: list[Any], after: list[Any]) -> Iterator[Difference]:
    """Yield the differences of items; an item that took the place of another one was edited."""
    for old, new in changed_ranges(before, after):
        edited = min(len(old), len(new))
        for old_index, new_index in zip(old, new, strict=False):
            yield from _differences((*path, new_index), before[old_index], after[new_index])
        for index in new[edited:]:
            yield Difference((*path, index), None, after[index])
        for index in old[edited:]:
            yield Difference((*path, new.stop), before[index], None)


def _of_texts(path: Path, before: str, after: str) -> Iterator[Difference]:
    old_lines, new_lines = lines_of(before), lines_of(after)
    for old, new in changed_ranges(old_lines, new_lines):
        removed = "".join(old_lines[old.start : old.stop])
        added = "".join(new_lines[new.start : new.stop])
        yield Difference(path, removed or None, added or None, line=new.start + 1)


def changed_ranges(before: Sequence[Any], after: Sequence[Any]) -> list[tuple[range, range]]:
    """Return the indexes of each run of items that differs, in both sequences."""
    from difflib import SequenceMatcher  # the control plane starts without it

    old_keys, new_keys = list(map(_canonical, before)), list(map(_canonical, after))
    ranges = []
    for tag, *bounds in SequenceMatcher(None, old_keys, new_keys, autojunk=False).get_opcodes():
        if tag != "equal":
            ranges.append((range(*bounds[:2]), range(*bounds[2:])))
    return ranges


def is_same(first: Any, second: Any) -> bool:
    """Return whether two JSON values are equal; unlike for Python, ``true`` is not 1."""
    if first != second:
        return False
    return first is second or _canonical(first) == _canonical(second)


def is_text(value: Any) -> bool:
    """Return whether a value is a text of several lines, such as a configuration file."""
    return isinstance(value, str) and "\n" in value.rstrip("\n")


def lines_of(text: str) -> list[str]:
    """Return the lines of a text, each with its line feed."""
    return re.findall(r"[^\n]*\n|[^\n]+", text)


def without(after: Object, difference: Difference) -> Object:
    """Return the newer version of an object without one of its differences."""
    restored: Object = _restored(after, difference.path, difference)
    return restored


def _restored(value: Any, path: Path, difference: Difference) -> Any:
    """Copy only the containers on the path."""
    if not path:
        return _restored_text(value, difference) if difference.line else difference.before
    key, rest = path[0], path[1:]
    if isinstance(key, int):
        items = list(value)
        if rest or difference.line:
            items[key] = _restored(items[key], rest, difference)
        else:
            end = key if difference.after is None else key + 1
            items[key:end] = [] if difference.before is None else [difference.before]
        return items
    fields = dict(value or {})
    fields[key] = _restored(fields.get(key), rest, difference)
    if fields[key] is None or (key in MAPS and not fields[key]):
        del fields[key]
    return fields


def _restored_text(text: str, difference: Difference) -> str:
    lines, start = lines_of(text), difference.line - 1
    lines[start : start + len(lines_of(difference.after or ""))] = [difference.before or ""]
    return "".join(lines)
