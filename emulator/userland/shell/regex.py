"""POSIX basic and extended regular expressions, translated to Python's syntax.

Alternation works as in Python: the first match wins, not the longest.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.patterns import Pattern
from podwire.emulator.userland.shell.language.patterns import CLASSES

_SET = re.compile(r"\[(\^?)(\]?(?:\[:[a-z]+:\]|[^\]])*)\]", re.DOTALL)
_SET_ITEM = re.compile(r"\[:([a-z]+):\]|(\\[ntr/\\])|(.)", re.DOTALL)
_BOUNDS = re.compile(r"\{(\d*)(,?)(\d*)(\\?)\}")
_ESCAPES: Final = {
    "<": r"\b(?=\w)", ">": r"\b(?<=\w)", "w": r"\w", "W": r"\W", "s": r"\s", "S": r"\S", "b": r"\b",
    "B": r"\B", "n": r"\n", "t": r"\t", "r": r"\r", "f": r"\f", "v": r"\v", "a": r"\a",
    "`": r"\A", "'": r"\Z",
}  # fmt: skip


@lru_cache(256)
def compile_posix(
    pattern: str, *, extended: bool, ignore_case: bool = False, multiline: bool = False
) -> Pattern:
    """Compile a regular expression; an invalid one is a UsageError."""
    flags = re.IGNORECASE if ignore_case else re.NOFLAG
    if multiline:
        flags |= re.MULTILINE
    text = translate(pattern, extended=extended, end="$" if multiline else r"\Z")
    try:
        return Pattern(text, flags)
    except re.error as error:
        raise UsageError(f"bad regex '{pattern}': {error}") from None


def translate(pattern: str, *, extended: bool, end: str = r"\Z") -> str:
    """The same expression in Python's syntax; ``end`` is what ``$`` becomes."""
    out: list[str] = []
    at = 0
    # Whether nothing comes before, which a ``*`` could repeat, and whether the last part repeats.
    is_start, repeats = True, False
    while at < len(pattern):
        char = pattern[at]
        at += 1
        was_start, is_start = is_start, False
        escaped = char == "\\" and at < len(pattern)
        if escaped:
            char = pattern[at]
            at += 1
        is_operator = char in "(){}|+?" and escaped != extended
        if is_operator and char == "{":
            bounds = _BOUNDS.match(pattern, at - 1)
            if bounds and (bounds[1] or bounds[3]) and not was_start:
                at = bounds.end()
                if not repeats:
                    out.append(f"{{{bounds[1] or '0'}{bounds[2]}{bounds[3]}}}")
                repeats = True
                continue
            is_operator = False
        if (is_operator and char in "+?") or (char == "*" and not escaped):
            if was_start:
                out.append("\\" + char)
            elif not repeats:
                out.append(char)
            else:
                out[-1] = "*"
            repeats = not was_start
            continue
        repeats = False
        if is_operator and char in "(|":
            out.append(char)
            is_start = True
        elif is_operator and char == ")":
            out.append(char)
        elif escaped:
            if char.isdigit() and char != "0":
                out.append(f"(?:\\{char})")
            else:
                out.append(_ESCAPES.get(char) or re.escape(char))
        elif char == "[" and (found := _SET.match(pattern, at - 1)):
            out.append(_set(found[2], negated=bool(found[1])))
            at = found.end()
        elif char == "^" and (extended or was_start):
            out.append("^")
            is_start = True
        elif char == "$" and (
            extended or at == len(pattern) or pattern[at : at + 2] in (r"\)", r"\|")
        ):
            out.append(end)
        elif char == ".":
            out.append(r"[\s\S]")
        else:
            out.append(re.escape(char))
    return "".join(out)


def _set(items: str, *, negated: bool) -> str:
    """A bracket expression; of its escapes, only those that tools add have a meaning."""
    out: list[str] = []
    found = _SET_ITEM.findall(items)
    for index, (name, escape, plain) in enumerate(found):
        if name:
            if name not in CLASSES:
                raise UsageError(f"invalid character class '{name}'")
            out.append(CLASSES[name])
        elif escape:
            out.append(escape)
        elif plain == "-" and 0 < index < len(found) - 1 and not found[index - 1][0]:
            out.append("\\-" if out[-1] == "-" else "-")
        else:
            out.append(re.escape(plain))
    return f"[{'^' if negated else ''}{''.join(out)}]"
