"""The fast paths of the usual write: its request, and the engine's response."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.etcd.client import guarded
from podwire.etcd.client.model import Get, Put, Txn, mod_revision, txn_message
from podwire.etcd.core.engine import Engine
from podwire.etcd.core.errors import EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb

KEYS = st.sampled_from([b"a", b"b", b"c"])
LEASES = st.sampled_from([0, 0, 7, 8])
VALUES = st.binary(max_size=200)


@given(KEYS, VALUES, st.integers(0, 2**62), LEASES)
def test_a_guarded_put_is_a_usual_transaction(
    key: bytes, value: bytes, revision: int, lease: int
) -> None:
    txn = Txn([mod_revision(key) == revision], [Put(key, value, lease)], [Get(key)])
    assert pb.TxnRequest.FromString(guarded.put_at(key, value, revision, lease)) == txn_message(txn)


@given(st.lists(st.tuples(KEYS, VALUES)), LEASES)
def test_new_keys_are_put_by_one_transaction(items: list[tuple[bytes, bytes]], lease: int) -> None:
    txn = Txn([mod_revision(k) == 0 for k, _ in items], [Put(k, v, lease) for k, v in items])
    assert pb.TxnRequest.FromString(guarded.put_new(items, lease)) == txn_message(txn)


COMPARES = st.builds(
    pb.Compare,
    key=KEYS | KEYS | st.just(b""),
    target=st.sampled_from([pb.Compare.MOD] * 5 + [pb.Compare.VERSION]),
    result=st.sampled_from([pb.Compare.EQUAL] * 5 + [pb.Compare.GREATER]),
    range_end=st.sampled_from([b""] * 5 + [b"c"]),
    mod_revision=st.sampled_from([0, 0, 0, 2, 3, 4]),
)
PUTS = st.builds(
    lambda flag, **fields: pb.RequestOp(
        request_put=pb.PutRequest(**fields, **dict.fromkeys(flag, True))
    ),
    st.sampled_from([(), (), (), (), ("prev_kv",), ("ignore_value",), ("ignore_lease",)]),
    key=KEYS | KEYS | st.just(b""),
    value=VALUES,
    lease=LEASES,
)
OTHERS = st.builds(
    lambda key, order: pb.RequestOp(request_range=pb.RangeRequest(key=key, sort_order=order)),
    KEYS | st.just(b""),
    st.sampled_from([0, 0, 0, 1, 9]),
) | st.just(pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=b"a")))


@settings(deadline=None)
@given(
    st.lists(
        st.builds(
            pb.TxnRequest,
            compare=st.lists(COMPARES, max_size=2),
            success=st.lists(PUTS | PUTS | OTHERS, max_size=3),
            failure=st.lists(OTHERS, max_size=2),
        ),
        max_size=12,
    )
)
def test_the_transaction_fast_path_matches_the_general_path(requests: list[pb.TxnRequest]) -> None:
    short, long = (Engine(11, 1 << 63, max_request_bytes=400, max_txn_ops=2) for _ in range(2))
    for engine in (short, long):
        engine.lease_grant(7, 60, now=0.0)
    for request in requests:
        answers: list[bytes | str] = []
        for call in (short.txn_payload, lambda r: long.txn(r).SerializeToString()):
            try:
                answers.append(call(request))
            except EtcdError as error:
                answers.append(error.message)
        assert answers[0] == answers[1]
    assert short.take_records() == long.take_records()
    assert short.take_commits() == long.take_commits()
    for name in ("puts", "put_bytes", "deletes", "ranges", "txns"):
        assert getattr(short.counts, name) == getattr(long.counts, name)
