"""Copies of JSON data share nothing that can be changed."""

from __future__ import annotations

import copy

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.kube.apimachinery.objects import (
    apart,
    copy_json,
    copy_without_nulls,
    drop_nulls,
)
from podwire.emulator.kube.apimachinery.patch import mergepatch
from tests.support.strategies import UNICODE

names = st.sampled_from(["a", "b", "lastProbeTime"])
documents = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(UNICODE, max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(names, inner, max_size=3),
    max_leaves=12,
)


@given(documents)
def test_a_copy_is_equal_and_independent(document: object) -> None:
    before = copy.deepcopy(document)
    copied = copy_json(document)
    assert copied == document
    drop_nulls(copied)
    assert document == before
    assert copy_without_nulls(document) == copied


@given(documents, documents)
def test_a_patched_object_can_be_detached_from_the_old_one(old: object, patch: object) -> None:
    before = copy.deepcopy(old)
    patched = mergepatch.apply(old, copy.deepcopy(patch))
    own = apart(patched, old)
    assert own == patched
    spoil(own)
    assert old == before


def spoil(value: object) -> None:
    """Change every list and dict."""
    if isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            spoil(inner)
        value.clear()
