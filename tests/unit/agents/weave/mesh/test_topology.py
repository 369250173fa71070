"""Which topology records replace others, and the routes that follow from them."""

from __future__ import annotations

import itertools
import random

import pytest

from podwire.agents.weave.core.channel import Connections, MeshError, Peer, PeerConnection
from podwire.agents.weave.core.mesh import records as records_module
from podwire.agents.weave.core.mesh import topology as topology_module
from podwire.agents.weave.core.mesh.records import DEFINITIONS, emit_record, parse_payload
from podwire.agents.weave.core.mesh.routes import Routes
from podwire.agents.weave.core.mesh.topology import Topology
from podwire.agents.weave.core.mesh.topology_channel import TopologyChannel
from tests.support.networks.weave_values import link, payload, peer, records_in


def topology_of(*others: Peer, own: Peer | None = None, rng=None) -> Topology:
    topology = Topology(own or peer(1), rng or random.Random(0))
    topology.merge(payload(*others))
    return topology


@pytest.mark.parametrize(
    ("known", "received", "is_newer"),
    [
        ({"version": 2}, {"version": 3, "uid": 1}, True),
        ({"version": 2}, {"version": 1, "uid": 999}, False),
        ({}, {"uid": 999}, True),
        ({}, {"uid": 1}, False),
        ({}, {"nickname": "other"}, False),
        ({"short_id": None}, {"short_id": 0}, True),
        ({"short_id": None}, {"short_id": None, "nickname": "other"}, False),
    ],
)
def test_a_record_wins_by_its_version_then_its_uid_then_by_having_a_short_id(
    known, received, is_newer
) -> None:
    old, new = peer(2, **known), peer(2, **received)
    topology = topology_of(old)
    topology.emit_all()
    assert topology.merge(payload(new)) == ({2}, {2} if is_newer else set())
    assert records_in(topology.emit_all()) == topology.all() == [peer(1), new if is_newer else old]


@pytest.mark.parametrize(
    ("fields", "version"),
    [
        ({"uid": 7, "version": 4}, 5),
        ({"uid": 7, "version": 5}, 6),
        ({"uid": 7, "version": 8}, 9),
        ({"version": 8}, 5),
    ],
)
def test_the_own_record_outranks_one_from_an_earlier_run(fields, version) -> None:
    topology = topology_of(peer(1, **fields), own=peer(1, [2], version=5))
    assert topology.own == peer(1, [2], version=version)


def test_of_two_records_of_one_peer_in_a_payload_the_newer_counts() -> None:
    topology = topology_of(peer(2, version=3), peer(2, version=2), peer(3))
    assert records_in(topology.emit([3, 2, 9])) == [peer(2, version=3), peer(3)]


def test_a_peer_that_is_only_named_is_a_placeholder_and_an_introduction_replaces_nothing() -> None:
    topology = topology_of(peer(2, [1, 3, 4]), peer(4))
    topology.introduce(peer(2, version=9))
    assert topology.all() == [peer(1), peer(2, [1, 3, 4]), Peer(3), peer(4)]


def test_each_change_of_the_own_connections_is_a_new_version() -> None:
    topology = topology_of()
    topology.emit_part({1})
    for number in (4, 2, 3):
        topology.set_connection(link(number))
    topology.drop_connection(3)
    assert records_in(topology.emit_part({1})) == [peer(1, [2, 4], version=5)]


def test_a_forgotten_peer_is_not_sent_and_can_be_learned_again() -> None:
    topology = topology_of(peer(2), peer(3))
    assert (topology.emit_part({2}), topology.emit_part({3})) == (
        payload(peer(2)),
        payload(peer(3)),
    )
    topology.emit_all()
    assert topology.forget_all_but({1, 2}) == [peer(3)]
    assert (topology.emit_part({3}), topology.emit_all()) == (payload(), payload(peer(1), peer(2)))
    assert topology.merge(payload(peer(3))).new == {3}


def test_a_payload_that_would_exceed_the_limit_of_peers_changes_nothing(monkeypatch) -> None:
    monkeypatch.setattr(topology_module, "MAX_PEERS", 3)
    topology = topology_of()
    with pytest.raises(MeshError, match="more than 3 peers"):
        topology.merge(payload(peer(2, [3, 4])))
    topology.merge(payload(peer(2, [1])))
    topology.introduce(peer(3))
    with pytest.raises(MeshError, match="more than 3 peers"):
        topology.introduce(peer(4))
    assert list(topology.records) == [1, 2, 3]


def test_of_two_peers_with_one_short_id_the_higher_name_takes_a_free_one() -> None:
    rng, guesses = random.Random(0), iter([3, 7, 40, 41])
    rng.getrandbits = lambda bits: next(guesses)
    topology = topology_of(peer(3), peer(9, short_id=7), own=peer(5, short_id=7), rng=rng)
    assert topology.settle_short_id() is False
    topology.merge(payload(peer(4, short_id=7)))
    assert (topology.settle_short_id(), topology.own) == (True, peer(5, short_id=40, version=2))


@pytest.mark.parametrize(("taken", "short_id"), [((0, 1, 3), 2), ((0, 1, 2, 3), 0)])
def test_after_unlucky_guesses_any_free_short_id_is_taken(monkeypatch, taken, short_id) -> None:
    monkeypatch.setattr(topology_module, "SHORT_ID_BITS", 2)
    rng = random.Random(0)
    rng.getrandbits = lambda bits: 0
    others = [peer(1 + number, short_id=number) for number in taken]
    topology = topology_of(*others, own=peer(9, short_id=0), rng=rng)
    assert (topology.settle_short_id(), topology.own.short_id) == (short_id != 0, short_id)


def test_a_topology_broadcast_is_relayed_whole_but_only_news_is_reported() -> None:
    updates = []
    channel = TopologyChannel(topology_of(peer(2)), updates.append)
    for _ in range(2):
        assert channel.merge_broadcast(2, payload(peer(2), peer(3)), 0.0) == {2, 3}
    assert (channel.merge_broadcast(2, payload(), 0.0), updates) == (None, [{3}])
    assert channel.payloads(channel.join({2}, {3})) == (payload(peer(2), peer(3)),)
    [everything] = channel.payloads(channel.full_state())
    assert channel.merge_broadcast(2, everything, 0.0) == {1, 2, 3}


# -- records ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("address", ["", "1", "1" * 127, "1" * 128, "h" * 255, "é:1"])
def test_connections_with_any_address_round_trip(address) -> None:
    pending = link(4, is_outbound=False, is_established=False)
    connections = (PeerConnection(3, address, True, True), pending)
    record = peer(2, nickname="n" * 255, connections=connections)
    [received] = records_in(payload(record))
    assert received == record
    assert (received.connections.names, received.connections.established) == ({3, 4}, {3})
    assert received.connections.listening == {3: address, 4: "10.0.0.4"}


def test_connections_behave_like_their_tuple() -> None:
    items = (link(2), link(3))
    connections = Connections(items)
    assert (connections, hash(connections), connections[1]) == (items, hash(items), link(3))
    assert connections != list(items)
    assert connections != items[:1]
    assert Connections.of(connections) is connections


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (payload(peer(2))[:-1], "truncated message of"),
        (DEFINITIONS + b"\0", "truncated message of 0 bytes"),
        (DEFINITIONS + emit_record(peer(2)).summary, "the last peer has no connection list"),
        (payload(peer(2, nickname="n" * 256)), "nickname too long: 256"),
        (payload(peer(2, connections=[link(3)._replace(address="h" * 256)])), "address too long"),
    ],
    ids=["truncated", "empty message", "half a record", "nickname", "address"],
)
def test_an_invalid_payload_is_rejected_with_the_reason(data, reason) -> None:
    with pytest.raises(MeshError, match=reason):
        records_in(data)


def test_a_payload_has_a_limit_of_records(monkeypatch) -> None:
    monkeypatch.setattr(records_module, "MAX_PEERS", 3)
    assert len(records_in(payload(*map(peer, (71, 72, 73))))) == 3
    with pytest.raises(MeshError, match="more than 3 peers"):
        records_in(payload(*map(peer, (71, 72, 73, 74))))


@pytest.mark.parametrize("repeated", [(), (peer(2),)], ids=["fast path", "general path"])
def test_only_wanted_records_are_decoded(repeated) -> None:
    data = payload(peer(2), peer(3, [2]), *repeated)
    names, records = parse_payload(data, lambda record: record.name == 3)
    assert (set(names), [record for record, _ in records]) == ({2, 3}, [peer(3, [2])])


# -- routes ----------------------------------------------------------------------------------------


def parents(graph: dict[int, set[int]], source: int) -> dict[int, int]:
    """Return each peer's predecessor: its lowest neighbour that is nearer to the source."""
    tree, level = {source: source}, [source]
    while level:
        following = {}
        for name in sorted(level, reverse=True):
            following |= dict.fromkeys(graph[name] - tree.keys(), name)
        tree |= following
        level = list(following)
    return tree


def test_routes_follow_the_breadth_first_tree_that_prefers_lower_names() -> None:
    rng, names, peers = random.Random(0), range(1, 8), {}
    routes = Routes(1, peers)
    for _ in range(40):
        links = {name: [] for name in names}
        for ends in itertools.combinations(names, 2):
            if rng.random() < 0.4:
                for name, other in (ends, ends[::-1]):
                    links[name].append(link(other, is_established=rng.random() < 0.9))
        peers.update({name: peer(name, connections=tuple(links[name])) for name in names})
        routes.topology_changed()

        connected = {name: {end.peer for end in links[name]} for name in names}
        claimed = {(name, end.peer) for name in names for end in links[name] if end.is_established}
        working = {
            name: {other for other in names if {(name, other), (other, name)} <= claimed}
            for name in names
        }
        tables = (
            (working, routes.unicast, routes.broadcast),
            (connected, routes.gossip_unicast, routes.gossip_broadcast),
        )
        for graph, unicast, broadcast in tables:
            hops = {}
            for name, parent in parents(graph, 1).items():
                hops[name] = name if parent == 1 else hops[parent]
            assert unicast == hops
            for source in names:
                tree = parents(graph, source)
                assert broadcast(source) == tuple(name for name in names[1:] if tree.get(name) == 1)
            assert broadcast(99) == ()
        used = list(hops.values())
        assert routes.gossip_shares == {name: used.count(name) for name in connected[1]}
