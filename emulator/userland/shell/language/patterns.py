"""Glob patterns with ``*``, ``?`` and ``[…]``, for strings and file names.

A backslash escapes the next character.  Matching time grows with the length of the string, not
with the number of stars.
"""

from __future__ import annotations

import posixpath
import re
from functools import lru_cache
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import Files

# The limit of the names a pattern expands to; real shells fail at the size of an argument list.
MAX_NAMES: Final = 20_000
CLASSES: Final = {
    "alnum": "0-9A-Za-z", "alpha": "A-Za-z", "blank": " \\t", "digit": "0-9", "lower": "a-z",
    "punct": "!-/:-@\\[-`{-~", "space": "\\s", "upper": "A-Z", "xdigit": "0-9A-Fa-f",
    "cntrl": "\\x00-\\x1f\\x7f", "graph": "!-~", "print": " -~",
}  # fmt: skip
_SET = re.compile(r"\[([!^]?+)(\]?+(?:\[:[a-z]+:\]|\\.|[^\]\\])*)\]", re.DOTALL)
_SET_ITEM = re.compile(r"\[:([a-z]+):\]|\\?(.)(?:-\\?(.))?", re.DOTALL)
_MAGIC = re.compile(rf"\\.|([*?]|{_SET.pattern})", re.DOTALL)
_SPECIAL = re.compile(r"([*?\[\]\\!^-])")


def quote(text: str) -> str:
    """The pattern that matches only this text."""
    return _SPECIAL.sub(r"\\\1", text)


def unquote(pattern: str) -> str:
    """The text of a pattern without stars."""
    return re.sub(r"\\(.)", r"\1", pattern, flags=re.DOTALL)


def has_magic(pattern: str) -> bool:
    """True unless it matches only its own text; a ``[`` without its ``]`` is not special."""
    return any(found[1] for found in _MAGIC.finditer(pattern))


def character_set(items: str, *, negated: bool) -> str:
    """The regular expression of a bracket expression's inside."""
    out = ""
    for name, first, last in _SET_ITEM.findall(items):
        if name:
            out += CLASSES.get(name, "")
        elif first <= (last or first):  # a reversed range is empty
            out += f"{re.escape(first)}-{re.escape(last or first)}"
    if not out:
        return "." if negated else "(?!)"
    return f"[{'^' if negated else ''}{out}]"


@lru_cache(256)
def _elements(pattern: str) -> tuple[str, ...]:
    """A regular expression for each character, ``*`` for a star."""
    found: list[str] = []
    at = 0
    while at < len(pattern):
        char = pattern[at]
        at += 1
        if char == "*":
            if found[-1:] != ["*"]:
                found.append("*")
        elif char == "?":
            found.append(".")
        elif char == "[" and (each := _SET.match(pattern, at - 1)):
            found.append(character_set(each[2], negated=bool(each[1])))
            at = each.end()
        elif char == "\\" and at < len(pattern):
            found.append(re.escape(pattern[at]))
            at += 1
        else:
            found.append(re.escape(char))
    return tuple(found)


@lru_cache(256)
def _compiled(
    pattern: str, *, longest: bool, mirrored: bool = False, whole: bool = False
) -> re.Pattern[str]:
    elements = _elements(pattern)
    pieces = [""]
    for each in reversed(elements) if mirrored else elements:
        if each == "*":
            pieces.append("")
        else:
            pieces[-1] += each
    text = pieces[0]
    # Each star but the last takes as little as it can, which leaves most for the others.
    text += "".join(f"(?>.*?{each})" for each in pieces[1:-1])
    if len(pieces) > 1:
        text += f"{'.*' if longest else '.*?'}{pieces[-1]}"
    return re.compile(text + (r"\Z" if whole else ""), re.DOTALL)


def matches(pattern: str, text: str) -> bool:
    """True if the whole text matches."""
    return _compiled(pattern, longest=True, whole=True).match(text) is not None


def without_prefix(pattern: str, text: str, *, longest: bool) -> str:
    """The text without the part at its beginning that matches."""
    found = _compiled(pattern, longest=longest).match(text)
    return text[found.end() :] if found else text


def without_suffix(pattern: str, text: str, *, longest: bool) -> str:
    """The text without the part at its end that matches."""
    found = _compiled(pattern, longest=longest, mirrored=True).match(text[::-1])
    return text[: len(text) - found.end()] if found else text


def replace(pattern: str, text: str, replacement: str, where: str) -> str:
    """Replace the first match; ``where``: ``/`` all, ``#`` at the beginning, ``%`` at the end."""
    if where == "%":
        rest = without_suffix(pattern, text, longest=True)
        ends = len(rest) < len(text) or matches(pattern, "")
        return rest + replacement if ends else text
    expression = _compiled(pattern, longest=True)
    if where == "#":
        found = expression.match(text)
        return replacement + text[found.end() :] if found else text
    count = 0 if where == "/" and not matches(pattern, "") else 1
    return expression.sub(lambda _: replacement, text, count=count) if pattern else text


def expand_names(files: Files, directory: str, pattern: str) -> list[str]:
    """Return the sorted matches, or [] above MAX_NAMES; relative paths start at ``directory``."""
    found = [""]
    components = re.split("(/+)", pattern)
    for index, component in enumerate(components):
        if component.startswith("/") or not component:
            found = [each + component for each in found]
        elif not has_magic(component):
            name = unquote(component)
            found = [
                each + name
                for each in found
                if files.exists(posixpath.join(directory, each + name))
            ]
        else:
            followed = index + 1 < len(components)
            found = [
                each + name
                for each in found
                for name in _names(files, posixpath.join(directory, each), component)
                if not followed or files.is_dir(posixpath.join(directory, each + name))
            ]
        if len(found) > MAX_NAMES:
            return []
    return sorted(found)


def _names(files: Files, directory: str, pattern: str) -> list[str]:
    if not files.is_dir(directory):
        return []
    hidden = pattern.startswith((".", "\\."))
    names = files.listdir(directory)
    return [name for name in names if (hidden or name[0] != ".") and matches(pattern, name)]
