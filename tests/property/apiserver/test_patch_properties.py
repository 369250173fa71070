"""Patches: what holds for every object and every patch."""

from __future__ import annotations

import contextlib
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.apiserver.definitions import shapes
from podwire.agents.apiserver.protocol.protobuf import protobuf_decoder
from podwire.emulator.base.errors import WireError
from podwire.emulator.kube.apimachinery import strict
from podwire.emulator.kube.apimachinery.labels import SelectorError, parse
from podwire.emulator.kube.apimachinery.objects import copy_json
from podwire.emulator.kube.apimachinery.patch import mergepatch, strategic
from podwire.emulator.kube.streaming.spdy import SpdyError, SpdyServer
from tests.support.strategies import UNICODE

names = st.sampled_from(["a", "b", "c", "d"])
images = st.sampled_from(["x:1", "x:2", "y"])
containers = st.lists(
    st.fixed_dictionaries({"name": names}, optional={"image": images}),
    unique_by=lambda c: c["name"],
)
pods = st.fixed_dictionaries(
    {"spec": st.fixed_dictionaries({"containers": containers})},
    optional={"metadata": st.fixed_dictionaries({"labels": st.dictionaries(names, images)})},
)
values: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(UNICODE),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(UNICODE), inner),
    max_leaves=12,
)


@given(pods, pods)
def test_a_strategic_patch_is_idempotent_and_changes_no_argument(
    target: dict[str, Any], patch: dict[str, Any]
) -> None:
    before = copy_json(target), copy_json(patch)
    once = strategic.apply(target, patch, "core.v1.Pod", shapes())
    assert strategic.apply(once, patch, "core.v1.Pod", shapes()) == once
    assert (target, patch) == before
    found = {c["name"] for c in once["spec"]["containers"]}
    assert found == {c["name"] for side in before for c in side["spec"]["containers"]}


@given(values, values)
def test_merge_patch_of_rfc_7396(target: Any, patch: Any) -> None:
    out = mergepatch.apply(target, patch)
    assert mergepatch.apply(out, patch) == out
    if isinstance(patch, dict):
        assert all(key not in out for key, value in patch.items() if value is None)


@given(st.binary())
def test_garbage_is_rejected_as_protobuf(data: bytes) -> None:
    for body in (data, b"k8s\0" + data):
        with contextlib.suppress(WireError):
            protobuf_decoder().decode(body, "core.v1.Pod")


@given(st.lists(st.binary(max_size=64)))
def test_garbage_spdy_input_raises_only_spdy_error(chunks: list[bytes]) -> None:
    server = SpdyServer()
    with contextlib.suppress(SpdyError):
        for chunk in chunks:
            server.receive_data(chunk)


@given(values)
def test_any_json_is_decoded_or_rejected(value: Any) -> None:
    if isinstance(value, dict):
        with contextlib.suppress(strict.DecodeError):
            strict.check(value, "core.v1.Pod", shapes(), strict=True)


@given(st.text(alphabet="ab=!,<>() in/-."))
def test_any_selector_text_parses_or_is_rejected(text: str) -> None:
    try:
        selector = parse(text)
    except SelectorError:
        return
    assert parse(str(selector)) == selector
