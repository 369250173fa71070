"""Frames between neighbours: octets of datagrams, heartbeats, sizes, and where frames go."""

from __future__ import annotations

import pytest

from podwire.agents.weave.core.channel import Peer, PeerConnection
from podwire.agents.weave.core.mesh import oversize
from podwire.agents.weave.core.mesh.routes import Routes
from podwire.agents.weave.core.mesh.sleeve import (
    ESTABLISHED,
    FRAGMENT_TEST_SIZE,
    FRAGMENTS_ARRIVE,
    MIN_MTU,
    SIZE_ARRIVES,
    WINDOW,
    SleeveLink,
)
from podwire.agents.weave.core.mesh.switch import MAC_AGE_S, Switch
from podwire.emulator.net.stack.timers import Timers
from podwire.emulator.net.wire import icmpv4, ipv4
from podwire.emulator.net.wire.sleeve import MeshFrame, parse_frames

A, B, C = (bytes.fromhex(f"02000000000{digit}") for digit in "abc")
NUMBERS = [int.from_bytes(name, "big") for name in (A, B, C)]
UID = 0x0102030405060708
HERE, THERE = ("10.0.0.1", 6783), ("10.0.0.2", 6783)
FRAME = b"\xff" * 6 + bytes.fromhex("020000000101 0800") + b"payload"


class End:
    """A link, and the messages that it has sent to its neighbour over TCP."""

    def __init__(
        self,
        own: bytes,
        neighbour: bytes,
        *,
        opener: bool,
        key: bytes | None = None,
        patience_s: float = 0,
    ) -> None:
        self.now = 0.0
        self.timers = Timers(lambda: None)
        self.answers: list[tuple[int, bytes]] = []
        self.events: list[str] = []
        self.link = SleeveLink(
            own,
            neighbour,
            uid=UID,
            is_outbound=opener,
            key=key,
            underlay_mtu=1500,
            address=THERE if opener else None,
            timers=self.timers,
            clock=lambda: self.now,
            reply=lambda tag, message: self.answers.append((tag, message)),
            on_established=lambda: self.events.append("established"),
            on_silent=lambda: self.events.append("silent"),
            on_output=lambda link: None,
            patience_s=patience_s,
        )

    def advance(self, to: float) -> None:
        """Let time pass."""
        while (at := self.timers.next_at()) is not None and at <= to:
            self.now = at
            self.timers.run(at)
        self.now = to


def pair(key: bytes | None = None) -> tuple[End, End]:
    return End(A, B, opener=True, key=key), End(B, A, opener=False, key=key)


def test_octets_of_a_heartbeat() -> None:
    near, _ = pair()
    near.link.start()
    (datagram,) = near.link.take_datagrams()
    # Sender, source, destination, length, no MACs and type, uid.
    assert datagram == A + A + B + b"\0\x16" + bytes(14) + bytes(range(1, 9))


def test_octets_of_an_encrypted_datagram() -> None:
    near, far = pair(bytes(range(32)))
    near.link.send(A, B, FRAME)
    (datagram,) = near.link.take_datagrams()
    # The first one with DF has number 0; a box has 16 octets more than its content.
    assert datagram[:14] == A + b"\x80" + bytes(7)
    assert len(datagram) == 6 + 8 + 16 + 14 + len(FRAME)
    far.link.address = HERE
    assert far.link.receive_datagram(datagram, HERE) == [MeshFrame(A, B, FRAME)]
    # A datagram cannot be replayed or modified.
    assert far.link.receive_datagram(datagram, HERE) == []
    near.link.send(A, B, FRAME)
    (datagram,) = near.link.take_datagrams()
    assert far.link.receive_datagram(datagram[:-1] + b"\0", HERE) == []
    assert far.link.receive_datagram(datagram, HERE)


def test_datagrams_may_overtake_each_other_but_not_by_far() -> None:
    near, far = pair(bytes(range(32)))
    far.link.address = HERE
    datagrams = []
    for _ in range(WINDOW + 1):
        near.link.send(A, B, FRAME)
        datagrams += near.link.take_datagrams()
    assert far.link.receive_datagram(datagrams[2], HERE)
    assert far.link.receive_datagram(datagrams[1], HERE)
    assert far.link.receive_datagram(datagrams[-1], HERE)
    assert far.link.receive_datagram(datagrams[0], HERE) == []


def test_heartbeats_establish_a_connection_and_their_absence_times_it_out() -> None:
    near, far = pair()
    near.link.start()
    far.link.start()
    assert far.link.take_datagrams() == []
    (heartbeat,) = near.link.take_datagrams()
    far.link.receive_datagram(heartbeat, HERE)
    assert (far.link.address, far.answers) == (HERE, [(ESTABLISHED, b"")])
    assert len(far.link.take_datagrams()) == 1
    near.link.receive_reply(ESTABLISHED, b"")
    assert (near.events, near.link.is_established) == (["established"], True)
    # Only the first heartbeat is answered.  The neighbour may have moved.
    far.link.receive_datagram(heartbeat, ("10.0.0.3", 6783))
    assert (len(far.answers), far.link.address) == (1, ("10.0.0.3", 6783))
    far.advance(59.0)
    assert far.events == []
    far.advance(60.0)
    assert far.events == ["silent"]


def test_heartbeats_of_another_connection_are_ignored() -> None:
    _, far = pair()
    far.link.start()
    other = A + A + B + b"\0\x16" + bytes(14) + bytes(8)
    far.link.receive_datagram(other, HERE)
    assert (far.link.address, far.answers) == (None, [])


def test_mtu_probes_are_answered() -> None:
    _, far = pair()
    for size in (FRAGMENT_TEST_SIZE, 1452):
        far.link.receive_datagram(A + A + B + size.to_bytes(2, "big") + bytes(size), HERE)
    assert far.answers == [(FRAGMENTS_ARRIVE, b""), (SIZE_ARRIVES, (1438).to_bytes(2, "big"))]


@pytest.mark.parametrize(("key", "mtu"), [(None, 1438), (bytes(32), 1414)])
def test_the_mtu_is_the_nics_if_that_size_arrives(key: bytes | None, mtu: int) -> None:
    near, far = pair(key)
    near.link.start()
    near.link.receive_reply(ESTABLISHED, b"")
    far.link.receive_datagram(near.link.take_datagrams()[-1], HERE)
    assert far.answers == [(SIZE_ARRIVES, mtu.to_bytes(2, "big"))]
    near.link.receive_reply(*far.answers[0])
    assert near.link.mtu == mtu
    near.advance(9.0)
    assert near.link.take_datagrams() == []


def test_the_largest_size_that_arrives_is_found() -> None:
    near, _ = pair()
    near.link.start()
    near.link.receive_reply(ESTABLISHED, b"")
    for _ in range(1000):
        for datagram in near.link.take_datagrams():
            assert len(datagram) + 28 <= 1500
            size = len(datagram) - 6 - 14 - 14
            if len(datagram) > 100 and size <= 1000:
                near.link.receive_reply(SIZE_ARRIVES, size.to_bytes(2, "big"))
        near.advance(near.now + 0.05)
    assert near.link.mtu == 1000
    assert MIN_MTU < 1000


def test_small_frames_share_a_datagram() -> None:
    near, _ = pair()
    for _ in range(250):
        near.link.send(A, B, FRAME[:14])
    datagrams = near.link.take_datagrams()
    assert [len(list(parse_frames(each[6:]))) for each in datagrams] == [52, 52, 52, 52, 42]
    assert max(map(len, datagrams)) + 28 <= 1500


def test_truncated_frames_are_ignored() -> None:
    whole = A + B + len(FRAME).to_bytes(2, "big") + FRAME
    assert list(parse_frames(whole + whole[:-1])) == [MeshFrame(A, B, FRAME)]
    assert list(parse_frames(A + B + b"\0\x05short")) == []


# -- frames that are too big -----------------------------------------------------------------------


def packet(size: int, frag: int) -> bytes:
    return FRAME[:14] + ipv4.build(0x0A200001, 0x0A2C0001, 17, bytes(size - 20), frag=frag)


def test_a_packet_without_df_is_fragmented() -> None:
    pieces = oversize.fragment(packet(3000, 0), 1438)
    assert [len(piece) - 14 for piece in pieces] == [1436, 1436, 168]
    assert oversize.fragment(packet(3000, ipv4.DF), 1438) == []


def test_the_sender_of_a_df_packet_learns_the_mtu() -> None:
    answer = oversize.too_big_error(packet(3000, ipv4.DF), 1438)
    assert answer is not None
    assert answer[:12] == FRAME[6:12] + FRAME[:6]
    outer = ipv4.Ipv4.parse(answer[14:])
    assert (outer.src, outer.dst) == (0x0A2C0001, 0x0A200001)
    error = icmpv4.Icmp.parse(answer[34:])
    assert (error.type, error.code, error.mtu) == (3, 4, 1438)
    assert oversize.too_big_error(FRAME, 1438) is None


# -- switching -------------------------------------------------------------------------------------


def switches() -> list[Switch]:
    """Of three peers in a line: A, B, C."""
    a, b, c = NUMBERS
    links = {a: (b,), b: (a, c), c: (b,)}
    peers = {
        name: Peer(
            name, connections=tuple(PeerConnection(other, "", True, True) for other in others)
        )
        for name, others in links.items()
    }
    return [Switch(name, Routes(name, peers)) for name in NUMBERS]


def ethernet(destination: str, source: str) -> bytes:
    return bytes.fromhex(destination + source + "0800") + b"data"


POD_A, POD_C, ALL = "020000000101", "020000000103", "ffffffffffff"


def test_frames_go_where_their_addresses_are() -> None:
    a, b, c = switches()
    question = ethernet(ALL, POD_A)
    (copy,) = a.capture(question, 0.0)
    assert copy == (NUMBERS[1], (A, B, question))
    is_ours, (copy,) = b.receive(copy.frame, 0.0)
    assert (is_ours, copy) == (True, (NUMBERS[2], (A, C, question)))
    assert c.receive(copy.frame, 0.0) == (True, [])

    answer = ethernet(POD_A, POD_C)
    (copy,) = c.capture(answer, 1.0)
    assert copy == (NUMBERS[1], (C, A, answer))
    is_ours, (copy,) = b.receive(copy.frame, 1.0)
    assert (is_ours, copy) == (False, (NUMBERS[0], (C, A, answer)))
    assert a.receive(copy.frame, 1.0) == (True, [])


def test_local_frames_are_not_forwarded() -> None:
    a, _, _ = switches()
    a.capture(ethernet(ALL, POD_A), 0.0)
    assert a.capture(ethernet(POD_A, "020000000102"), 0.0) == []
    assert a.capture(ethernet("0180c2000000", POD_A), 0.0) == []
    # What came out of the mesh here does not go back.
    a.receive(MeshFrame(C, A, ethernet(ALL, POD_C)), 0.0)
    assert a.capture(ethernet(ALL, POD_C), 0.0) == []


def test_addresses_are_forgotten() -> None:
    a, _, _ = switches()
    a.receive(MeshFrame(C, A, ethernet(ALL, POD_C)), 0.0)
    a.receive(MeshFrame(B, A, ethernet(ALL, ALL)), 0.0)
    assert list(a.macs) == [bytes.fromhex(POD_C)]
    a.forget_old(MAC_AGE_S - 1)
    assert a.macs
    a.forget_peer(NUMBERS[2])
    assert not a.macs


@pytest.mark.parametrize("path_mtu", [1500, 1000])
def test_in_a_dense_mesh_the_first_probe_leaves_with_the_first_heartbeat(path_mtu: int) -> None:
    near, far = End(A, B, opener=True, patience_s=3), End(B, A, opener=False, patience_s=3)
    near.link.start()
    rounds = []
    while near.now < 200:
        datagrams = near.link.take_datagrams()
        for datagram in datagrams:
            if len(datagram) + 28 <= path_mtu:
                far.link.receive_datagram(datagram, HERE)
        answers, far.answers = far.answers, []
        for answer in answers:
            near.link.receive_reply(*answer)
        rounds.append([len(datagram) + 28 for datagram in datagrams])
        near.advance(near.now + 0.005)
    assert rounds[0] == [70, 1500]
    assert near.link.mtu == path_mtu - 62
    probes = [size for sizes in rounds for size in sizes if size != 70]
    assert (len(probes) == 1) == (path_mtu == 1500)
