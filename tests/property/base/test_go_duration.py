"""The one parser of Go durations, in seconds and in CEL's exact nanoseconds."""

from __future__ import annotations

import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from podwire.emulator.base.go.durations import format_duration, parse_duration_s
from podwire.emulator.kube.apimachinery.cel.values import parse_duration

GRAMMAR = re.compile(r"[-+]?(0|((\d+(\.\d*)?|\.\d+)(ns|us|µs|ms|s|m|h))+)", re.ASCII)
TOKENS = st.sampled_from([*"+-.015 smhdµ\N{ARABIC-INDIC DIGIT ONE}", "ms", "ns", "us", "1s"])


@given(st.integers(-(10**15), 10**15))
def test_a_formatted_duration_parses_to_its_value(ns: int) -> None:
    text = format_duration(ns / 10**9)
    assert parse_duration(text) == ns
    assert parse_duration_s(text) == pytest.approx(ns / 10**9, abs=1e-10)


@given(st.lists(TOKENS, max_size=6).map("".join))
@example("--5s")
@example("-0")
@example("1.h.5m")
def test_only_gos_grammar_is_accepted(text: str) -> None:
    assert (parse_duration_s(text) is not None) == bool(GRAMMAR.fullmatch(text))
