"""Reads Go's syntax of regular expressions; errors have Go's words.

Sources: regexp/syntax (doc.go, parse.go).  Names of scripts, such as ``\\p{Greek}``, are not known.
"""

from __future__ import annotations

import re
import string
import sys
from typing import Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.regexp.tree import All, Any, Chars, Node, Place, Repeat

# As in Go, which also limits what nested ones multiply to.
MAX_REPEAT: Final = 1000
# Groups in groups; Go's limit is 1000.
MAX_DEPTH: Final = 100
MAX_CODE_DIGITS: Final = 8
_DIGIT: Final = Chars((("0", "9"),))
_SPACE: Final = Chars((("\t", "\n"), ("\f", "\r"), (" ", " ")))
_WORD: Final = Chars((("0", "9"), ("A", "Z"), ("a", "z"), ("_", "_")))
_PERL: Final = {"d": _DIGIT, "s": _SPACE, "w": _WORD}
_CONTROL: Final = {"a": "\a", "f": "\f", "t": "\t", "n": "\n", "r": "\r", "v": "\v"}
_POSIX: Final = {
    "alnum": Chars((("0", "9"), ("A", "Z"), ("a", "z"))),
    "alpha": Chars((("A", "Z"), ("a", "z"))),
    "ascii": Chars((("\0", "\x7f"),)),
    "blank": Chars((("\t", "\t"), (" ", " "))),
    "cntrl": Chars((("\0", "\x1f"), ("\x7f", "\x7f"))),
    "digit": _DIGIT,
    "graph": Chars((("!", "~"),)),
    "lower": Chars((("a", "z"),)),
    "print": Chars(((" ", "~"),)),
    "punct": Chars((("!", "/"), (":", "@"), ("[", "`"), ("{", "~"))),
    "space": Chars((("\t", "\r"), (" ", " "))),
    "upper": Chars((("A", "Z"),)),
    "word": _WORD,
    "xdigit": Chars((("0", "9"), ("A", "F"), ("a", "f"))),
}
_CATEGORIES: Final = re.compile("C[cfos]?|L[lmotu]?|M[cen]?|N[dlo]?|P[cdefios]?|S[ckmo]?|Z[lps]?")


class RegexpError(UsageError):
    """An expression that Go refuses, or that this reader does not know."""

    def __init__(self, problem: str, where: str) -> None:
        super().__init__(f"error parsing regexp: {problem}: `{where}`")


class _Flags(NamedTuple):
    i: bool = False
    m: bool = False
    s: bool = False


def parse(text: str) -> Node:
    """Read an expression; RegexpError."""
    reader = _Reader(text)
    found = reader.alternatives(_Flags(), 0)
    if reader.at < len(text):
        raise RegexpError("unexpected )", text)
    return found


def _one(char: str, flags: _Flags) -> Chars:
    return Chars(((char, char),), ignores_case=flags.i)


class _Reader:
    def __init__(self, text: str) -> None:
        self._text = text
        self.at = 0

    def _take(self, expected: str) -> bool:
        if self._text.startswith(expected, self.at):
            self.at += len(expected)
            return True
        return False

    def _next(self) -> str:
        if self.at >= len(self._text):
            raise RegexpError("trailing backslash at end of expression", "")
        self.at += 1
        return self._text[self.at - 1]

    def alternatives(self, flags: _Flags, depth: int) -> Node:
        if depth > MAX_DEPTH:
            raise RegexpError("expression nests too deeply", self._text)
        found: list[Node] = []
        parts: list[Node] = []
        while self.at < len(self._text) and self._text[self.at] != ")":
            if self._take("|"):
                found.append(All(tuple(parts)))
                parts = []
            elif self._take("(?"):
                flags = self._special_group(flags, depth, parts)
            elif self._take("("):
                parts.append(self._group(flags, depth))
            elif self._take(r"\Q"):
                literal, _, _ = self._text[self.at :].partition(r"\E")
                self.at += len(literal) + 2
                parts += [_one(char, flags) for char in literal]
            else:
                self._repeatable(flags, parts)
        if not found:
            return All(tuple(parts))
        return Any((*found, All(tuple(parts))))

    def _group(self, flags: _Flags, depth: int) -> Node:
        found = self.alternatives(flags, depth + 1)
        if not self._take(")"):
            raise RegexpError("missing closing )", self._text)
        return found

    def _special_group(self, flags: _Flags, depth: int, parts: list[Node]) -> _Flags:
        """Read what follows ``(?``; return the flags for the rest of the group around it."""
        begin = self.at - 2
        if self._take("P<") or self._take("<"):
            name, closing, _ = self._text[self.at :].partition(">")
            if not closing or not name or set(name) - set(string.ascii_letters + "0123456789_"):
                raise RegexpError("invalid named capture", self._text[begin:])
            self.at += len(name) + 1
            parts.append(self._group(flags, depth))
            return flags
        values, on = flags._asdict(), True
        while self.at < len(self._text):
            char = self._next()
            if char == ")":
                return _Flags(**values)
            if char == ":":
                parts.append(self._group(_Flags(**values), depth))
                return flags
            if char == "-" and on:
                on = False
            elif char in values:
                values[char] = on
            elif char != "U":  # which of several matches is preferred does not matter
                break
        raise RegexpError("invalid or unsupported Perl syntax", self._text[begin : self.at])

    def _repeatable(self, flags: _Flags, parts: list[Node]) -> None:
        begin = self.at
        times = self._times()
        if times is None:
            parts.append(self._single(flags))
            return
        operator = self._text[begin : self.at]
        if not parts:
            raise RegexpError("missing argument to repetition operator", operator)
        self._take("?")
        again = self.at
        if self._times() is not None:
            where = self._text[begin : self.at]
            raise RegexpError("invalid nested repetition operator", where)
        self.at = again
        low, high = times
        if max(low, high or 0) > MAX_REPEAT or (high is not None and high < low):
            raise RegexpError("invalid repeat count", operator)
        parts[-1] = Repeat(parts[-1], low, high)

    def _times(self) -> tuple[int, int | None] | None:
        """Read a repetition operator; None if there is none."""
        for operator, times in (("*", (0, None)), ("+", (1, None)), ("?", (0, 1))):
            if self._take(operator):
                return times
        if not self._text.startswith("{", self.at):
            return None
        inner, closing, _ = self._text[self.at + 1 : self.at + 24].partition("}")
        low, comma, high = inner.partition(",")
        if not closing or not _is_number(low) or (high and not _is_number(high)):
            return None  # it stands for itself
        self.at += len(inner) + 2
        return int(low), int(high) if high else None if comma else int(low)

    def _single(self, flags: _Flags) -> Node:
        char = self._next()
        if char == "[":
            return self._set(flags)
        if char == ".":
            return Chars(() if flags.s else (("\n", "\n"),), negated=True)
        if char in "^$":
            return Place(char if flags.m else {"^": "A", "$": "z"}[char])
        if char != "\\":
            return _one(char, flags)
        if self._text[self.at : self.at + 1] in tuple("AzbB"):
            return Place(self._next())
        return self._escaped(flags)

    def _escaped(self, flags: _Flags) -> Chars:
        """A character or set after a backslash."""
        begin = self.at - 1
        char = self._next()
        if char in _CONTROL:
            return _one(_CONTROL[char], flags)
        if char.lower() in _PERL:
            return Chars(others=(_PERL[char.lower()],), negated=char.isupper())
        if char in "pP":
            return self._category(char == "P", begin)
        code = self._code(char)
        if code is not None:
            return _one(chr(code), flags)
        if not char.isalnum() and char.isascii():
            return _one(char, flags)
        raise RegexpError("invalid escape sequence", self._text[begin : self.at])

    def _code(self, char: str) -> int | None:
        """The character that ``\\x7F``, ``\\x{10FFFF}`` or ``\\123`` stands for."""
        octal = set("01234567")
        if char == "x":
            if self._take("{"):
                digits, _, _ = self._text[self.at :].partition("}")
                self.at += len(digits) + 1
            else:
                digits = self._text[self.at : self.at + 2].ljust(2)
                self.at += 2
            is_hex = bool(digits) and not set(digits) - set(string.hexdigits)
            code = (
                int(digits, 16) if is_hex and len(digits) <= MAX_CODE_DIGITS else sys.maxunicode + 1
            )
            return code if code <= sys.maxunicode else None
        # A single digit would refer to a group, which Go does not know.
        follows = self._text[self.at : self.at + 1]
        if char == "0" or (char in octal and follows and follows in octal):
            while len(char) < 3 and self._text[self.at : self.at + 1] in octal:
                char += self._next()
            return int(char, 8)
        return None

    def _category(self, negated: bool, begin: int) -> Chars:
        name = self._next()
        if name == "{":
            name, _, _ = self._text[self.at :].partition("}")
            self.at += len(name) + 1
        if name.startswith("^"):
            name, negated = name[1:], not negated
        if not _CATEGORIES.fullmatch(name):
            raise RegexpError("invalid character class range", self._text[begin : self.at])
        return Chars(categories=(name,), negated=negated)

    def _set(self, flags: _Flags) -> Chars:
        begin = self.at - 1
        negated = self._take("^")
        ranges: list[tuple[str, str]] = []
        others: list[Chars] = []
        is_first = True
        while is_first or not self._take("]"):
            if self.at >= len(self._text):
                raise RegexpError("missing closing ]", self._text[begin:])
            is_first = False
            if self._text.startswith("[:", self.at) and ":]" in self._text[self.at :]:
                others.append(self._posix())
                continue
            low = self._member(flags)
            if low.categories or low.others or low.negated:
                others.append(low)
                continue
            first = last = low.ranges[0][0]
            follows = self._text[self.at : self.at + 2]
            if follows[:1] == "-" and follows not in ("-", "-]"):
                where = self.at - 1
                self.at += 1
                high = self._member(flags)
                if not high.ranges or high.ranges[0][0] < first:
                    raise RegexpError("invalid character class range", self._text[where : self.at])
                last = high.ranges[0][0]
            ranges.append((first, last))
        return Chars(tuple(ranges), (), tuple(others), negated, flags.i)

    def _member(self, flags: _Flags) -> Chars:
        char = self._next()
        return self._escaped(flags) if char == "\\" else _one(char, flags)

    def _posix(self) -> Chars:
        name, _, _ = self._text[self.at + 2 :].partition(":]")
        found = _POSIX.get(name.removeprefix("^"))
        if found is None:
            raise RegexpError("invalid character class range", f"[:{name}:]")
        self.at += len(name) + 4
        return Chars(others=(found,), negated=name.startswith("^"))


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdigit()
