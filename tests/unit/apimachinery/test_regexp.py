"""Go's regular expressions: its syntax and errors, Python's results, and a limit of effort."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.kube.apimachinery.regexp import (
    Effort,
    RegexpError,
    TooCostlyError,
    parse,
    search,
)

STEPS = 40_000


def matches(expression: str, text: str) -> bool:
    return search(expression, text, Effort(STEPS))


@pytest.mark.parametrize(
    ("expression", "fits", "fits_not"),
    [
        ("^a$", "a", "a\n"),
        ("(?m)^b$", "a\nb\nc", "ab"),
        (r"^\d+$", "12", "\u0661"),
        (r"^[\w.-]+$", "a_1.-", "é"),
        (r"^[^\W\d]$", "a", "1"),
        (r"^\pL\p{Lu}\P{L}$", "éÉ1", "Éé1"),
        ("^[[:alpha:]][[:^digit:]]$", "ab", "a1"),
        (r"^\x41\x{e9}\101\n$", "AéA\n", "A"),
        (r"^\Qa.b\E+$", "a.bb", "axb"),
        ("(?i)^straSSe$", "STRASSE", "straße"),
        ("(?i:a)b", "Ab", "AB"),
        ("^(?:a|(?P<name>b)|)$", "", "c"),
        ("^a{2,3}$", "aaa", "aaaa"),
        ("^a{,3}$", "a{,3}", "a"),
        ("^[]a-]$", "]", "b"),
        (r"\bweb\b", "a web.", "webs"),
        ("^.$", "x", "\n"),
        ("(?s)^.$", "\n", ""),
    ],
)
def test_it_reads_what_go_reads(expression: str, fits: str, fits_not: str) -> None:
    assert matches(expression, fits)
    assert not matches(expression, fits_not)


@pytest.mark.parametrize(
    ("expression", "error"),
    [
        ("a(b", "missing closing ): `a(b`"),
        ("a)b", "unexpected ): `a)b`"),
        ("[a", "missing closing ]: `[a`"),
        ("*a", "missing argument to repetition operator: `*`"),
        ("a**", "invalid nested repetition operator: `**`"),
        ("a{1001}", "invalid repeat count: `{1001}`"),
        ("(?!a)", "invalid or unsupported Perl syntax: `(?!`"),
        ("[z-a]", "invalid character class range: `z-a`"),
        (r"(a)\1", r"invalid escape sequence: `\1`"),
        ("a\\", "trailing backslash at end of expression: ``"),
    ],
)
def test_it_refuses_what_go_refuses(expression: str, error: str) -> None:
    with pytest.raises(RegexpError) as found:
        parse(expression)
    assert str(found.value) == f"error parsing regexp: {error}"


@pytest.mark.parametrize(
    "expression", ["(a*)*b", r"^(\w+\s?)*$!", "(a+a+)+b", "(a?){40}a{40}b", "(.*a){20}b"]
)
def test_many_ways_to_match_are_no_effort(expression: str) -> None:
    assert not matches(expression, "a" * 30_000)


@pytest.mark.parametrize(
    "expression", ["[ab]*a[ab]{900}c", "((a{1000}){1000}){1000}", "((){1000}){1000}", "a" * 20_000]
)
def test_what_takes_too_many_steps_ends(expression: str) -> None:
    with pytest.raises(TooCostlyError):
        matches(expression, "ab" * 15_000)


ATOMS = st.sampled_from(["a", "b", "[ab]", "[^a]", ".", "[a-b0-9]", r"\.", "(?:a|b)", "^", r"\b"])
TIMES = st.sampled_from(["", "", "?", "*", "+", "{2}", "{1,2}", "{0}", "{2,}", "*?"])


def joined(parts: st.SearchStrategy[str]) -> st.SearchStrategy[str]:
    several = st.lists(parts, min_size=1, max_size=3)
    group = st.tuples(several.map("|".join), TIMES).map(lambda it: f"({it[0]}){it[1]}")
    return group | several.map("".join)


EXPRESSIONS = st.recursive(ATOMS, joined, max_leaves=6)


@given(EXPRESSIONS, st.text("ab.\n1", max_size=8), st.booleans())
def test_it_finds_what_python_finds(expression: str, text: str, whole: bool) -> None:
    here, there = (f"^(?:{expression})$", rf"^(?:{expression})\Z") if whole else (expression,) * 2
    assert search(here, text, Effort(10**6)) == (re.search(there, text) is not None)
