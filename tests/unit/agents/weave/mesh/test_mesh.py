"""One peer's connections, gossip and timers, against scripted neighbours."""

from __future__ import annotations

from collections import Counter

import pytest

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.mesh import carried, outbox
from podwire.agents.weave.core.mesh.carried import ChannelTable, UnknownChannel
from podwire.agents.weave.core.mesh.events import (
    ConnectionAdded,
    ConnectionEnded,
    ConnectionEstablished,
    ConnectWanted,
    PeerGone,
)
from podwire.agents.weave.core.mesh.messages import Gossip, Tag
from podwire.agents.weave.core.mesh.switch import KnownMac
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.wire.sleeve import MeshFrame
from tests.support.networks.weave_values import (
    Neighbour,
    events_of,
    link,
    new_mesh,
    peer,
    run_until,
)

HEARTBEAT = bytes([Tag.HEARTBEAT])


class Channel:
    """Records what it receives, and relays it in upper case unless it is ``old``."""

    def __init__(self, state: bytes | None = None) -> None:
        self.state, self.received = state, []

    def full_state(self):
        return self.state

    def merge_gossip(self, data, *, now):
        return self.merge_broadcast(None, data, now=now)

    def merge_broadcast(self, sender, data, *, now):
        self.received.append((sender, data))
        return None if data == b"old" else data.upper()

    def receive_unicast(self, sender, data, *, now) -> None:
        self.received.append((sender, data))

    def merge_waiting(self, waiting, newer):
        return waiting + b"+" + newer


def star(size: int, state: bytes | None = None):
    """Return the hub 1, its channel "test" with the sender, and its neighbours 2 to ``size``."""
    mesh, channel = new_mesh(discovery=False), Channel(state)
    sender = mesh.add_channel("test", channel)
    neighbours = [Neighbour(mesh, peer(number, version=0)) for number in range(2, size + 1)]
    for neighbour in neighbours:
        neighbour.advertise(peer(neighbour.name, [1]))
    run_until(mesh, 5.0)
    for neighbour in neighbours:
        neighbour.messages()
    mesh.take_ready()
    events_of(mesh)
    return mesh, channel, sender, neighbours


def attempts(mesh) -> list[str]:
    return [event.connection.address for event in events_of(mesh, ConnectWanted)]


def dial(mesh, number: int, **options) -> Neighbour:
    mesh.connect([f"10.0.0.{number}"], now=mesh.now)
    [wanted] = events_of(mesh, ConnectWanted)
    return Neighbour(mesh, peer(number), wanted.connection, **options)


def heartbeat_datagram(number: int) -> bytes:
    name = number.to_bytes(6, "big")
    return name + MeshFrame(name, (1).to_bytes(6, "big"), bytes(21) + b"\5").emit()


# -- connections -----------------------------------------------------------------------------------


def test_each_step_of_a_connection_is_an_event_and_a_new_version_of_the_own_record() -> None:
    mesh, changes = new_mesh(), []
    mesh.on_topology_changed = lambda: changes.append(tuple(mesh.topology.own.connections))
    neighbour = dial(mesh, 2)
    connection = neighbour.connection
    neighbour.establish()
    neighbour.establish()
    mesh.take_ready()
    for _ in range(2):
        connection.failed("reset", now=1.0)
    assert changes == [(link(2, is_established=False),), (link(2),), ()]
    kinds = [ConnectionAdded, ConnectionEstablished, ConnectionEnded]
    assert [(type(event), *event) for event in events_of(mesh)] == [
        (kind, connection) for kind in kinds
    ]
    assert (mesh.take_ready(), mesh.take_ready()) == ([connection], [])
    assert (mesh.connections, mesh.terminations, connection.data_to_send()) == ({}, 1, b"")

    run_until(mesh, 1.9)
    assert (attempts(mesh), mesh.data_plane.take_datagrams()) == ([], [])
    run_until(mesh, 4.1)
    assert attempts(mesh) == ["10.0.0.2:6783"]


def test_nothing_is_sent_before_a_connection_opens_and_its_header_is_due_in_ten_seconds() -> None:
    mesh = new_mesh()
    mesh.connect(["10.0.0.2"], now=0.0)
    [(connection,)] = events_of(mesh)
    assert connection.data_to_send() == b""
    connection.opened(now=5.0)
    assert (mesh.take_ready(), connection.expires_at) == ([connection], 65)
    assert connection.data_to_send().startswith(b"weave\1\2\0")
    connection.send(Tag.HEARTBEAT)
    assert connection.data_to_send() == b""
    mesh.handle_timer(now=14.9)
    assert (connection.is_closed, mesh.get_timer()) == (False, 15)
    mesh.handle_timer(now=15.0)
    assert connection.close_reason == "no protocol header within 10 s"


def test_heartbeats_go_out_every_30_s_and_a_minute_of_silence_closes_a_connection() -> None:
    mesh, seen = new_mesh(), []
    neighbour = Neighbour(mesh, peer(2), overlays=None)
    mesh.watchers.append(lambda *call: seen.append((mesh.now, *call)))
    run_until(mesh, 20.0)
    neighbour.send(b"", HEARTBEAT)
    assert neighbour.connection.expires_at == 60
    for now in (30.0, 60.0, 79.9):
        run_until(mesh, now)
        neighbour.messages()
    heartbeats = [call[:3] for call in seen if call[3] == HEARTBEAT]
    assert heartbeats == [(20, "received", "n2"), (30, "sent", "n2"), (60, "sent", "n2")]
    assert not neighbour.connection.is_closed
    run_until(mesh, 80.0)
    assert neighbour.connection.close_reason == "nothing received for 60 s"


@pytest.mark.parametrize(
    ("overlays", "was_heard", "reply"),
    [(("sleeve",), False, None), (("sleeve",), True, b"\7\0\1"), (None, True, b"\1")],
)
def test_a_peer_with_a_data_plane_is_dropped_without_udp_heartbeats(overlays, was_heard, reply):
    mesh = new_mesh()
    neighbour = Neighbour(mesh, peer(2), overlays=overlays)
    if was_heard:
        mesh.data_plane.receive_datagram(heartbeat_datagram(2), ("10.0.0.2", 6783))
        assert neighbour.messages() == [reply]
    run_until(mesh, 30.0)
    neighbour.send(HEARTBEAT)
    run_until(mesh, 60.0)
    assert neighbour.connection.close_reason == "timed out waiting for UDP heartbeat"


@pytest.mark.parametrize(
    ("message", "is_established"),
    [(b"\1", True), (b"\7\0\1", True), (b"\7\1\1", False), (b"\7\0", False), (b"\10\0\1", False)],
)
def test_sleeve_s_acknowledgement_arrives_plain_or_as_the_first_overlay(message, is_established):
    neighbour = Neighbour(new_mesh(), peer(2))
    neighbour.send(message)
    assert neighbour.connection.is_established == is_established


def test_the_acknowledgement_of_a_probe_ends_the_search_for_the_mtu() -> None:
    for prefix in (b"\3", b"\7\0\3"):
        mesh = new_mesh()
        neighbour = dial(mesh, 2)
        neighbour.establish()
        neighbour.send(prefix + (1438).to_bytes(2, "big"))
        mesh.data_plane.take_datagrams()
        run_until(mesh, 5.0)
        assert mesh.data_plane.take_datagrams() == []


def test_messages_after_an_invalid_one_are_not_handled() -> None:
    _, channel, _, (neighbour,) = star(2)
    valid = Gossip("test", 2, b"a").emit(Tag.GOSSIP)
    neighbour.send(bytes([Tag.GOSSIP]), valid)
    neighbour.send(valid)
    assert (neighbour.connection.close_reason[:7], channel.received) == ("gossip:", [])


@pytest.mark.parametrize(
    ("subnets", "trusts_us", "is_encrypted"),
    [
        (["10.9.0.0/24", "10.0.0.0/24"], True, False),
        (["10.0.0.0/24"], False, True),
        (["10.9.0.0/24"], True, True),
        ([], True, True),
    ],
)
def test_frames_are_encrypted_unless_both_ends_trust_each_other(subnets, trusts_us, is_encrypted):
    mesh = new_mesh(password=b"secret", trusted_subnets=tuple(map(Prefix.parse, subnets)))
    neighbour = Neighbour(mesh, peer(2), trusts_us=trusts_us)
    assert (neighbour.connection.peer.name, neighbour.connection.is_encrypted) == (2, is_encrypted)
    neighbour.establish()
    assert neighbour.connection.is_established


@pytest.mark.parametrize(
    ("uid", "closed"), [(4, [True, False]), (5, [True, True]), (6, [False, True])]
)
def test_of_two_connections_to_a_peer_both_ends_close_the_same(uid, closed) -> None:
    mesh = new_mesh()
    pair = [Neighbour(mesh, peer(2), uid=5), Neighbour(mesh, peer(2), uid=uid)]
    assert [neighbour.connection.is_closed for neighbour in pair] == closed
    assert not any("another process" in neighbour.connection.close_reason for neighbour in pair)
    assert len(mesh.connections) == len(mesh.topology.own.connections) == closed.count(False)


def test_a_peer_without_sleeve_is_rejected() -> None:
    neighbour = Neighbour(new_mesh(), peer(2), overlays=("fastdp",))
    assert neighbour.connection.close_reason == "no overlays in common with peer"


def test_a_connection_to_oneself_is_final_and_no_termination() -> None:
    mesh = new_mesh()
    mesh.connect(["10.0.0.1"], now=0.0)
    Neighbour(mesh, mesh.topology.own, events_of(mesh)[0].connection)
    run_until(mesh, 20.0)
    assert (attempts(mesh), mesh.terminations) == ([], 0)


@pytest.mark.parametrize(("limit", "is_full"), [(0, False), (1, True), (2, False)])
def test_at_the_connection_limit_no_peer_is_dialed_or_accepted(limit, is_full) -> None:
    mesh = new_mesh(connection_limit=limit)
    Neighbour(mesh, peer(2))
    mesh.connect(["10.0.0.3"], now=0.0)
    assert len(attempts(mesh)) == (0 if is_full else 1)
    error = f"Connection limit reached ({limit})" if is_full else ""
    assert Neighbour(mesh, peer(4)).connection.close_reason == error
    assert mesh.targets.by_address["10.0.0.3:6783"].error == error


def test_configured_peers_are_added_replaced_and_forgotten() -> None:
    mesh = new_mesh()
    mesh.connect(["a"], now=1.0)
    mesh.connect(["b"], now=2.0)
    with pytest.raises(MeshError):
        mesh.connect(["c", "d:"], replace=True, now=3.0)
    assert (list(mesh.targets.peers), mesh.now) == (["a", "b"], 2)
    for (connection,) in events_of(mesh):
        connection.failed("refused", now=3.0)
    mesh.connect(["b", "c"], replace=True, now=3.0)
    assert (list(mesh.targets.peers), attempts(mesh)) == (["b", "c"], ["b:6783", "c:6783"])


def test_a_forgotten_peer_is_not_retried() -> None:
    mesh = new_mesh()
    mesh.connect(["a"], now=0.0)
    events_of(mesh)[0].connection.failed("refused", now=0.0)
    mesh.forget(["a"], now=0.05)
    assert (mesh.targets.by_address, mesh.now, mesh.get_timer()) == ({}, 0.05, 30)


@pytest.mark.parametrize("discovery", [True, False])
def test_with_discovery_the_peers_of_a_neighbour_are_dialed_after_100_ms(discovery) -> None:
    mesh = new_mesh(discovery=discovery)
    neighbour = Neighbour(mesh, peer(2, version=0))
    connections = (link(1), link(3)._replace(address="10.0.0.3:99"), link(4, is_outbound=False))
    run_until(mesh, 0.05)
    neighbour.advertise(peer(2, connections=connections), peer(3, [2]))
    run_until(mesh, 0.099)
    assert attempts(mesh) == []
    run_until(mesh, 0.1)
    assert attempts(mesh) == (["10.0.0.3:99", "10.0.0.4:6783"] if discovery else [])


@pytest.mark.parametrize(("name", "error"), [(3, ""), (9, "Found unknown remote name")])
def test_a_discovered_address_must_have_a_known_peer(name, error) -> None:
    mesh = new_mesh()
    Neighbour(mesh, peer(2, version=0)).advertise(peer(2, [1, 3]))
    run_until(mesh, 0.1)
    [(connection,)] = events_of(mesh, ConnectWanted)
    Neighbour(mesh, peer(name), connection)
    assert connection.close_reason.partition(":")[0] == error


def test_with_twenty_connections_new_addresses_wait_twice_as_long() -> None:
    mesh = new_mesh()
    neighbours = [Neighbour(mesh, peer(number, version=0)) for number in range(2, 22)]
    run_until(mesh, 1.0)
    neighbours[0].advertise(peer(2, [1, 30]))
    run_until(mesh, 1.19)
    assert attempts(mesh) == []
    run_until(mesh, 1.2)
    assert attempts(mesh) == ["10.0.0.30:6783"]


@pytest.mark.parametrize(("size", "patience_s"), [(8, 0), (9, 0.27), (200, 5)])
def test_only_a_dense_mesh_is_patient(size, patience_s) -> None:
    mesh = new_mesh()
    mesh.expected = size
    assert mesh.patience_s == pytest.approx(patience_s)


# -- gossip ----------------------------------------------------------------------------------------


def test_a_unicast_is_delivered_relayed_or_dropped() -> None:
    mesh, channel, sender, (two, three) = star(3)
    messages = [Gossip("test", 2, b"a", destination) for destination in (1, 3, 9)]
    two.send(*(message.emit(Tag.UNICAST) for message in messages))
    assert (channel.received, three.gossip("test")) == ([(2, b"a")], [(Tag.UNICAST, messages[1])])
    assert set(mesh.take_ready()) == {two.connection, three.connection}
    assert (sender.unicast(9, b"b"), sender.unicast(2, b"b")) == (False, True)
    assert two.gossip("test") == [(Tag.UNICAST, Gossip("test", 1, b"b", 2))]


def test_only_the_new_part_of_another_peer_s_broadcast_is_relayed_away_from_it() -> None:
    mesh, _, sender, (two, three) = star(3)
    for origin, data in ((2, b"a"), (2, b"old"), (1, b"own"), (2, b"b")):
        two.send(Gossip("test", origin, data).emit(Tag.BROADCAST))
    assert three.connection in mesh.take_ready()
    assert three.gossip("test") == [(Tag.BROADCAST, Gossip("test", 2, b"A+B"))]
    assert (sender.passes_on(2), sender.passes_on(9), two.gossip("test")) == (True, False, [])
    sender.broadcast(b"c")
    own = [(Tag.BROADCAST, Gossip("test", 1, b"c"))]
    assert (two.gossip("test"), three.gossip("test")) == (own, own)


@pytest.mark.parametrize(("size", "recipients"), [(2, 0), (3, 1), (8, 6), (9, 6), (12, 7)])
def test_new_gossip_goes_to_twice_the_logarithm_of_the_peers_but_not_back(size, recipients) -> None:
    mesh, _, _, (source, *others) = star(size)
    source.send(*(Gossip("test", 2, data).emit(Tag.GOSSIP) for data in (b"a", b"old")))
    assert len(mesh.take_ready()) == recipients + 1
    relayed = [message for other in others for message in other.gossip("test")]
    assert relayed == [(Tag.GOSSIP, Gossip("test", 1, b"A"))] * recipients
    assert source.gossip("test") == []


def test_gossip_prefers_a_neighbour_that_leads_to_many_peers() -> None:
    mesh, _, _, neighbours = star(21)
    neighbours[-1].advertise(peer(21, [1, *range(30, 40)], version=2))
    counts = Counter()
    for _ in range(30):
        neighbours[0].send(Gossip("test", 2, b"a").emit(Tag.GOSSIP))
        counts.update(mesh.take_ready())
    *leaves, relay = (counts[neighbour.connection] for neighbour in neighbours[1:])
    assert relay >= 28 > max(leaves)


def test_the_full_state_is_gossiped_every_30_s_once_the_expected_peers_are_there() -> None:
    mesh, _, _, (neighbour,) = star(2, state=b"state")
    mesh.add_channel("empty", Channel())
    mesh.data_plane.switch.macs[bytes(6)] = KnownMac(bytes(6), seen_at=-590.0)
    mesh.expected, counts = 2, []
    for now in (30.0, 59.0, 60.0, 89.0, 90.0):
        run_until(mesh, now)
        mesh.expected = 0
        counts.append(len(neighbour.gossip("test")))
        neighbour.send(HEARTBEAT)
        mesh.data_plane.receive_datagram(heartbeat_datagram(2), ("10.0.0.2", 6783))
    assert (counts, mesh.data_plane.switch.macs) == ([0, 0, 1, 0, 1], {})


@pytest.mark.parametrize(("size", "is_spread"), [(9, False), (10, True)])
def test_a_dense_mesh_spreads_its_periodic_gossip_over_the_interval(size, is_spread) -> None:
    mesh, _, _, neighbours = star(size, state=b"state")
    for now, is_due in ((30.0, not is_spread), (59.9, is_spread)):
        run_until(mesh, now)
        assert bool([neighbour for neighbour in neighbours if neighbour.gossip("test")]) == is_due


# -- the topology ----------------------------------------------------------------------------------


def test_unreachable_peers_are_forgotten_with_their_mac_addresses() -> None:
    mesh, _, _, (two, three) = star(3)
    three.advertise(peer(3, [1, 4], version=2))
    mesh.data_plane.switch.macs[bytes(6)] = KnownMac((4).to_bytes(6, "big"), seen_at=0.0)
    three.connection.failed("reset", now=5.0)
    run_until(mesh, 5.05)
    assert [event.peer.name for event in events_of(mesh, PeerGone)] == [3, 4]
    assert (mesh.data_plane.switch.macs, mesh.routes.gossip_broadcast(3)) == ({}, ())
    assert two.records() == [mesh.topology.own]


def test_the_pause_before_an_announcement_doubles_during_a_burst() -> None:
    mesh, _, _, (neighbour,) = star(2)
    for quiet_s, pause_s in (
        (0, 0.05),
        (0, 0.1),
        (0, 0.2),
        (0.9, 0.4),
        (0, 0.8),
        (0, 1),
        (1.1, 0.05),
    ):
        run_until(mesh, mesh.now + quiet_s)
        changed_at = mesh.now
        mesh.established(neighbour.connection)
        run_until(mesh, changed_at + pause_s / 2)
        mesh.established(neighbour.connection)
        run_until(mesh, changed_at + pause_s - 0.001)
        assert neighbour.records() == []
        run_until(mesh, changed_at + pause_s)
        assert neighbour.records() == [mesh.topology.own]


def test_a_short_id_that_a_lower_name_also_has_is_replaced_and_announced() -> None:
    mesh = new_mesh(5)
    neighbour, short_id = Neighbour(mesh, peer(2, version=0)), mesh.topology.own.short_id
    run_until(mesh, 5.0)
    neighbour.messages()
    neighbour.advertise(peer(2, [5], short_id=short_id))
    run_until(mesh, 5.05)
    [record] = neighbour.records()
    assert (record.name, record.short_id != short_id) == (5, True)


@pytest.mark.parametrize(("uid", "is_greeted"), [(103, False), (7, True)])
def test_a_known_peer_gets_the_full_state_only_if_it_has_restarted(uid, is_greeted) -> None:
    mesh, _, _, (two,) = star(2)
    two.advertise(peer(2, [1, 3], version=2), peer(3, [2]))
    assert bool(Neighbour(mesh, peer(3, uid=uid)).greeting) == is_greeted


# -- queues ----------------------------------------------------------------------------------------


def test_a_peer_that_does_not_read_is_dropped(monkeypatch) -> None:
    neighbour = star(2)[3][0]
    monkeypatch.setattr(outbox, "MAX_WAITING", 4)
    connection = neighbour.connection
    for _ in range(2):
        neighbour.messages()
        connection.put(b"12")
        connection.put(b"34")
    assert not connection.is_closed
    connection.put(b"5")
    assert connection.close_reason == "the peer is not reading: 4 bytes are queued"


def test_the_oldest_waiting_payloads_of_an_unknown_channel_are_dropped(monkeypatch) -> None:
    monkeypatch.setattr(carried, "MAX_UNKNOWN_WAITING", 4)
    join = UnknownChannel("other").join
    assert join((b"1", b"23"), (b"45",)) == (b"23", b"45")
    assert join((b"1",), (b"23456",)) == (b"23456",)


def test_unknown_gossip_is_recognized_for_thirty_seconds() -> None:
    channel = UnknownChannel("other")
    arrivals = [(b"a", 1), (b"b", 20), (b"a", 30.9), (b"a", 31), (b"b", 31)]
    relayed = [channel.merge_gossip(data, now) for data, now in arrivals]
    assert relayed == [(b"a",), (b"b",), None, (b"a",), None]


def test_the_name_of_a_channel_has_at_most_255_characters() -> None:
    channels = ChannelTable()
    assert channels.get("c" * 255) is channels.get("c" * 255)
    with pytest.raises(MeshError, match="a name of 256 characters"):
        channels.get("c" * 256)


def test_each_input_sets_the_time_of_the_mesh() -> None:
    mesh = new_mesh()
    connection = mesh.accept("10.0.0.2:40000", now=1.0)
    times = [mesh.now]
    connection.receive_data(b"w", now=2.0)
    times.append(mesh.now)
    connection.failed("reset", now=3.0)
    assert [*times, mesh.now] == [1, 2, 3]
    assert connection.data_to_send() == b""


def test_an_attempt_that_has_opened_survives_an_inbound_connection_of_its_peer() -> None:
    mesh = new_mesh()
    mesh.connect(["10.0.0.2"], now=0.0)
    [(attempt,)] = events_of(mesh)
    attempt.opened(now=0.0)
    Neighbour(mesh, peer(2))
    assert not attempt.is_closed


def test_a_channel_without_a_receiver_is_relayed_under_its_name() -> None:
    _, _, _, (two, three) = star(3)
    message = Gossip("other", 2, b"a")
    two.send(message.emit(Tag.BROADCAST))
    assert three.gossip("other") == [(Tag.BROADCAST, message)]
