"""Go's regular expressions: syntax, errors, results and limits."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.go.regexp import RegexpError, TooCostlyError, compile_regexp
from podwire.emulator.kube.apimachinery.kinds.apiextensions.definitionschema import check_structure


def matches(expression: str, text: str) -> bool:
    return compile_regexp(expression).matches(text)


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
        (r"^\p{Greek}+$", "αβ", "ab"),
        (r"^[\p{L}\p{N}_.:/=+@-]{1,256}$", "é" * 256, "é" * 257),
        (r"^\\C\Q\C\E$", r"\C\C", "C"),
        ("^.$", "\udcff", ""),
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
        (r"a\C", r"invalid escape sequence: `\C`"),
        (r"\p{Nope}", r"invalid character class range: `\p{Nope}`"),
        ("(?P<a-b>c)", "invalid named capture: `(?P<a-b>`"),
        ("(a{1000}){1000}", "invalid repeat count: `{1000}`"),
        ("a\\", "trailing backslash at end of expression: ``"),
    ],
)
def test_it_rejects_what_go_rejects_and_logs_nothing(
    expression: str, error: str, capfd: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(RegexpError) as found:
        compile_regexp(expression)
    assert str(found.value) == f"error parsing regexp: {error}"
    assert capfd.readouterr().err == ""
    (invalid,) = check_structure({"type": "string", "pattern": expression}, "s", "field")
    assert str(invalid).endswith(f"must be a valid regular expression, but isn't: {found.value}")


@pytest.mark.parametrize(
    "expression", ["(a*)*b", r"^(\w+\s?)*$!", "(a+a+)+b", "(a?){40}a{40}b", "(.*a){20}b"]
)
def test_ambiguous_patterns_do_not_backtrack(expression: str) -> None:
    assert not matches(expression, "a" * 30_000)


@pytest.mark.parametrize(
    "expression", ["[ab]*a[ab]{900}c", r"\pL{1000}\pL{1000}", "a" * 20_000], ids=range(3)
)
def test_costly_patterns_and_searches_are_rejected(expression: str) -> None:
    with pytest.raises(TooCostlyError):
        matches(expression, "ab" * 100_000)


def test_repeated_scans_of_a_long_input_are_limited() -> None:
    with pytest.raises(TooCostlyError):
        list(compile_regexp("a").find_all("a" * 1_000_000))


@pytest.mark.parametrize(
    ("expression", "text", "found"),
    [("a*", "baaab", ["", "aaa", ""]), ("", "aé", ["", "", ""]), (r"\pL", "1é2", ["é"])],
)
def test_it_finds_all_matches_as_go_does(expression: str, text: str, found: list[str]) -> None:
    assert list(compile_regexp(expression).find_all(text)) == found


def test_a_group_that_did_not_match_is_empty() -> None:
    assert compile_regexp("(a)|(é)").find("xé") == ["é", "", "é"]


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
    assert matches(here, text) == (re.search(there, text) is not None)
