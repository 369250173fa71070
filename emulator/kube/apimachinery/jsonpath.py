"""JSONPath templates of ``-o jsonpath=…``: text with expressions in braces.

Supported are fields, indices, slices, ``*``, ``..``, lists of names, filters ``?(@.a=="b")``,
``range … end`` and quoted text.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

_STEP: Final = re.compile(
    r"""\.\.(?P<deep>[\w*-]*) | \.?\[(?P<inside>(?:[^\]"']|"[^"]*"|'[^']*')*)\]
    | \.(?P<field>(?:\\.|[^\s.\[\]{}=!<>()])+)""",
    re.VERBOSE,
)
_FILTER: Final = re.compile(
    r"\?\(\s*@(?P<path>[^=!<>]*?)\s*(?:(?P<operator>==|!=|<=|>=|<|>)\s*(?P<value>.+?))?\s*\)"
)
_CONDITION: Final = re.compile(
    r"""['"]? (?: \{(?P<braced>[^{}]+)\} | (?P<bare>(?:\[[^\]]*\]|[^{}=\['"])+) ) ['"]?
    (?: = ['"]? (?P<value>[^='"].*?) ['"]* )?""",
    re.VERBOSE,
)
_COMPARE: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "==": lambda left, right: bool(left == right),
    "!=": lambda left, right: bool(left != right),
    "<": lambda left, right: bool(left < right),
    "<=": lambda left, right: bool(left <= right),
    ">": lambda left, right: bool(left > right),
    ">=": lambda left, right: bool(left >= right),
}


class _Part(NamedTuple):
    """Text, an expression, or the body of a range over an expression."""

    text: str = ""
    path: str | None = None
    body: tuple[_Part, ...] | None = None


def render(template: str, obj: Any) -> str:
    """The template's text for an object; raises UsageError."""
    tokens = list(_tokens(template))
    parts, left = _parse(tokens, nested=False)
    assert not left
    return _render(parts, obj, obj)


def values(path: str, obj: Any) -> list[Any]:
    """What an expression such as ``.status.podIP`` selects."""
    return _walk(path.strip().removeprefix("$"), [obj])


def split_condition(text: str) -> tuple[str, str]:
    """Return the expression and the value ("": any) of ``wait --for=jsonpath=TEXT``.

    The braces are optional, and quotes that no shell has removed are ignored.  Raises UsageError.
    """
    found = _CONDITION.fullmatch(text)
    if found is None:
        raise UsageError(f"jsonpath must have the form {{PATH}} or {{PATH}}=VALUE, got {text!r}")
    return found["braced"] or found["bare"], found["value"] or ""


def shown(value: Any) -> str:
    """A value in the output."""
    if isinstance(value, str):
        return value
    return json.dumps(value, separators=(",", ":"), sort_keys=True, ensure_ascii=False)


def _tokens(template: str) -> Iterator[tuple[bool, str]]:
    """Pieces of the template: (is an expression, text)."""
    at = 0
    for found in re.finditer(r"""\{((?:[^{}"']|"(?:\\.|[^"])*"|'(?:\\.|[^'])*')*)\}""", template):
        if found.start() > at:
            yield False, template[at : found.start()]
        yield True, found.group(1).strip()
        at = found.end()
    if "{" in template[at:]:
        raise UsageError(f"error parsing jsonpath {template}, unclosed action")
    if at < len(template):
        yield False, template[at:]


def _parse(
    tokens: list[tuple[bool, str]], *, nested: bool
) -> tuple[tuple[_Part, ...], list[tuple[bool, str]]]:
    parts: list[_Part] = []
    while tokens:
        (is_expression, text), tokens = tokens[0], tokens[1:]
        if not is_expression:
            parts.append(_Part(text))
        elif text == "end":
            if not nested:
                raise UsageError("error parsing jsonpath: not in range")
            return tuple(parts), tokens
        elif text.startswith("range"):
            body, tokens = _parse(tokens, nested=True)
            parts.append(_Part(path=text.removeprefix("range").strip(), body=body))
        elif text[:1] in ("'", '"'):
            parts.append(_Part(_unquote(text)))
        else:
            parts.append(_Part(path=text))
    if nested:
        raise UsageError("error parsing jsonpath: unclosed range")
    return tuple(parts), tokens


def _unquote(text: str) -> str:
    try:
        return str(json.loads(f'"{text[1:-1]}"')) if text[0] == '"' else text[1:-1]
    except ValueError:
        raise UsageError(f"error parsing jsonpath: invalid text {text}") from None


def _render(parts: tuple[_Part, ...], root: Any, here: Any) -> str:
    out = ""
    for part in parts:
        if part.path is None:
            out += part.text
            continue
        start = root if part.path.startswith("$") else here
        found = values(part.path.removeprefix("@"), start)
        if part.body is None:
            out += " ".join(map(shown, found))
        else:
            out += "".join(_render(part.body, root, each) for each in found)
    return out


def _walk(path: str, found: list[Any]) -> list[Any]:
    at = 0
    if path and path[0] not in ".[":
        path = f".{path}"
    while at < len(path):
        step = _STEP.match(path, at)
        if step is None:
            if path[at:] in (".", ""):
                break
            raise UsageError(f"error parsing jsonpath: unrecognized character in {path[at:]!r}")
        at = step.end()
        if step["deep"] is not None:
            found = [each for value in found for each in _deep(value, step["deep"])]
        elif step["field"] is not None:
            name = re.sub(r"\\(.)", r"\1", step["field"])
            found = [each for value in found for each in _field(value, name)]
        else:
            found = [each for value in found for each in _index(value, step["inside"].strip())]
    return found


def _field(value: Any, name: str) -> Iterator[Any]:
    if name == "*":
        yield from _members(value)
    elif isinstance(value, dict) and name in value:
        yield value[name]


def _members(value: Any) -> Iterator[Any]:
    if isinstance(value, dict):
        yield from (value[key] for key in sorted(value))
    elif isinstance(value, list):
        yield from value


def _deep(value: Any, name: str) -> Iterator[Any]:
    yield from _field(value, name) if name else (value,)
    for each in _members(value):
        yield from _deep(each, name)


def _index(value: Any, inside: str) -> Iterator[Any]:
    if inside.startswith("?"):
        condition = _FILTER.fullmatch(inside)
        if condition is None:
            raise UsageError(f"error parsing jsonpath: invalid filter {inside}")
        yield from (each for each in _members(value) if _passes(each, condition))
    elif inside == "*":
        yield from _members(value)
    elif inside[:1] in ("'", '"'):
        names = re.findall(r"""'([^']*)'|"([^"]*)\"""", inside)
        for single, double in names:
            yield from _field(value, single or double)
    elif isinstance(value, list):
        yield from _elements(value, inside)


def _elements(value: list[Any], inside: str) -> Iterator[Any]:
    try:
        if ":" in inside:
            yield from value[slice(*(int(each) if each else None for each in inside.split(":")))]
            return
        # As in kubectl, "[]" selects the first element.
        for number in map(int, (inside or "0").split(",")):
            if not -len(value) <= number < len(value):
                raise UsageError(
                    f"error executing jsonpath: array index out of bounds: index {number}, "
                    f"length {len(value)}"
                )
            yield value[number]
    except ValueError:
        raise UsageError(f"error parsing jsonpath: invalid array index {inside}") from None


def _passes(value: Any, condition: re.Match[str]) -> bool:
    found = _walk(condition["path"].strip(), [value])
    if condition["operator"] is None:
        return bool(found)
    text = condition["value"]
    try:
        wanted = _unquote(text) if text[0] in "'\"" else json.loads(text)
    except ValueError:
        wanted = text
    try:
        return bool(found) and _COMPARE[condition["operator"]](found[0], wanted)
    except TypeError:
        return False
