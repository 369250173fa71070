"""Topologies converge in any order of records; any other bytes raise only the parser's error."""

from __future__ import annotations

import contextlib
import random
import re

from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.weave.core.channel import MeshError, Peer, PeerConnection
from podwire.agents.weave.core.mesh import records
from podwire.agents.weave.core.mesh.features import Introduction
from podwire.agents.weave.core.mesh.messages import Gossip, Tag
from podwire.agents.weave.core.mesh.records import DEFINITIONS, emit_record, parse_payload
from podwire.agents.weave.core.mesh.routes import Routes
from podwire.agents.weave.core.mesh.topology import Topology
from podwire.agents.weave.core.mesh.wire import Wire
from podwire.emulator.net.wire.sleeve import parse_frames
from tests.support.strategies import UNICODE

NAMES = st.integers(1, 8)
U64 = st.integers(0, 2**64 - 1)
LINKS = st.builds(
    PeerConnection,
    NAMES,
    st.sampled_from(["10.0.0.1:6783", "10.0.0.2:41234", ""]) | st.text(UNICODE, max_size=20),
    st.booleans(),
    st.booleans(),
)
RECORDS = st.builds(
    Peer,
    NAMES,
    st.text(UNICODE, max_size=8),
    st.integers(1, 3),
    st.integers(0, 5),
    st.none() | st.integers(0, 4095),
    st.lists(LINKS, max_size=2, unique_by=lambda link: link.peer).map(tuple),
)


def payload_of(*peers: Peer) -> bytes:
    return DEFINITIONS + b"".join(part for peer in peers for part in emit_record(peer))


def topology(number: int) -> Topology:
    return Topology(Peer(100 + number, f"watcher-{number}", 1), random.Random(number))


def consistent(records: list[Peer]) -> list[Peer]:
    """Make records consistent, as real peers do: one UID and version always has one record."""
    first: dict[tuple[int, int, int], Peer] = {}
    return [first.setdefault((peer.name, peer.version, peer.uid), peer) for peer in records]


@given(st.lists(RECORDS, max_size=8), st.randoms(use_true_random=False), st.data())
def test_topologies_converge_under_any_order_and_loss(
    records: list[Peer], rng: random.Random, data: st.DataObject
) -> None:
    records = consistent(records)
    watchers = [topology(number) for number in range(3)]
    for watcher in watchers:
        mine = rng.sample(records, k=rng.randint(0, len(records)))
        size = data.draw(st.integers(1, 4))
        for start in range(0, len(mine), size):
            watcher.merge(payload_of(*mine[start : start + size]))
    # The gossip of every 30 s: everything, twice round.
    for _ in range(2):
        for one in watchers:
            for other in watchers:
                other.merge(one.emit_all())
    assert len({watcher.emit_all() for watcher in watchers}) == 1


@given(st.lists(RECORDS, max_size=6))
def test_known_records_are_not_reported_as_new(records: list[Peer]) -> None:
    watcher = topology(0)
    payload = payload_of(*consistent(records))
    first = watcher.merge(payload)
    assert first.new == {peer.name for peer in records}
    before = watcher.emit_all()
    assert watcher.merge(payload).new == set()
    assert watcher.emit_all() == before


@given(st.binary(max_size=200), st.lists(RECORDS, min_size=1, max_size=3), st.data())
def test_garbage_changes_nothing(junk: bytes, records: list[Peer], data: st.DataObject) -> None:
    good = payload_of(*records)
    at = data.draw(st.integers(0, len(good)))
    for octets in (junk, good[:at], good[:at] + junk, good[:at] + junk + good[at:]):
        watcher = topology(0)
        before = watcher.emit_all()
        try:
            watcher.merge(octets)
        except MeshError:
            assert watcher.emit_all() == before


@given(st.binary(max_size=200), st.integers(0, 7))
def test_other_parsers_raise_only_mesh_errors(junk: bytes, tag: int) -> None:
    wire = Wire(b"", is_outbound=False, password=None, private_key=b"")
    secret = Wire(b"", is_outbound=False, password=b"secret", private_key=bytes(32))
    frames = list(parse_frames(junk))
    assert sum(len(frame.frame) + 14 for frame in frames) <= len(junk)
    for parse in (
        Introduction.parse,
        lambda octets: Gossip.parse(tag, octets),
        lambda octets: parse_payload(octets, lambda peer: True),
        wire.receive_data,
        lambda octets: secret.receive_data(b"weave\1\2\1" + octets),
    ):
        with contextlib.suppress(MeshError):
            parse(junk)


@given(
    st.text(UNICODE, max_size=30),
    U64,
    st.binary(max_size=100),
    st.none() | st.integers(0, 2**48 - 1),
)
def test_gossip_round_trips(
    channel: str, sender: int, payload: bytes, destination: int | None
) -> None:
    message = Gossip(channel, sender >> 16, payload, destination)
    octets = message.emit(Tag.GOSSIP if destination is None else Tag.UNICAST)
    assert Gossip.parse(octets[0], octets[1:]) == message


@given(st.sets(st.tuples(NAMES, NAMES).filter(lambda pair: pair[0] < pair[1])))
def test_a_broadcast_arrives_exactly_once_and_unicasts_arrive(pairs: set[tuple[int, int]]) -> None:
    neighbours: dict[int, set[int]] = {name: set() for name in range(1, 9)}
    for one, other in pairs:
        neighbours[one].add(other)
        neighbours[other].add(one)
    peers = {
        name: Peer(
            name,
            connections=tuple(PeerConnection(other, "", True, True) for other in sorted(others)),
        )
        for name, others in neighbours.items()
    }
    routes = {name: Routes(name, peers) for name in peers}
    for start in peers:
        component, queue = {start}, [start]
        while queue:
            for other in neighbours[queue.pop()] - component:
                component.add(other)
                queue.append(other)
        got: list[int] = []
        waiting = [start]
        while waiting:
            hops = routes[waiting.pop()].broadcast(start)
            got += hops
            waiting += hops
        assert sorted(got) == sorted(component - {start})
        assert routes[start].unicast.keys() == component
        for end in component:
            at, steps = start, 0
            while at != end:
                at, steps = routes[at].unicast[end], steps + 1
                assert steps <= len(component)


@given(st.lists(LINKS, max_size=6).map(tuple))
def test_the_fast_path_reads_connections_like_the_general_one(
    links: tuple[PeerConnection, ...],
) -> None:
    record = emit_record(Peer(1, connections=links))
    assert records._links_of(record.links, DEFINITIONS) == links
    usual = records._usual_links(record.links)
    assert usual is None or tuple(usual) == links
    is_usual = all(re.fullmatch("[0-9.:]+", link.address) for link in links)
    assert (usual is not None) == is_usual


@given(st.lists(LINKS, max_size=6).map(tuple))
def test_the_fast_path_writes_connections_like_the_general_one(
    links: tuple[PeerConnection, ...],
) -> None:
    rows = tuple(records._Link(link.peer.to_bytes(6, "big"), *link[1:]) for link in links)
    assert records._emit_links(links) == records._values_only((records._LINKS, rows))
