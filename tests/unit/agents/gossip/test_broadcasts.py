"""The broadcast queue, and how the outbox fills packets from it."""

from __future__ import annotations

import random

import pytest

from podwire.agents.gossip.core.broadcasts import BroadcastQueue
from podwire.agents.gossip.core.keyring import KeyRing
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import MessageType, Nack, User, emit_message
from podwire.agents.gossip.core.outbox import Outbox
from podwire.agents.gossip.core.packets import MAX_PACKET, parse_packet
from tests.support.networks.gossip_values import record

# A packet keeps room for a checksum of 5 bytes and a compound header of 2.
SPACE = MAX_PACKET - 7


def test_the_least_transmitted_then_largest_then_newest_messages_that_fit_are_taken() -> None:
    rng, limit = random.Random(1), 6
    queue = BroadcastQueue(lambda: limit)
    # The model: for each member, its transmissions, its message and the step that queued it.
    model: dict[str, list] = {}
    for step in range(600):
        if rng.random() < 0.4:
            about, sent_to_all = rng.choice("abcdef"), rng.random() < 0.3
            message = rng.randbytes(rng.randint(1, 4))
            queue.put(about, message, sent_to_all=sent_to_all)
            model[about] = [2 if sent_to_all else 0, message, step]
            continue
        space, count = rng.randint(0, 16), rng.randint(0, 4)
        taken, expected = queue.take(space, count), []
        for entry in sorted(model.values(), key=lambda row: (row[0], -len(row[1]), -row[2])):
            size = len(entry[1]) + 2
            if size <= space and len(expected) < count:
                space -= size
                entry[0] += 1
                expected.append(entry[1])
        model = {about: entry for about, entry in model.items() if entry[0] < limit}
        assert taken == expected
        assert [about for about in "abcdef" if about in queue] == sorted(model)
        assert queue.is_urgent == any(entry[0] == 0 for entry in model.values())


@pytest.mark.parametrize(
    ("queued", "options", "transmissions"),
    [(16, {}, 5), (17, {}, 2), (17, {"sheds_backlog": False}, 5)],
)
def test_a_backlog_is_transmitted_only_twice(queued, options, transmissions) -> None:
    queue = BroadcastQueue(lambda: 5, **options)
    for number in range(queued):
        queue.put(str(number), b"update")
    assert sum(len(queue.take(1000)) for _ in range(9)) == queued * transmissions


def sized(size: int) -> bytes:
    """Return a message that takes ``size`` bytes of a compound, including its length."""
    return emit_message(User(bytes(size - 3)))


def outbox_with(updates=(), user_updates=(), *, keys=None, label=b"") -> Outbox:
    queues = BroadcastQueue(lambda: 2), BroadcastQueue(lambda: 2)
    for queue, messages in zip(queues, (updates, user_updates), strict=True):
        for number, message in enumerate(messages):
            queue.put(str(number), message)
    return Outbox(*queues, keys=keys, label=label)


def sizes(outbox: Outbox, **options) -> list[list[int]]:
    packets = [parse_packet(datagram.data, **options) for datagram in outbox.take()]
    return [[len(emit_message(message)) + 2 for message in packet] for packet in packets]


def test_a_packet_is_filled_with_member_updates_and_then_with_the_application_s() -> None:
    rest = SPACE - 300
    outbox = outbox_with([sized(200)], [sized(rest + 1), sized(rest)])
    outbox.send(2, PORT, [User(bytes(97))])
    assert sizes(outbox) == [[100, 200, rest]]
    assert outbox.take() == []


def test_a_packet_has_at_most_255_messages() -> None:
    outbox = outbox_with([sized(3)] * 200, [sized(3)] * 200)
    outbox.send(2, PORT, [Nack(1)])
    assert [len(packet) for packet in sizes(outbox)] == [255]


def test_exact_messages_are_split_into_full_packets_without_broadcasts() -> None:
    outbox = outbox_with([sized(10)])
    packets = [[SPACE + 5], [SPACE - 10, 10], [SPACE - 10], [11, 20]]
    outbox.send_exactly(2, PORT, [sized(size) for packet in packets for size in packet])
    assert sizes(outbox) == packets


def test_encryption_takes_space_from_the_messages() -> None:
    keys = KeyRing([bytes(16)], bytes)
    outbox = outbox_with(keys=keys)
    rest = SPACE - keys.overhead - 10
    for last in (10, 11):
        outbox.send_exactly(2, PORT, [sized(rest), sized(last)])
    assert sizes(outbox, keys=keys) == [[rest, 10], [rest], [11]]


def test_gossip_ends_with_the_broadcasts_and_has_a_checksum_from_protocol_five_on() -> None:
    outbox = outbox_with([sized(10)])
    old = record(3, versions=bytes((1, 4, 2, 9, 9, 9)))
    outbox.gossip([record(2), old, record(4)])
    first_bytes = [(datagram.ip, datagram.data[0]) for datagram in outbox.take()]
    assert first_bytes == [(2, MessageType.HAS_CRC), (3, MessageType.USER)]
