"""The causes of findings about routes."""

from __future__ import annotations

import pytest

from podwire.apps.reach.absent.model import ANY_POD
from podwire.apps.reach.core.named.misspellings import is_misspelling
from podwire.apps.reach.findings.route_backends import without_clauses_about

RULE = "NetworkPolicy shop/api allows ingress only from pods with app=web"
PORT = "the packet is for TCP port 8080"


@pytest.mark.parametrize(
    ("cause", "expected"),
    [
        (f"{RULE}; {ANY_POD} is in * and {ANY_POD} has no label app", RULE),
        (f"{RULE}; {ANY_POD} has no label app and {PORT}", f"{RULE}; {PORT}"),
        (f"{RULE}; {PORT}", f"{RULE}; {PORT}"),
    ],
)
def test_a_cause_does_not_describe_the_example_client(cause: str, expected: str) -> None:
    assert without_clauses_about(ANY_POD, cause) == expected


@pytest.mark.parametrize(
    ("pairs", "alone", "if_expected"),
    [
        ("webb/web wbe/web ap/app my-webb/my-web myweb/my-web frontnd/frontend", True, True),
        ("users/user wb/web wab/web chart/cart", False, True),
        ("web-b/web-a db-ro/db-r api/app oauth/auth v11-web/v1-web shardb/sharda", False, False),
    ],
)
def test_a_sibling_is_no_misspelling(pairs: str, alone: bool, if_expected: bool) -> None:
    for pair in pairs.split():
        assert is_misspelling(*pair.split("/"), is_expected=False) == alone, pair
        assert is_misspelling(*pair.split("/"), is_expected=True) == if_expected, pair
