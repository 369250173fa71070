"""The literal starts and the examples of regular expressions."""

from __future__ import annotations

import itertools
import random

import pytest

from podwire.emulator.base.go.regexp import TooCostlyError
from podwire.emulator.kube.gateway.expressions import (
    example,
    expression_error,
    literal_start,
    matches_whole,
)
from podwire.emulator.kube.gateway.matching import Matcher, Request
from tests.support.gateway_snapshots import attached
from tests.support.gateways import gateway, listener, regex, route


@pytest.mark.parametrize(
    ("expression", "start", "value"),
    [
        ("^/users/[0-9]+$", "/users/", "/users/1"),
        (r"/a\.b/(x|yy)/\w{2,5}", "/a.b/", "/a.b/x/aa"),
        ("/items?/.*", "/item", "/item/"),
        ("/(a)|/b", "", "/a"),
        ("/a[|](?:b|c)+?", "/a", "/a|b"),
        ("(?i)/api", "", "/api"),
        (r"/(?P<id>[[:upper:]]\x2f)(?s:.){0}\Q|(\E", "/", "/A/|("),
        (r"v\d\b", "v", "v1"),
        (r"[^]a1]\pL\101", "", "AaA"),
        (r"a\bb", "a", None),
        (r"\p{Greek}", "", None),
        ("a{1000}b{1000}c{49}", "", None),
        ("/a/(", "/a/", None),
    ],
)
def test_literal_starts_and_examples(expression: str, start: str, value: str | None) -> None:
    assert (literal_start(expression), example(expression)) == (start, value)


PIECES = (
    *"aaaabb??*+|().^$",
    *("{0}", "{2}", "{,", "(?i)", "(?:", "[a|]", "[^(]", "[]a]", r"\Q", r"\E", r"\|", r"\x61"),
)
VALUES = ["".join(chars) for size in range(4) for chars in itertools.product("abA|", repeat=size)]


@pytest.mark.thorough("20000")
@pytest.mark.parametrize("count", [150, 20000])
def test_every_value_that_re2_matches_has_the_literal_start(count: int) -> None:
    rng = random.Random(count)
    narrowed = 0
    for _ in range(count):
        expression = "".join(rng.choices(PIECES, k=rng.randint(1, 6)))
        start = literal_start(expression)
        if expression_error(expression):
            assert example(expression) is None
            continue
        if not {"^", "$"} & {*expression}:
            assert example(expression) is not None, expression
        if start:
            narrowed += 1
            others = [value for value in VALUES if not value.startswith(start)]
            assert not any(matches_whole(expression, value) for value in others), expression
    assert narrowed > count // 20


def test_all_expressions_of_a_request_share_one_limit_of_work() -> None:
    rules = [{"matches": [{"headers": [regex(f"b{{900}}{n}", name="h")]}]} for n in range(2)]
    request = Request(80, "a.test", headers=(("h", "a" * 70_000),))
    one, two = (
        Matcher(attached(gateway("edge", listener("http")), route("r", *rules[:count])))
        for count in (1, 2)
    )
    assert one.match(request).problem.reason == "NoRule"
    with pytest.raises(TooCostlyError):
        two.match(request)
