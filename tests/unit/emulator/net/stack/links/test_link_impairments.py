"""Which machine a packet on a NIC is for, and what happens to batches."""

from __future__ import annotations

import random

from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices.link_impairments import LinkImpairments
from podwire.emulator.net.stack.devices.underlay import Egress
from podwire.emulator.net.stack.packet import Drop, DropReason


def packet(source: int, target: int) -> bytes:
    return bytes(12) + source.to_bytes(4, "big") + target.to_bytes(4, "big") + b"...."


def test_behind_the_gateway_the_ip_header_selects_the_impaired_machine() -> None:
    gateway, server, node = 1, 2, 3
    cut = Impairment(100, "cut")
    links = LinkImpairments(
        lambda ip: (cut,) * (ip == server), random.Random(0), boundary=(gateway, server)
    )
    for neighbour in (gateway, server):
        lost = Egress(neighbour, "carrier", packet(9, server), 0)
        assert links.carry(lost, 0.0) == Drop(DropReason.LINK_BROKEN, "cut", note="cut")
        intact = Egress(neighbour, "carrier", packet(9, node), 0)
        assert links.carry(intact, 0.0) == [(0.0, intact)]
    # A pod's packet, which is sent to its node as it is.
    intact = Egress(node, "carrier", packet(9, server), 0)
    assert links.carry(intact, 0.0) == [(0.0, intact)]
    back = LinkImpairments(lambda ip: (cut,) * (ip == server), random.Random(0), incoming=True)
    assert back.carry(Egress(9, "carrier", packet(server, 9), 0), 0.0) == Drop(
        DropReason.LINK_BROKEN, "cut", note="cut"
    )
    assert isinstance(back.carry(Egress(9, "carrier", packet(gateway, 9), 0), 0.0), list)


def test_packets_of_a_batch_get_lost_one_by_one() -> None:
    links = LinkImpairments(lambda _: (Impairment(30, "bad"),), random.Random(0))
    numbers = b"".join(number.to_bytes(2, "big") for number in range(1000))
    arriving = links.carry(Egress(3, "vxlan", numbers, 2), 0.0)
    assert isinstance(arriving, list)
    arrived = b"".join(batch.payload for _, batch in arriving)
    pieces = [arrived[at : at + 2] for at in range(0, len(arrived), 2)]
    assert 650 < len(pieces) < 750
    assert pieces == sorted(pieces)


def duplicated(item: Egress) -> list[bytes]:
    """Return the payloads of the batches that arrive."""
    links = LinkImpairments(lambda _: (Impairment(duplicate=100),), random.Random(0))
    return [batch.payload for _, batch in links.carry(item, 0.0)]


def test_the_copy_of_a_datagram_is_a_separate_datagram() -> None:
    assert duplicated(Egress(3, "vxlan", b"abc", 0)) == [b"abc", b"abc"]


def test_copies_do_not_make_a_batch_longer() -> None:
    assert duplicated(Egress(3, "vxlan", b"aabbc", 2)) == [b"aa", b"aabb", b"bbc", b"c"]


def test_a_queue_outlasts_the_replacement_of_the_impairments() -> None:
    old, new = (LinkImpairments(lambda _: (Impairment(rate=8),), random.Random(0)) for _ in "ab")
    item = Egress(3, "carrier", packet(1, 3), 0)
    assert old.carry(item, 0.0) == [(24.0, item)]
    new.keep_queues(old, 1.0)
    assert new.carry(item, 1.0) == [(48.0, item)]
