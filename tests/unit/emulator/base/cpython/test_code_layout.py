"""Code objects copied together before nodes are forked."""

from __future__ import annotations

import gc
from typing import TYPE_CHECKING, cast

import pytest

from podwire.emulator.base.cpython import code_layout
from podwire.emulator.base.cpython.code_layout import Profile, profile_of

if TYPE_CHECKING:
    from collections.abc import Iterator
    from types import FunctionType


@pytest.fixture(autouse=True)
def everything_is_seen() -> Iterator[None]:
    gc.unfreeze()  # tests/conftest.py has frozen the modules
    yield
    gc.freeze()  # or the next collection would visit all objects of the suite


def sums(limit: int) -> list[int]:
    """With an inner function, a comprehension and constants that are no names."""

    def add(a: int, b: int, texts: tuple[str, ...] = ("not a name", "x", "")) -> int:
        assert texts == ("not a name", "x", "")
        return a + b

    return [add(number, limit) for number in range(limit)]


def untouched() -> None:
    """Not in the profile."""


def test_copied_functions_behave_the_same() -> None:
    before, other = sums.__code__, untouched.__code__
    assert code_layout.move_code_together(Profile({__name__: frozenset({"sums"})}))
    assert sums.__code__ is not before
    assert sums.__code__ == before
    assert untouched.__code__ is other
    assert sums(3) == [3, 4, 5]


def test_a_profile_for_different_code_is_detected() -> None:
    assert not code_layout.move_code_together(Profile())
    assert not code_layout.move_code_together(Profile({__name__: frozenset({"sums", "gone"})}))
    assert sums(2) == [2, 3]


def test_names_made_beforehand_are_the_ones_code_uses(monkeypatch: pytest.MonkeyPatch) -> None:
    made: list[str] = []
    monkeypatch.setattr(code_layout, "_strings", made)
    names = [f"seldom_seen_{each}" for each in ("first", "second")]
    code_layout.intern_strings(Profile(names=tuple(names)))
    assert made == names
    code = compile("a.seldom_seen_second", "test", "eval")
    assert code.co_names[1] is made[1]


def test_a_profile_has_functions_and_the_names_in_their_code() -> None:
    made = profile_of([cast("FunctionType", sums)], with_pods=True)
    assert made.functions == {__name__: frozenset({"sums"})}
    assert {"range", "add", "sums", "sums.<locals>.add"} <= set(made.names)
    assert "not a name" not in made.names
    assert made.with_pods
    assert made.is_current
