"""Writes the difference between two versions of an object in a few lines.

The heading names the deepest field that contains all changes.  Below it are the changed lines of
that field's text or YAML, with a little context::

    ConfigMap kube-system/coredns, data.Corefile:
          ready
    -     kubernetes cluster.locl {
    +     kubernetes cluster.local {
"""

from __future__ import annotations

from difflib import SequenceMatcher
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.changes.differences import Difference, is_same, is_text
from podwire.emulator.kube.manifests.writer.inline import Unquoted, inline_yaml

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.diffs.writes import Write
    from podwire.emulator.kube.changes.differences import Path

# Of one object, without the heading.
MAX_LINES: Final = 10
MAX_LINE_CHARACTERS: Final = 110
# A map or a list that fits into this width is written on one line.
MAX_INLINE_CHARACTERS: Final = 72
# The unchanged lines around a change; fewer if the diff would be too long.
CONTEXT_LINES: Final = 2
_GAP: Final = "  ..."


def diff_of(write: Write) -> list[str]:
    """Return a heading and the changed lines; [] if nothing changes, or if it is a Secret."""
    if write.kind == "Secret" or is_same(write.before, write.after):
        return []
    if write.after is None:
        return [f"{write.label} is deleted"]
    if write.before is None:
        added = _changed_lines([], _lines(_without_name(write.after)))
        return [f"{write.label} is created:", *added]
    path, before, after = _narrowed(write.before, write.after)
    field = Difference(path, before, after).field
    heading = f"{write.label}, {field}:" if field else f"{write.label}:"
    return [heading, *_changed_lines(_lines(before), _lines(after))]


def _without_name(obj: dict[str, Any]) -> dict[str, Any]:
    """Omit what the heading shows."""
    metadata = {key: each for key, each in obj["metadata"].items() if not key.startswith("name")}
    return {key: value for key, value in {**obj, "metadata": metadata}.items() if value != {}}


def _narrowed(before: Any, after: Any) -> tuple[Path, Any, Any]:
    """Return the deepest map, list or text that contains all changes, in both versions."""
    path: Path = ()
    while (key := _only_changed_key(before, after)) is not None:
        if type(before[key]) is not type(after[key]) or not _has_lines(before[key]):
            break
        path, before, after = (*path, key), before[key], after[key]
    return path, before, after


def _only_changed_key(before: Any, after: Any) -> Any:
    """Return the key or index of the only part that differs if both have it, otherwise None."""
    if isinstance(before, dict) and before.keys() == after.keys():
        keys = list(before)
    elif isinstance(before, list) and len(before) == len(after):
        keys = list(range(len(before)))
    else:
        return None
    changed = [key for key in keys if not is_same(before[key], after[key])]
    return changed[0] if len(changed) == 1 else None


def _has_lines(value: Any) -> bool:
    return isinstance(value, dict | list) or is_text(value)


def _lines(value: Any) -> list[str]:
    """Return the lines of a text, or those of the YAML of a map or a list."""
    if isinstance(value, str):
        return value.removesuffix("\n").split("\n")
    if isinstance(value, dict):
        parts = [(f"{_inline(key)}:", value[key]) for key in sorted(value, key=_rank)]
    else:
        parts = [("-", item) for item in value]
    lines: list[str] = []
    for label, part in parts:
        lines += _labelled(label, part)
    return lines


def _rank(key: str) -> tuple[bool, str]:
    """Order keys by name, but selectors first, so that a shortened diff shows whom it affects."""
    return not key.lower().endswith("selector"), key


def _labelled(label: str, value: Any) -> Iterator[str]:
    """Yield the lines of a map's entry or of a list's item."""
    inline = _inline(value)
    if not is_text(value) and (len(inline) <= MAX_INLINE_CHARACTERS or not _has_lines(value)):
        yield f"{label} {inline}"
        return
    lines = _lines(value)
    if is_text(value):
        yield f"{label} |"
    elif label == "-":
        yield f"- {lines.pop(0)}"
    else:
        yield label
    for line in lines:
        yield f"  {line}"


def _inline(value: Any) -> str:
    return inline_yaml(value, Unquoted.ARGUMENTS, sort_keys=True)


def _changed_lines(before: list[str], after: list[str]) -> list[str]:
    """Return at most MAX_LINES lines; context is omitted before changes are."""
    matcher = SequenceMatcher(None, before, after, autojunk=False)
    for context in range(CONTEXT_LINES, -1, -1):
        lines = _hunks(before, after, matcher.get_opcodes(), context)
        if len(lines) <= MAX_LINES:
            return lines
    shown = lines[: MAX_LINES - 1]
    omitted = [line for line in lines[len(shown) :] if line != _GAP]
    removed = sum(line.startswith("-") for line in omitted)
    return [*shown, f"{_GAP} and {len(omitted) - removed} more added, {removed} more removed"]


def _hunks(before: list[str], after: list[str], opcodes: list[Any], context: int) -> list[str]:
    """Return the removed and added lines, with ``context`` unchanged ones around them."""
    lines: list[str] = []
    for index, (tag, old_start, old_end, new_start, new_end) in enumerate(opcodes):
        old, new = before[old_start:old_end], after[new_start:new_end]
        if tag == "equal":
            lines += _context(old, context, is_first=index == 0, is_last=index == len(opcodes) - 1)
            continue
        # Of a long line that is edited, the beginning may have to give way to the edit.
        common = _first_difference(old[0], new[0]) if old and new else 0
        lines += [f"- {_clipped(line, common)}" for line in old]
        lines += [f"+ {_clipped(line, common)}" for line in new]
    return lines


def _first_difference(old: str, new: str) -> int:
    for position, (one, other) in enumerate(zip(old, new, strict=False)):
        if one != other:
            return position
    return min(len(old), len(new))


def _context(unchanged: list[str], count: int, *, is_first: bool, is_last: bool) -> list[str]:
    """Return the unchanged lines that are next to a change, with a mark for a gap between two."""
    lines = [f"  {_clipped(line, 0)}".rstrip() for line in unchanged]
    head, tail = lines[:count], lines[max(len(lines) - count, 0) :]
    if is_first:
        return tail
    if is_last:
        return head
    return lines if len(lines) <= 2 * count + 1 and count else [*head, _GAP, *tail]


def _clipped(line: str, position: int) -> str:
    """Return as much of a line as fits, including the character at a position."""
    if len(line) <= MAX_LINE_CHARACTERS:
        return line
    start = max(0, min(position - MAX_LINE_CHARACTERS // 2, len(line) - MAX_LINE_CHARACTERS))
    end = start + MAX_LINE_CHARACTERS
    return ("..." if start else "") + line[start:end] + ("..." if end < len(line) else "")
