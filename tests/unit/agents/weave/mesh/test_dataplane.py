"""Frames between the bridge of peer 1 and its neighbours 2 and 3, and the timers of one link."""

from __future__ import annotations

import pytest

from podwire.agents.weave.core.mesh import oversize, switch
from podwire.agents.weave.core.mesh.dataplane import DataPlane
from podwire.agents.weave.core.mesh.routes import Routes
from podwire.agents.weave.core.mesh.sleeve import (
    ESTABLISHED,
    SIZE_ARRIVES,
    WINDOW,
    SleeveLink,
    _Window,
)
from podwire.emulator.net.stack.timers import Timers
from podwire.emulator.net.wire import ipv4
from podwire.emulator.net.wire.sleeve import MeshFrame, parse_frames
from tests.support.networks.weave_values import peer, run_until

BROADCAST = b"\xff" * 6
HEARTBEAT = bytes(21) + b"\5"
# 1,500 less IP, UDP, the sender's name, a frame's names and length, and its Ethernet header.
MTU = 1500 - 28 - 6 - 14 - 14


def name(number: int) -> bytes:
    return number.to_bytes(6, "big")


def mac(number: int) -> bytes:
    return bytes((2, 0, 0, 0, 0, number))


def frame(source: int, destination: bytes = BROADCAST, packet: bytes = b"payload") -> bytes:
    return destination + mac(source) + b"\x08\0" + packet


def packet_of(size: int, *, may_fragment: bool) -> bytes:
    header = ipv4.Ipv4.parse(ipv4.build(1, 2, ipv4.UDP, bytes(size - 20)))
    return header._replace(frag=0 if may_fragment else ipv4.DF).emit()


class Node:
    """Peer 1, which reaches 4 through 3.  Its links have the uid 5, and 3's address is port 3."""

    def __init__(self, *, key: bytes | None = None, patience_s: float = 0, mtu: int = 1500) -> None:
        self.now, self.timers = 0.0, Timers(lambda: None)
        self.replies, self.heartbeats = [], []
        links = {1: [2, 3], 2: [1], 3: [1, 4], 4: [3]}
        self.routes = Routes(1, {number: peer(number, ends) for number, ends in links.items()})
        self.plane = DataPlane(1, self.routes, lambda: self.now)
        self.links = {}
        for number in (2, 3):
            self.links[number] = SleeveLink(
                name(1),
                name(number),
                uid=5,
                is_outbound=number == 2,
                key=key,
                underlay_mtu=mtu,
                address=("host", number),
                timers=self.timers,
                clock=lambda: self.now,
                reply=lambda tag, message: self.replies.append(tag),
                on_established=lambda: None,
                on_silent=lambda: self.replies.append("silent"),
                on_output=self.plane.has_output,
                patience_s=patience_s,
                on_heartbeat=lambda kind: self.heartbeats.append((self.now, kind)),
            )
            self.plane.add(number, self.links[number])

    def receive(self, sender: int, source: int, destination: int, data: bytes) -> None:
        datagram = name(sender) + MeshFrame(name(source), name(destination), data).emit()
        self.plane.receive_datagram(datagram, ("host", sender))

    def sent(self, plane: DataPlane | None = None) -> list[tuple[int, int, int, bytes]]:
        """Return the next hop, the source, the destination and the content of each frame."""
        return [
            (hop, sent.source[-1], sent.destination[-1], sent.frame)
            for datagram, (_, hop) in (plane or self.plane).take_datagrams()
            for sent in parse_frames(datagram[6:])
        ]

    def probes(self, until: float) -> list[tuple[float, int]]:
        """Run the timers, and return the time and the size of each probe of the MTU."""
        probes = []
        while True:
            frames = [data for _, _, _, data in self.sent() if data != HEARTBEAT]
            probes += [(round(self.now, 6), len(data) - 14) for data in frames]
            if self.now >= until:
                return probes
            run_until(self, min(self.timers.next_at(), until))


def test_a_broadcast_goes_to_the_bridge_and_to_each_neighbour_further_from_its_source() -> None:
    node = Node()
    node.plane.capture(frame(1))
    assert node.sent() == [(2, 1, 2, frame(1)), (3, 1, 3, frame(1))]
    node.receive(3, 4, 1, frame(4))
    assert (node.sent(), node.plane.take_frames()) == ([(2, 4, 2, frame(4))], [frame(4)])
    assert (node.sent(), node.plane.take_frames()) == ([], [])


def test_a_frame_for_another_peer_is_only_forwarded_and_a_stranger_s_is_ignored() -> None:
    node = Node()
    node.receive(2, 2, 4, frame(2))
    node.receive(2, 2, 9, frame(2))
    node.receive(9, 9, 1, frame(9))
    assert (node.sent(), node.plane.take_frames()) == ([(3, 2, 4, frame(2))], [])
    assert node.plane.switch.macs == {}


def test_learned_addresses_end_the_flooding() -> None:
    node, request, reply = Node(), frame(1, mac(4)), frame(4, mac(1))
    node.plane.capture(request, only_to=2)
    node.receive(3, 4, 1, reply)
    node.plane.capture(request, only_to=2)
    assert node.sent() == [(2, 1, 2, request), (3, 1, 4, request)]
    node.receive(2, 2, 1, frame(2, mac(4)))
    assert node.sent() == [(3, 2, 3, frame(2, mac(4)))]


def test_a_local_frame_from_an_address_of_another_peer_is_reported_as_dropped() -> None:
    node = Node()
    assert node.plane.capture(frame(1, mac(1))) is None
    node.receive(3, 4, 1, frame(4, mac(1)))
    assert node.plane.capture(frame(4))[:2] == (
        "mac_invalid_source",
        "weave knows the source 02:00:00:00:00:04 at the peer 00:00:00:00:00:04",
    )
    assert node.sent() == []


def test_a_removed_neighbour_gets_nothing_not_even_what_was_waiting() -> None:
    node = Node()
    node.plane.capture(frame(1))
    node.plane.remove(2)
    node.plane.remove(9)
    node.plane.capture(frame(5))
    assert node.sent() == [(3, 1, 3, frame(1)), (3, 1, 3, frame(5))]
    node.links[3].stop()
    node.plane.capture(frame(1))
    assert node.sent() == []


def test_a_full_table_learns_an_address_only_in_place_of_an_old_one(monkeypatch) -> None:
    monkeypatch.setattr(switch, "MAX_MACS", 2)
    table = Node().plane.switch
    for now, source in ((0, 1), (0, 2), (1, 2), (599, 3)):
        table.capture(frame(source), now)
    assert table.macs == {mac(1): (name(1), 0), mac(2): (name(1), 1)}
    table.capture(frame(3), 600)
    table.capture(mac(1) + BROADCAST + b"\x08\0", 700)
    assert list(table.macs) == [mac(2), mac(3)]


@pytest.mark.parametrize(("size", "pieces"), [(MTU, 1), (MTU + 1, 2)])
def test_a_packet_beyond_the_mtu_is_fragmented(size, pieces) -> None:
    node = Node()
    node.plane.capture(frame(1, mac(2), packet_of(size, may_fragment=True)), only_to=2)
    assert (len(node.sent()), node.plane.take_frames()) == (pieces, [])


def test_only_the_local_sender_of_a_unicast_ip_packet_learns_the_mtu() -> None:
    node, packet = Node(), packet_of(MTU + 1, may_fragment=False)
    node.plane.capture(frame(1, mac(2), packet_of(MTU, may_fragment=False)), only_to=2)
    assert len(node.sent()) == 1
    node.plane.capture(frame(1, BROADCAST, packet))
    node.plane.capture(frame(1, mac(2), bytes(MTU + 1)))
    node.plane.capture(mac(2) + mac(1) + b"\x86\xdd" + packet)
    node.receive(2, 2, 4, frame(2, mac(4), packet))
    assert (node.sent(), node.plane.take_frames()) == ([], [])
    node.plane.capture(frame(1, mac(7), packet), only_to=2)
    assert node.plane.take_frames() == [oversize.too_big_error(frame(1, mac(7), packet), MTU)]


def test_a_sandbox_copy_knows_the_addresses_and_leaves_the_original_unchanged() -> None:
    node, large = Node(key=bytes(32)), frame(1, mac(4), bytes(MTU - 24))
    node.plane.switch.receive(MeshFrame(name(4), name(1), frame(4)), 0.0)
    node.plane.capture(frame(5, mac(4)))
    copy = node.plane.sandbox_copy(node.routes)
    copy.capture(large)
    assert node.sent(copy) == [(3, 1, 4, large)]
    assert (len(node.plane.take_datagrams()), mac(1) in node.plane.switch.macs) == (1, False)


# -- one link --------------------------------------------------------------------------------------


@pytest.mark.parametrize(("extra", "datagrams"), [(0, 2), (1, 4)])
def test_frames_share_a_datagram_up_to_the_mtu_of_the_underlay(extra, datagrams) -> None:
    link = Node().links[2]
    for size in [700, 1500 - 28 - 6 - 2 * 14 - 700 + extra] * 2:
        link.send(name(1), name(2), bytes(size))
    assert len(link.take_datagrams()) == datagrams


def test_an_encrypted_datagram_counts_once_if_it_is_within_the_window() -> None:
    node = Node(key=bytes(32))
    sender, receiver = node.links[2], node.links[3]
    assert sender.mtu == MTU - 8 - 16
    datagrams = []
    for _ in range(WINDOW + 2):
        sender.send(name(1), name(2), frame(1))
        datagrams += sender.take_datagrams()
    order = [0, 0, 3, 0, 3, 1, 1, WINDOW + 1, 1, 2, 2, 3, 4]
    accepted = [number for number in order if receiver.receive_datagram(datagrams[number], ("", 0))]
    assert accepted == [0, 3, 1, WINDOW + 1, 2, 4]


@pytest.mark.parametrize(
    ("patience_s", "times"), [(0, [0, 0.5, 1, 11.25, 21.25]), (0.75, [0, 0.75, 11, 21])]
)
def test_heartbeats_slow_down_once_acknowledged_and_align_in_a_dense_mesh(patience_s, times):
    node = Node(patience_s=patience_s)
    node.links[2].start()
    run_until(node, 1.25)
    node.links[2].receive_reply(ESTABLISHED, b"")
    run_until(node, 22.0)
    assert node.heartbeats == [(time, "sent") for time in times]


def test_a_link_is_silent_a_minute_after_its_start_or_its_last_heartbeat() -> None:
    node = Node()
    node.now = 5.0
    node.links[2].address = None
    node.links[2].start()
    node.receive(2, 2, 1, frame(2))
    assert (node.links[2].expires_at, node.plane.take_frames()) == (65, [])
    for now in (5.25, 5.5):
        node.now = now
        node.receive(2, 2, 1, HEARTBEAT)
    assert node.heartbeats == [(5.25, "received"), (5.25, "sent"), (5.5, "received")]
    run_until(node, 65.49)
    assert node.replies == [ESTABLISHED]
    run_until(node, 65.5)
    assert node.replies == [ESTABLISHED, "silent"]


def test_a_stopped_link_has_no_timers() -> None:
    node = Node()
    node.links[2].start()
    node.links[2].stop()
    node.links[2].receive_reply(ESTABLISHED, b"")
    assert node.timers.next_at() is None


def test_a_size_is_probed_eight_times_with_doubling_waits_and_then_the_range_is_halved() -> None:
    node = Node()
    link, middle = node.links[2], (552 + MTU) // 2
    link.receive_reply(ESTABLISHED, b"")
    expected = [(round(0.01 * (2**tries - 1), 6), MTU) for tries in range(8)]
    assert node.probes(2.555) == [*expected, (2.55, middle)]
    link.receive_reply(SIZE_ARRIVES, MTU.to_bytes(2, "big"))
    link.receive_reply(9, middle.to_bytes(2, "big"))
    assert node.probes(2.555) == []
    link.receive_reply(SIZE_ARRIVES, middle.to_bytes(2, "big"))
    assert (node.probes(2.555), link.mtu) == ([(2.555, (middle + MTU) // 2)], MTU)


def test_the_search_ends_between_two_adjacent_sizes_and_is_repeated_after_five_minutes() -> None:
    node = Node(mtu=1500 - MTU + 554)
    link = node.links[2]
    link.receive_reply(ESTABLISHED, b"")
    assert [size for _, size in node.probes(6)] == [554] * 8 + [553] * 8
    link.receive_reply(SIZE_ARRIVES, b"\0\0")
    assert (link.mtu, node.probes(305.105)) == (552, [(305.1, 554)])


def test_in_a_dense_mesh_only_probes_of_the_full_size_wait_longer() -> None:
    node = Node(patience_s=2.0)
    node.links[2].start()
    assert node.probes(3) == [(0, MTU)]
    node.links[2].receive_reply(ESTABLISHED, b"")
    times = [time for time, _ in node.probes(19.02)]
    assert times == [5, 7, 9, 11, 13, 15, 17, 19, 19.01]


def test_a_replay_of_any_age_is_rejected_without_a_mask_of_that_size() -> None:
    window = _Window()
    assert window.take(1 << 62)
    assert not window.take(0)
