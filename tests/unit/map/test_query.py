"""The parameters of the map's stream."""

from __future__ import annotations

import pytest

from podwire.map.core.query import parse_view
from podwire.map.core.snapshot import FULL_SIZE, Size


def test_the_size_is_at_most_the_full_one() -> None:
    assert parse_view({}).size == parse_view({"size": ["4000x2000"]}).size == FULL_SIZE
    assert parse_view({"size": ["664x900"]}).size == Size(664, FULL_SIZE.height)


def test_causes_are_shown_by_default() -> None:
    assert not parse_view({}).hides_causes
    assert parse_view({"causes": ["hidden"]}).hides_causes


@pytest.mark.parametrize(
    ("name", "value"), [("size", "664"), ("size", "-1x5"), ("size", ""), ("causes", "no")]
)
def test_an_invalid_value_is_rejected(name: str, value: str) -> None:
    with pytest.raises(ValueError, match=f"^{name}: expected "):
        parse_view({name: [value]})
