"""tap devices: a program at the other end of the wire."""

from __future__ import annotations

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.devices.tunnel import MAX_NESTED
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.stack.show.link import render_ip_link
from podwire.emulator.net.wire import ipv4
from tests.support.net.joined_kernels import Segment

POD_MAC = bytes.fromhex("020000000007")


def test_frames_pass_between_a_program_and_a_bridge() -> None:
    net = Segment(1)
    root = net.kernels[0].root
    pod = net.pod(0, 2)
    root.link_add("tap0", "tap")
    root.link_set("tap0", master="cni0", up=True)
    assert root.link("tap0").operstate == "DOWN"
    frames: list[bytes] = []
    tap = root.device("tap0")
    tap.attach(frames.append)  # type: ignore[attr-defined]  # a tap
    assert (root.link("tap0").operstate, root.link("tap0").running) == ("UP", True)

    # The pod asks for a neighbour that only the program has.
    pod.sockets.ping_open().send(net.subnet(0).network + 9, 1, b"x", ttl=64, dont_fragment=True)
    net.settle()
    (question,) = frames
    assert question[:6] == b"\xff" * 6
    assert question[12:14] == b"\x08\x06"
    answer = question[6:12] + POD_MAC + question[12:20] + b"\x00\x02"
    answer += POD_MAC + question[38:42] + question[22:32]
    tap.write(answer)  # type: ignore[attr-defined]
    net.settle()
    assert len(frames) == 2
    assert frames[1][:12] == POD_MAC + question[6:12]
    assert ipv4.Ipv4.parse(frames[1][14:]).proto == 1

    counters = root.link("tap0")
    assert (counters.tx_packets, counters.rx_packets) == (2, 1)
    with pytest.raises(UsageError, match="truncated header"):
        tap.write(b"short")  # type: ignore[attr-defined]


def test_frames_for_a_tap_without_a_reader_are_counted_as_drops() -> None:
    net = Segment(1)
    root = net.kernels[0].root
    net.pod(0, 2)
    root.link_add("tap0", "tap")
    root.link_set("tap0", up=True)
    root.addr_add("tap0", 0x0A090001, 24)
    root.neigh_replace("tap0", 0x0A090002, POD_MAC)
    before = root.drops[DropReason.DEVICE_DOWN].packets
    root.sockets.ping_open().send(0x0A090002, 1, b"x", ttl=64, dont_fragment=True)
    net.settle()
    assert root.drops[DropReason.DEVICE_DOWN].packets == before + 1
    text = render_ip_link([root.link("tap0")], details=True)
    assert "tun type tap" in text
    assert "<NO-CARRIER,BROADCAST,MULTICAST,UP>" in text


def test_datagrams_that_are_routed_back_into_the_tap_are_a_dead_loop() -> None:
    net = Segment(1)
    root = net.kernels[0].root
    root.link_add("tap0", "tap")
    root.link_set("tap0", up=True)
    root.addr_add("tap0", 0x0A090001, 24)
    root.neigh_replace("tap0", 0x0A090002, POD_MAC)
    tap, socket = root.device("tap0"), root.sockets.ping_open()
    frames: list[bytes] = []
    sent: list[bytes] = []

    def take() -> list[tuple[bytes, tuple[str, int]]]:
        return [(frames.pop(), ("10.9.0.2", 0))] if frames else []

    def send(frame: bytes, _: tuple[str, int]) -> None:
        sent.append(frame)
        assert len(sent) < 10 * MAX_NESTED
        socket.send(0x0A090002, 1, frame)

    tap.attach(frames.append)  # type: ignore[attr-defined]  # a tap
    for packets in (1, 2):
        socket.send(0x0A090002, 1, b"x")
        tap.send_outer(take, send)  # type: ignore[attr-defined]
        assert len(sent) == packets * MAX_NESTED
        assert root.drops[DropReason.LOOP].packets == packets
