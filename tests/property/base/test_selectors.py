"""Selectors in the form of maps and node expressions agree with the query form."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.kube.apimachinery.labels import (
    has_labels,
    matches_node_expression,
    parse,
    service_selects,
)

VALUES = st.sampled_from("123")
LABELS = st.dictionaries(st.sampled_from("abc"), VALUES)
QUERIES = {
    "In": "a in ({})",
    "NotIn": "a notin ({})",
    "Exists": "a",
    "DoesNotExist": "!a",
    "Gt": "a>{}",
    "Lt": "a<{}",
}


@given(LABELS, LABELS)
def test_a_map_matches_like_its_query(selector: dict[str, str], labels: dict[str, str]) -> None:
    expected = parse(",".join(map("=".join, selector.items()))).matches(labels)
    assert has_labels(labels, selector) == expected
    assert service_selects(selector, labels) == (expected and bool(selector))


@given(VALUES, LABELS)
def test_a_node_expression_matches_like_its_query(value: str, labels: dict[str, str]) -> None:
    for operator, query in QUERIES.items():
        expression = {"key": "a", "operator": operator, "values": [value]}
        expected = parse(query.format(value)).matches(labels)
        assert matches_node_expression(expression, labels) == expected


@given(LABELS)
def test_an_invalid_node_expression_matches_nothing(labels: dict[str, str]) -> None:
    assert not matches_node_expression({"key": "a", "operator": "Gt"}, labels)
    assert not matches_node_expression({"key": "a", "operator": "Near", "values": ["1"]}, labels)
