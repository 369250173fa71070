"""Connections between peers: rejected peers, error messages, and close reasons."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from podwire.agents.weave.core.channel import MeshError, Peer, PeerConnection
from podwire.agents.weave.core.mesh.carried import ChannelTable
from podwire.agents.weave.core.mesh.events import ConnectionEnded, ConnectWanted
from podwire.agents.weave.core.mesh.features import Introduction
from podwire.agents.weave.core.mesh.mesh import MAX_UNIDENTIFIED, Mesh
from podwire.agents.weave.core.mesh.messages import Gossip, Tag
from podwire.agents.weave.core.mesh.pace import AT_ONCE, EVERY_S, Pace
from podwire.agents.weave.core.mesh.records import DEFINITIONS, emit_record
from podwire.agents.weave.core.mesh.settings import MeshSettings
from podwire.agents.weave.core.mesh.targets import MAX_ATTEMPTS, TargetState
from podwire.agents.weave.core.mesh.wire import MAX_FIRST_FRAME, MAX_FRAME, Wire

if TYPE_CHECKING:
    from podwire.agents.weave.core.mesh.connection import Connection

OURS, THEIRS = 0x02000000000A, 0x02000000000B
HEADER = b"weave\1\2"


def make_mesh(settings: MeshSettings | None = None) -> Mesh:
    rng = random.Random(1)
    return Mesh(
        OURS,
        "kube-0",
        settings or MeshSettings(),
        rng=rng,
        new_key=lambda: rng.randbytes(32),
        now=0.0,
    )


def their_wire(peer: Peer, connection_id: int = 5, password: bytes | None = None) -> Wire:
    features = Introduction(peer, connection_id, overlays=("sleeve",)).emit()
    return Wire(features, is_outbound=True, password=password, private_key=bytes(range(32)))


def join(mesh: Mesh, peer: Peer, uid: int = 5) -> tuple[Connection, Wire]:
    """Connect with a peer, discarding what is sent to it.  ``uid`` is the connection's."""
    connection = mesh.accept("10.0.0.2:40000", now=mesh.now)
    wire = their_wire(peer, connection.uid ^ uid)
    for _ in range(3):
        wire.receive_data(connection.data_to_send())
        connection.receive_data(wire.take_output(), now=mesh.now)
    return connection, wire


def told(connection: Connection, wire: Wire) -> list[bytes]:
    """Return all messages that are queued for the other side."""
    messages = []
    while data := connection.data_to_send():
        messages += wire.receive_data(data)
    return messages


@pytest.mark.parametrize(
    ("octets", "text"),
    [
        (b"HTTP/1.1", "remote protocol header not recognised: b'HTTP/'"),
        (b"weave\3\4", "remote version range [3,4] is incompatible with ours [1,2]"),
        (b"weave\1\1", "remote supports only protocol version 1, which is not implemented"),
        (HEADER + b"\2", "Bad encryption flag 2"),
        (
            HEADER + b"\1",
            "no password specificed, but peer requested an encrypted connection",
        ),
        (
            HEADER + b"\0" + (MAX_FIRST_FRAME + 1).to_bytes(4, "big"),
            f"incoming message exceeds maximum size: {MAX_FIRST_FRAME + 1} > {MAX_FIRST_FRAME}",
        ),
        (HEADER + b"\0\0\0\0\3abc", "features: gob: "),
    ],
)
@pytest.mark.parametrize("size", [1, 100], ids=["octet by octet", "at once"])
def test_invalid_peers_are_rejected(octets: bytes, text: str, size: int) -> None:
    mesh = make_mesh()
    before = mesh.topology.own
    connection = mesh.accept("10.0.0.2:40000", now=0.0)
    for start in range(0, len(octets), size):
        connection.receive_data(octets[start : start + size], now=0.0)
    assert connection.is_closed
    if "header not" not in text:
        assert connection.close_reason.startswith(text)
    assert (mesh.topology.own, mesh.connections) == (before, {})


def test_a_peer_without_a_password_is_rejected_by_one_with_it() -> None:
    mesh = make_mesh(MeshSettings(password=b"secret"))
    connection = mesh.accept("10.0.0.2:40000", now=0.0)
    connection.receive_data(HEADER + b"\0", now=0.0)
    assert connection.close_reason == (
        "password specified, but peer requested an unencrypted connection"
    )


@pytest.mark.parametrize(
    ("key", "text"),
    [
        (bytes(32), "the peer's public key is invalid"),
        (b"\x09" + bytes(31), "a message cannot be decrypted: the passwords differ"),
    ],
)
def test_invalid_keys_are_rejected(key: bytes, text: str) -> None:
    mesh = make_mesh(MeshSettings(password=b"secret"))
    connection = mesh.accept("10.0.0.2:40000", now=0.0)
    connection.receive_data(HEADER + b"\1" + key + b"\0\0\0\x20" + bytes(32), now=0.0)
    assert connection.close_reason == text


def test_another_password() -> None:
    mesh = make_mesh(MeshSettings(password=b"secret"))
    connection = mesh.accept("10.0.0.2:40000", now=0.0)
    wire = their_wire(Peer(THEIRS, "kube-1", 1), password=b"wrong")
    wire.receive_data(connection.data_to_send()[: len(HEADER) + 33])
    connection.receive_data(wire.take_output(), now=0.0)
    assert connection.close_reason == "a message cannot be decrypted: the passwords differ"


def test_self_connections_and_name_collisions_are_rejected() -> None:
    mesh = make_mesh()
    own = mesh.topology.own
    connection, _ = join(mesh, own)
    assert connection.close_reason == "cannot connect to ourself"
    connection, _ = join(mesh, own._replace(uid=7, nickname="other"))
    assert connection.close_reason == (
        'local "02:00:00:00:00:0a(kube-0)" and remote "02:00:00:00:00:0a(other)" '
        "peer names collision"
    )
    assert mesh.topology.own == own


@pytest.mark.parametrize(("uids", "stays"), [((5, 6), 0), ((6, 5), 1), ((5, 5), None)])
def test_of_two_connections_to_a_peer_the_one_with_the_lower_uid_stays(
    uids: tuple[int, int], stays: int | None
) -> None:
    mesh = make_mesh()
    connections = [join(mesh, Peer(THEIRS, "kube-1", 1), uid)[0] for uid in uids]
    assert mesh.connections == ({} if stays is None else {THEIRS: connections[stays]})
    assert len(mesh.topology.own.connections) == len(mesh.connections)
    refused = {each.close_reason for each in connections if each not in mesh.connections.values()}
    assert refused == {
        "Multiple connections to 02:00:00:00:00:0b(kube-1) added to 02:00:00:00:00:0a(kube-0)"
    }


def test_a_name_collision_triggers_a_liveness_check_of_the_first_peer() -> None:
    mesh = make_mesh()
    first, wire = join(mesh, Peer(THEIRS, "kube-1", 1), 5)
    told(first, wire)
    other, _ = join(mesh, Peer(THEIRS, "impostor", 2), 6)
    assert not first.is_closed
    assert other.close_reason.endswith("; another process has this name at 10.0.0.2:40000")
    assert told(first, wire) == [bytes((Tag.HEARTBEAT,))]


def test_too_many_peers_and_too_many_unidentified_connections() -> None:
    mesh = make_mesh(MeshSettings(connection_limit=1))
    join(mesh, Peer(THEIRS, "kube-1", 1))
    refused, _ = join(mesh, Peer(THEIRS + 1, "kube-2", 2))
    assert refused.close_reason == "Connection limit reached (1)"
    unidentified = [
        mesh.accept(f"10.0.0.2:{port}", now=0.0) for port in range(MAX_UNIDENTIFIED + 1)
    ]
    assert not any(each.is_closed for each in unidentified[:-1])
    assert (
        unidentified[-1].close_reason
        == f"more than {MAX_UNIDENTIFIED} connections from unidentified peers"
    )


def test_a_silent_connection_times_out() -> None:
    mesh = make_mesh()
    mute = mesh.accept("10.0.0.2:40000", now=0.0)
    talking, wire = join(mesh, Peer(THEIRS, "kube-1", 1))
    mesh.handle_timer(now=10.0)
    assert mute.close_reason == "no protocol header within 10 s"
    mesh.handle_timer(now=30.0)
    assert bytes((Tag.HEARTBEAT,)) in told(talking, wire)
    talking.receive_data(wire.emit(bytes((Tag.HEARTBEAT,))), now=40.0)
    # No heartbeat of sleeve has come, though.
    mesh.handle_timer(now=60.0)
    assert talking.close_reason == "timed out waiting for UDP heartbeat"


@pytest.mark.parametrize(
    ("message", "text"),
    [
        (bytes((Tag.GOSSIP,)) + b"junk", "gossip: gob: "),
        (
            Gossip("topology", THEIRS, b"junk").emit(Tag.GOSSIP),
            "topology: truncated message of 106 bytes",
        ),
        (
            Gossip("topology", THEIRS, b"junk").emit(Tag.BROADCAST),
            "topology: truncated message of 106 bytes",
        ),
        (
            Gossip("topology", THEIRS, b"", OURS).emit(Tag.UNICAST),
            "unexpected topology gossip unicast",
        ),
        (
            Gossip("topology", THEIRS, DEFINITIONS + emit_record(Peer(THEIRS)).summary).emit(
                Tag.GOSSIP
            ),
            "topology: the last peer has no connection list",
        ),
        (Gossip("x" * 256, THEIRS, b"").emit(Tag.GOSSIP), "gossip on a channel with a name of 256"),
    ],
)
def test_messages_that_close_a_connection_and_change_nothing(message: bytes, text: str) -> None:
    mesh = make_mesh()
    connection, wire = join(mesh, Peer(THEIRS, "kube-1", 1))
    others = [peer for peer in mesh.topology.all() if peer.name != OURS]
    connection.receive_data(wire.emit(message), now=0.0)
    assert connection.close_reason.startswith(text)
    assert [peer for peer in mesh.topology.all() if peer.name != OURS] == others


def test_messages_that_are_ignored() -> None:
    mesh = make_mesh()
    connection, wire = join(mesh, Peer(THEIRS, "kube-1", 1))
    for message in (b"", b"\x63what", bytes((Tag.OVERLAY,)), bytes((Tag.OVERLAY, 1, 1))):
        connection.receive_data(wire.emit(message), now=0.0)
    assert not connection.is_closed
    assert not connection.is_established


def test_a_gigantic_message_is_not_collected() -> None:
    mesh = make_mesh()
    connection, _ = join(mesh, Peer(THEIRS, "kube-1", 1))
    connection.receive_data((MAX_FRAME + 1).to_bytes(4, "big"), now=0.0)
    assert connection.close_reason.startswith("incoming message exceeds maximum size")


def test_unknown_channels_have_a_limit() -> None:
    table = ChannelTable()
    for number in range(table.MAX_UNKNOWN):
        table.get(f"channel {number}")
    with pytest.raises(MeshError, match="more than 32 unknown channels"):
        table.get("one more")


def test_unknown_gossip_is_passed_on_once_in_30_s() -> None:
    channel = ChannelTable().get("words")
    assert channel.merge_gossip(b"hello", 0.0) == (b"hello",)
    assert channel.merge_gossip(b"hello", 29.0) is None
    assert channel.merge_gossip(b"hello", 31.0) == (b"hello",)


def test_retries_take_longer_and_longer() -> None:
    mesh = make_mesh()
    mesh.connect(["10.0.0.9"], now=0.0)
    ((address, target),) = mesh.targets.by_address.items()
    assert (address, target.state) == ("10.0.0.9:6783", TargetState.ATTEMPTING)
    waits = []
    for _ in range(20):
        event = mesh.next_event()
        while not hasattr(event, "connection") or event.connection.is_closed:  # type: ignore[union-attr]
            event = mesh.next_event()
        event.connection.failed("connect: refused", now=mesh.now)  # type: ignore[union-attr]
        assert target.try_at is not None
        waits.append(target.try_at - mesh.now)
        mesh.handle_timer(now=target.try_at)
    assert 1.0 <= waits[0] <= 3.0
    assert all(180 <= wait <= 540 for wait in waits[-5:])
    # The operator is in a hurry.
    mesh.connect(["10.0.0.9"], now=mesh.now)
    assert 1.0 <= target.backoff.next_delay_s() < 3.0


def test_a_configured_peer_that_has_connected_itself_is_left_alone() -> None:
    mesh = make_mesh()
    mesh.connect(["10.0.0.2"], now=0.0)
    (target,) = mesh.targets.by_address.values()
    join(mesh, Peer(THEIRS, "kube-1", 1))
    wanted = mesh.next_event()
    wanted.connection.failed("connect: refused", now=0.0)  # type: ignore[union-attr]
    mesh.handle_timer(now=5.0)
    assert target.state is TargetState.SUSPENDED


def test_a_peer_that_is_about_to_introduce_itself_is_waited_for() -> None:
    mesh = make_mesh()
    stranger = mesh.accept("10.0.0.2:40000", now=0.0)
    mesh.connect(["10.0.0.2"], now=0.0)
    assert mesh.next_event() is None
    stranger.failed("connection reset by peer", now=1.0)
    mesh.handle_timer(now=1.2)
    events = list(iter(mesh.next_event, None))
    assert [type(event) for event in events] == [ConnectionEnded, ConnectWanted]


def test_an_outgoing_attempt_is_cancelled_when_the_peer_connects_first() -> None:
    mesh = make_mesh()
    mesh.connect(["10.0.0.2"], now=0.0)
    wanted = mesh.next_event()
    assert isinstance(wanted, ConnectWanted)
    connection, _ = join(mesh, Peer(THEIRS, "kube-1", 1))
    assert wanted.connection.close_reason == "the peer has already connected to this node"
    assert wanted.connection in mesh.take_ready()
    assert mesh.connections == {THEIRS: connection}


def test_only_addresses_that_can_be_reached_are_discovered() -> None:
    rng = random.Random(1)
    mesh = Mesh(
        OURS,
        "kube-0",
        MeshSettings(),
        rng=rng,
        new_key=lambda: rng.randbytes(32),
        now=0.0,
        can_connect=lambda address: address.startswith("10."),
    )
    connection, wire = join(mesh, Peer(THEIRS, "kube-1", 1))
    links = (
        PeerConnection(OURS, "10.0.0.1:6783", True, True),
        PeerConnection(3, "10.0.0.3:6783", True, True),
        PeerConnection(4, "10.0.0.4:45678", False, True),
        PeerConnection(5, "192.0.2.1:6783", True, True),
    )
    record = emit_record(Peer(THEIRS, "kube-1", 1, 2, 3, links))
    payload = DEFINITIONS + b"".join(record)
    connection.receive_data(
        wire.emit(Gossip("topology", THEIRS, payload).emit(Tag.GOSSIP)), now=0.0
    )
    mesh.handle_timer(now=0.2)
    assert set(mesh.targets.by_address) == {"10.0.0.3:6783", "10.0.0.4:6783"}


def test_concurrent_connection_attempts_are_limited() -> None:
    mesh = make_mesh()
    mesh.connect([f"10.1.{number >> 8}.{number & 255}" for number in range(400)], now=0.0)
    attempts = [event for event in iter(mesh.next_event, None) if isinstance(event, ConnectWanted)]
    assert len(attempts) == MAX_ATTEMPTS
    for event in attempts[:50]:
        event.connection.failed("connect: refused", now=0.5)
    mesh.handle_timer(now=0.6)
    more = [event for event in iter(mesh.next_event, None) if isinstance(event, ConnectWanted)]
    assert len(more) == 50
    assert not {event.connection.address for event in more} & {
        event.connection.address for event in attempts
    }


def test_a_peer_may_open_all_its_connections_concurrently() -> None:
    """Otherwise a large mesh starts partly connected, and votes must be relayed through it."""
    limit = MeshSettings().connection_limit
    assert limit
    mesh = make_mesh()
    mesh.connect([f"10.1.0.{number}" for number in range(limit)], now=0.0)
    attempts = [event for event in iter(mesh.next_event, None) if isinstance(event, ConnectWanted)]
    assert len(attempts) == limit


def test_accepting_is_rate_limited() -> None:
    pace = Pace()
    assert [pace.delay(100.0) for _ in range(AT_ONCE)] == [0.0] * AT_ONCE
    assert pace.delay(100.0) == pytest.approx(EVERY_S)
    assert pace.delay(100.0) == pytest.approx(2 * EVERY_S)
    assert pace.delay(200.0) == 0.0
