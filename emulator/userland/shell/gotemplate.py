"""The subset of Go's text/template that is commonly used with ``--format``.

Fields, ``json``, ``index``, ``len``, ``range``, ``if``, ``else`` and ``end``.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterator

_WORD: Final = re.compile(r'"((?:\\.|[^"\\])*)"|([^\s"]+)')
_BLOCKS: Final = ("range", "if")
MAX_NESTING: Final = 50


class _Part(NamedTuple):
    """Text, an expression, or a block ``kind`` over an expression, with its else branch."""

    text: str = ""
    words: tuple[str, ...] = ()
    kind: str = ""
    body: tuple[_Part, ...] = ()
    other: tuple[_Part, ...] = ()


def render(template: str, value: Any) -> str:
    """The template's text for a value; raises UsageError with Go's words."""
    tokens = _tokens(template)
    parts, end = _parse(tokens, 0)
    if end:
        raise UsageError(f"template: :1: unexpected {{{{{end}}}}}")
    return "".join(_text(parts, value, value))


def _tokens(template: str) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Text and the words of an action, one of them empty."""
    at = 0
    for found in re.finditer(r"\{\{(-?)(.*?)(-?)\}\}", template, re.DOTALL):
        text = template[at : found.start()]
        yield text.rstrip() if found[1] else text, ()
        quoted = tuple(
            json.dumps(word[1]) if word[1] is not None else word[2]
            for word in _WORD.finditer(found[2])
        )
        if not quoted:
            raise UsageError("template: :1: missing value for command")
        yield "", quoted
        at = found.end()
        if found[3]:
            at += len(template[at:]) - len(template[at:].lstrip())
    if "{{" in template[at:]:
        raise UsageError("template: :1: unclosed action")
    yield template[at:], ()


def _parse(
    tokens: Iterator[tuple[str, tuple[str, ...]]], level: int
) -> tuple[tuple[_Part, ...], str]:
    """The parts up to ``end``, ``else`` or the template's end, and which of these it was."""
    if level > MAX_NESTING:
        raise UsageError(f"template: more than {MAX_NESTING} nested blocks")
    parts: list[_Part] = []
    for text, words in tokens:
        if not words:
            parts.append(_Part(text))
        elif words[0] in ("end", "else"):
            return tuple(parts), words[0]
        elif words[0] in _BLOCKS:
            body, end = _parse(tokens, level + 1)
            other: tuple[_Part, ...] = ()
            if end == "else":
                other, end = _parse(tokens, level + 1)
            if end != "end":
                raise UsageError("template: :1: unexpected EOF")
            parts.append(_Part("", words[1:], words[0], body, other))
        else:
            parts.append(_Part("", words))
    return tuple(parts), ""


def _text(parts: tuple[_Part, ...], dot: Any, root: Any) -> Iterator[str]:
    for part in parts:
        if part.kind:
            found = _value(part.words, dot, root)
            if part.kind == "range" and found:
                for each in found.values() if isinstance(found, dict) else found:
                    yield from _text(part.body, each, root)
            else:
                yield from _text(part.body if found else part.other, dot, root)
        elif part.words:
            yield go_text(_value(part.words, dot, root))
        else:
            yield part.text


def _value(words: tuple[str, ...], dot: Any, root: Any) -> Any:
    if not words:
        raise UsageError("template: :1: missing value for command")
    name, *arguments = words
    if name in ("json", "len", "index"):
        values = [_value((word,), dot, root) for word in arguments]
        if not values:
            raise UsageError(f"template: :1: wrong number of args for {name}")
        return _call(name, values)
    if arguments:
        raise UsageError(f'template: :1: function "{name}" not defined')
    if name.startswith('"'):
        return json.loads(name)
    if name.isdigit():
        return int(name)
    if not name.startswith((".", "$")):
        raise UsageError(f'template: :1: function "{name}" not defined')
    value = root if name.startswith("$") else dot
    for field in filter(None, name.removeprefix("$").split(".")):
        if not isinstance(value, dict) or field not in value:
            raise UsageError(
                f'template: :1:2: executing "" at <{name}>: map has no entry for key "{field}"'
            )
        value = value[field]
    return value


def _call(name: str, values: list[Any]) -> Any:
    if name == "json":
        return json.dumps(values[0], separators=(",", ":"), ensure_ascii=False)
    if name == "len":
        return len(values[0])
    found, *keys = values
    for key in keys:
        try:
            found = found[key]
        except (KeyError, IndexError, TypeError):
            return None
    return found


def go_text(value: Any) -> str:
    """A value as Go prints it."""
    match value:
        case None:
            return "<no value>"
        case bool():
            return str(value).lower()
        case dict():
            pairs = " ".join(f"{key}:{go_text(value[key])}" for key in sorted(value))
            return f"map[{pairs}]"
        case list() | tuple():
            return f"[{' '.join(map(go_text, value))}]"
    return str(value)
