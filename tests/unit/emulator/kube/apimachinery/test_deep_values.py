"""etcd values nested beyond Python's recursion limit: each affects only itself."""

from __future__ import annotations

import pytest

from podwire.agents.apiserver.storage.entries import Entry, decode
from podwire.agents.calico.felix.core.state_reader import read_state
from podwire.agents.calico.resources import gojson
from podwire.agents.calico.resources.admission import admit
from podwire.agents.calico.resources.kinds import new_resource, resource_key, to_stored
from podwire.agents.calico.store.datastore import decode_change
from podwire.agents.node_base.underlay_map import UnderlayEntry
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.status import StatusError

DEPTHS = (gojson.MAX_DEPTH + 1, 400, 990, 5000, 200_000)


def nested(depth: int, opening: bytes = b"[", closing: bytes = b"]") -> bytes:
    return opening * depth + b"1" + closing * depth


@pytest.mark.parametrize("depth", DEPTHS)
@pytest.mark.parametrize("pair", [(b"[", b"]"), (b'{"a":', b"}")])
def test_calico_values_nested_too_deeply_are_treated_as_deleted(
    depth: int, pair: tuple[bytes, bytes]
) -> None:
    with pytest.raises(ValueError, match="nested more than 100 levels deep"):
        gojson.loads(nested(depth, *pair))
    key = resource_key("IPPool", "deep")
    assert decode_change(key, nested(depth, *pair), 7)[0] == "DELETE"


def test_values_at_the_depth_limit_are_read_copied_and_parsed() -> None:
    assert gojson.loads(nested(gojson.MAX_DEPTH)) != []
    # A dozen levels fewer, to leave room for the enclosing object.
    odd = gojson.loads(nested(gojson.MAX_DEPTH - 12))
    for kind in ("IPPool", "GlobalNetworkPolicy", "FelixConfiguration", "Node", "BGPPeer"):
        for field in ("cidr", "ingress", "bgp", "filters", "logPrefix"):
            stored = to_stored(new_resource(kind, "odd", {field: odd}))
            change = decode_change(resource_key(kind, "odd"), gojson.dumps(stored), 1)
            assert change.kvp.value is not None
            read_state({change.kvp.key: change.kvp}, "node")


def test_many_short_lists_are_not_deep() -> None:
    wide = {"attributes": [{"secondary": {"pod": f"p{n}"}} for n in range(64)], "text": "[" * 500}
    assert gojson.loads(gojson.dumps(wide)) == wide


def test_a_deeply_nested_underlay_entry_is_rejected() -> None:
    with pytest.raises(UsageError, match="underlay entry") as caught:
        UnderlayEntry.parse(nested(5000))
    assert len(str(caught.value)) < 500


@pytest.mark.parametrize("value", [b"garbage", b"[]", b"null", b'{"metadata":[]}', nested(5000)])
def test_a_value_that_is_not_an_object_is_reported_with_its_key(value: bytes) -> None:
    assert decode(value) is None
    with pytest.raises(
        StatusError, match="unable to decode default/x: the value in etcd is not an object"
    ):
        _ = Entry("default/x", value, 1).obj


def test_a_resource_that_is_nested_too_deeply_is_reported() -> None:
    deep: object = 1
    for _ in range(2000):
        deep = {"a": deep}
    for kind, field in (("IPPool", "cidr"), ("GlobalNetworkPolicy", "ingress"), ("BGPPeer", "x")):
        found = admit(new_resource(kind, "odd", {field: deep}), None, ())
        assert [str(each) for each in found.broken] == ["Spec (is nested too deeply)"]
