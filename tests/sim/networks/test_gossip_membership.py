"""SWIM membership in virtual time: joins, silence, link faults, loss, leaves and returns."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.agents.gossip.core.events import (
    MemberChanged,
    MessageRejected,
    NameTaken,
    Refuted,
    TimeMissed,
)
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import Alive, Dead, Suspect, emit_message
from podwire.agents.gossip.core.packets import MAX_PACKET
from podwire.agents.gossip.core.streams import MemberState
from tests.support.effort import examples
from tests.support.networks.gossip_members import FIRST_IP, GATEWAY_IP, GossipWorld

if TYPE_CHECKING:
    import random

    from podwire.agents.gossip.core.events import Event

ALIVE, SUSPECT, DEAD, LEFT = MemberState


def joined(count: int, *, seed: int = 0, loss: float = 0.0) -> GossipWorld:
    """A cluster whose members all know each other."""
    world = GossipWorld(count, seed=seed, loss=loss)
    world.until(world.agree, 60)
    return world


def octets_sent(world: GossipWorld) -> int:
    """With the headers of UDP and IP."""
    return sum(host.octets + 28 * host.packets for host in world.hosts)


def told[T: "Event"](world: GossipWorld, kind: type[T]) -> list[T]:
    return [event for host in world.hosts for _, event in host.events if isinstance(event, kind)]


@pytest.mark.parametrize(("count", "within_s"), [(2, 0.5), (5, 0.5), (30, 1.5)])
def test_members_that_start_together_find_each_other(count: int, within_s: float) -> None:
    world = GossipWorld(count)
    world.until(world.agree, within_s)


def test_members_with_a_preconfigured_member_list_send_little_traffic() -> None:
    world = GossipWorld(30, planned=lambda number: FIRST_IP + number)
    assert world.agree()
    world.run(15)
    assert world.agree()
    assert told(world, MemberChanged) == []
    assert all(host.member.is_informed for host in world.hosts)
    # Each member broadcasts its state only if the others do not have it.
    assert octets_sent(world) / 15 / 30 < 300


def test_a_member_is_found_that_is_not_where_it_was_expected() -> None:
    world = GossipWorld(5, planned=lambda number: FIRST_IP + number + 100 * (number == 3))
    strayed = world.hosts[3]

    def is_found() -> bool:
        records = [host.member.member(strayed.name) for host in world.hosts]
        return all(r is not None and (r.ip, r.state) == (strayed.ip, ALIVE) for r in records)

    world.until(is_found, 3)
    world.run(20)
    assert is_found()
    assert world.changes(DEAD) == []
    assert told(world, NameTaken) == []


@pytest.mark.slow
def test_a_duplicate_of_a_newly_started_node_is_ignored() -> None:
    for seed in range(40):
        world = GossipWorld(3, seed=seed, planned=lambda number: FIRST_IP + number)
        world.run(seed / 15)
        twin = world.join("node-1")
        # So long a real serf agent stays, until the others have voted.
        world.run(3.2)
        world.power_off(twin)
        world.join("serf")
        world.run(5)
        world.stop(world.hosts[1])
        world.run(12)
        world.resume(world.hosts[1])
        world.run(3)
        records = [host.member.member("node-1") for host in world.hosts if host is not twin]
        assert {(r.ip, r.state) for r in records if r} == {(world.hosts[1].ip, ALIVE)}, seed


@pytest.mark.slow
# serf 0.9.4 took 5.0 to 8.1 s with 5 agents, 48 times killed, and 6.8 to 8.0 s with 20.
@pytest.mark.parametrize(("count", "least_s", "most_s"), [(5, 5.0, 7.1), (20, 6.2, 8.5)])
def test_a_silent_member_is_failed_as_soon_as_with_serf(
    count: int, least_s: float, most_s: float
) -> None:
    took_s = []
    for seed in range(5):
        world = joined(count, seed=seed)
        world.run(10)
        world.power_off(world.hosts[1])
        took_s.append(world.until(lambda world=world: world.agree(DEAD, world.hosts[1]), 30))
        assert {name for _, name in world.changes(DEAD)} == {"node-1"}
    assert least_s <= min(took_s)
    assert max(took_s) <= most_s


@pytest.mark.slow
def test_a_silent_member_is_suspected_within_three_intervals_whatever_the_size() -> None:
    for count in (3, 20):
        for seed in range(5):
            world = joined(count, seed=seed)
            world.run(5 + seed / 10)
            since = world.now
            world.power_off(world.hosts[1])
            world.until(lambda world=world: world.changes(SUSPECT), 5)
            # The probe that its neighbour sends every other second, and the wait for an ack.
            assert world.now - since <= 3.01


@pytest.mark.slow
def test_an_idle_member_sends_little_whatever_the_size_of_the_cluster() -> None:
    for count in (3, 20):
        world = joined(count)
        world.run(10)
        before = octets_sent(world)
        world.run(30)
        # serf 0.9.4: 302 to 346.
        assert (octets_sent(world) - before) / 30 / count < 300


def test_a_member_that_is_silent_for_a_moment_refutes_and_stays() -> None:
    world = joined(5)
    first, *others = world.hosts
    world.cut([first], others)
    world.until(lambda: world.changes(SUSPECT), 5)
    world.run(1)
    world.heal()
    world.until(lambda: world.agree(), 5)
    world.run(60)
    assert world.changes(DEAD) == []
    assert told(world, Refuted)


@pytest.mark.parametrize("seconds", [0.7, 1.5, 3.0, 60.0])
def test_a_suspended_member_suspects_no_others_after_resuming(seconds: float) -> None:
    world = joined(5)
    host = world.hosts[0]
    for _ in range(2):
        world.run(7.3)
        # The ack of its ping is not read in time.
        world.until(lambda sent=host.packets: host.packets > sent, 3)
        world.stop(host)
        world.run(seconds)
        world.resume(host)
    world.until(world.agree, 5)
    assert {name for _, name in world.changes(SUSPECT)} <= {host.name}


@pytest.mark.parametrize("seconds", [3600.0, -3600.0])
def test_a_clock_jump_is_reported_and_changes_nothing(seconds: float) -> None:
    world = joined(5)
    host = world.hosts[0]
    for _ in range(4):
        world.run(7.3)
        host.clock_s += seconds
        # Only a packet wakes a member whose clock went back.
        world.settle(host)
    world.run(60)
    assert world.agree()
    assert world.changes(DEAD) == []
    assert {round(event.seconds / seconds) for event in told(world, TimeMissed)} == {1}


@pytest.mark.slow
def test_a_link_fault_between_two_members_raises_no_suspicion() -> None:
    world = joined(4)
    one, other, *_ = world.hosts
    world.cut([one], [other])
    world.run(120)
    assert world.changes(SUSPECT) == []


@pytest.mark.slow
def test_two_halves_of_a_cluster_merge_again() -> None:
    world = joined(6)
    ones, others = world.hosts[:3], world.hosts[3:]
    world.cut(ones, others)
    world.run(200)
    assert {r.state for r in ones[0].member.members()} == {ALIVE, DEAD}
    # Long enough for each half to have stopped gossiping to the other.
    world.heal()
    world.until(world.agree, 90)


@pytest.mark.slow
def test_ten_percent_packet_loss_marks_no_member_as_dead() -> None:
    world = joined(8, loss=0.1)
    world.run(300)
    assert world.changes(DEAD) == []


def test_a_member_that_leaves_gracefully_is_marked_as_left() -> None:
    world = joined(5)
    host = world.hosts[2]
    host.member.leave(now=world.now)
    world.until(lambda: host.member.has_left, 3)
    world.power_off(host)
    world.until(lambda: world.agree(LEFT, host), 1)
    world.run(60)
    assert world.changes(DEAD) == []


@pytest.mark.parametrize("away_s", [0.0, 3.0, 15.0, 60.0])
def test_the_new_metadata_of_a_restarted_member_is_accepted(away_s: float) -> None:
    world = joined(5)
    host = world.hosts[2]
    for number in range(4):
        host.member.set_meta(b"%d" % number)
        world.run(1)
    world.power_off(host)
    world.run(away_s)
    world.restart(host, b"new")

    def is_known() -> bool:
        records = [other.member.member(host.name) for other in world.hosts]
        return all(r is not None and (r.state, r.meta) == (ALIVE, b"new") for r in records)

    world.until(is_known, 5)
    world.run(30)
    assert is_known()


@pytest.mark.parametrize("accuser", ["node-1", "node-2"])
def test_a_member_falsely_reported_as_gone_recovers_quickly(accuser: str) -> None:
    """An agent may remember an earlier run of the cluster, and gossip it when it rejoins."""
    world = joined(5)
    world.run(5)
    for host in (world.hosts[0], *world.hosts[2:]):
        record = host.member.member("node-1")
        assert record is not None
        message = emit_message(Dead(record.incarnation, "node-1", accuser))
        host.member.receive_datagram(message, GATEWAY_IP, PORT, now=world.now)
        world.settle(host)
    assert len(world.changes(LEFT if accuser == "node-1" else DEAD)) == 4
    world.until(world.agree, 2)


def test_a_member_update_spreads_in_half_a_second() -> None:
    world = joined(20)
    world.run(5)
    first = world.hosts[0]
    first.member.set_meta(b"blocks" * 20)
    world.settle(first)

    def is_known() -> bool:
        return all(
            (record := host.member.member(first.name)) is not None and record.meta == b"blocks" * 20
            for host in world.hosts
        )

    world.until(is_known, 0.5)


def test_a_name_conflict_is_reported_and_changes_nothing() -> None:
    world = joined(3)
    member = world.hosts[0].member
    claim = emit_message(Alive(99, "node-1", 0x0A0000FF, PORT))
    member.receive_datagram(claim, 0x0A0000FF, PORT, now=world.now)
    event = member.next_event()
    assert isinstance(event, NameTaken)
    assert event.claimed_by == (0x0A0000FF, PORT)
    world.run(60)
    assert world.agree()


def test_an_invalid_message_is_reported_and_changes_nothing() -> None:
    world = joined(3)
    member = world.hosts[0].member
    before = member.members()
    member.receive_datagram(b"\x04\x91", 0x0A0000FF, 5, now=world.now)
    assert isinstance(event := member.next_event(), MessageRejected)
    assert (event.ip, event.port) == (0x0A0000FF, 5)
    exchange = member.accept_stream(0x0A0000FF, 5)
    exchange.receive_data(b"\x06\x81\xa5Nodes\x05", now=world.now)
    assert not exchange.is_done
    exchange.receive_data(b"", now=world.now)
    assert exchange.is_done
    assert isinstance(event := member.next_event(), MessageRejected)
    assert "closed in the middle" in event.reason
    # A claim with the highest possible incarnation number could never be refuted.
    last = emit_message(Suspect((1 << 32) - 1, "node-0", "node-1"))
    member.receive_datagram(last, 0x0A000002, PORT, now=world.now)
    assert member.next_event() is None
    assert member.members() == before


def test_no_packet_is_longer_than_a_frame_holds() -> None:
    world = GossipWorld(12)
    sizes = []
    for host in world.hosts:
        host.member.set_meta(bytes(500))
        host.member.handle_timer(now=0.0)
        sizes += [len(datagram.data) for datagram in host.member.datagrams_to_send()]
    world.until(world.agree, 10)
    for host in world.hosts:
        host.member.send(1, 1, Suspect(1, "a", "b"))
        sizes += [len(datagram.data) for datagram in host.member.datagrams_to_send()]
    assert MAX_PACKET - 600 < max(sizes) <= MAX_PACKET


FAULTS = st.lists(
    st.tuples(
        st.sampled_from(["cut", "off", "restart", "heal", "meta"]),
        st.integers(0, 4),
        st.integers(0, 4),
        st.floats(0, 40),
    ),
    max_size=8,
)


@settings(max_examples=examples(15), deadline=None)
@given(FAULTS, st.integers(0, 999), st.sampled_from([0.0, 0.1, 0.3]))
def test_all_members_converge_after_any_faults(
    faults: list[tuple[str, int, int, float]], seed: int, loss: float
) -> None:
    world = GossipWorld(5, seed=seed, loss=loss)
    for number, (kind, one, other, seconds) in enumerate(faults):
        host = world.hosts[one]
        if kind == "cut":
            world.cut([host], [world.hosts[other]])
        elif kind == "off":
            world.power_off(host)
        elif kind == "restart":
            world.restart(host, b"%d" % number)
        elif kind == "heal":
            world.heal()
        else:
            host.member.set_meta(b"%d" % number)
        world.run(seconds)
    world.heal()
    world.loss = 0.0
    for host in world.hosts:
        if not host.is_up:
            world.restart(host)

    def is_same() -> bool:
        views = {tuple(host.member.members()) for host in world.hosts}
        return world.agree() and len(views) == 1

    world.until(is_same, 180)


RUMOURS = st.lists(
    st.tuples(
        st.sampled_from([Alive, Suspect, Dead]),
        st.integers(0, 2),
        st.one_of(st.integers(1, 5), st.integers(0, 2**32 - 2)),
        st.sampled_from(["node-0", "node-1", "node-2", "stranger"]),
    ),
    max_size=10,
)


@settings(max_examples=examples(20), deadline=None)
@given(RUMOURS, st.randoms(use_true_random=False), st.floats(0.0, 1.0))
def test_any_rumours_in_any_order_converge_to_the_true_member_state(
    rumours: list[tuple[type, int, int, str]], rng: random.Random, lost: float
) -> None:
    world = joined(3)
    for host in world.hosts:
        rng.shuffle(rumours)
        for kind, about, incarnation, accuser in rumours:
            if rng.random() < lost:
                continue
            name = f"node-{about}"
            if kind is Alive:
                ip = world.hosts[about].ip
                data = emit_message(Alive(incarnation, name, ip, PORT, b"%d" % incarnation))
            else:
                data = emit_message(kind(incarnation, name, accuser))
            host.member.receive_datagram(data, 0x0A0000F0, PORT, now=world.now)
            world.settle(host)
        world.run(rng.random())
    world.run(90)
    truth = [host.member.own for host in world.hosts]
    assert [record.meta for record in truth] == [b""] * 3
    assert {record.state for record in truth} == {ALIVE}
    assert all(host.member.members() == truth for host in world.hosts)


@settings(max_examples=examples(100), deadline=None)
@given(st.binary(max_size=80), st.integers(0, 13), st.integers(0, 9))
def test_arbitrary_bytes_do_not_harm_a_member(data: bytes, kind: int, serf_kind: int) -> None:
    world = joined(2)
    member = world.hosts[0].member
    before = member.members()
    for packet in (data, bytes((kind,)) + data, bytes((8, serf_kind)) + data):
        member.receive_datagram(packet, 0x0A0000F0, 5, now=world.now)
        exchange = member.accept_stream(0x0A0000F0, 5)
        exchange.receive_data(packet, now=world.now)
        exchange.receive_data(b"", now=world.now)
        assert exchange.is_done
    world.settle(world.hosts[0])
    assert member.members() == before
    world.run(10)
    assert world.agree()


@pytest.mark.slow
def test_many_members_starting_concurrently_send_a_bounded_number_of_updates() -> None:
    world = GossipWorld(40)
    world.until(world.agree, 2)
    world.run(6)
    # With the retransmission count of a small cluster, it would be 46,000.
    assert sum(host.octets for host in world.hosts) / 40 < 30_000
