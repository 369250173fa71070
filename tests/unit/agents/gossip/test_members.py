"""SWIM's rules for the member table: which message supersedes a record, and when suspects die."""

from __future__ import annotations

import itertools
import math

import pytest

from podwire.agents.gossip.core import members as members_module
from podwire.agents.gossip.core.events import MemberChanged, MemberForgotten, NameTaken, Refuted
from podwire.agents.gossip.core.members import MAX_AHEAD, MAX_DIRECT, MemberChange
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import PLAIN_VERSIONS, Dead, Suspect, emit_message
from podwire.agents.gossip.core.settings import GossipSettings
from tests.support.networks.gossip_values import (
    ALIVE,
    DEAD,
    LAN,
    LEFT,
    PLAIN,
    SUSPECT,
    Members,
    addresses,
    alive,
    just_after,
    just_before,
    record,
)

NOTHING = ([], [])
DAY_S = 24 * 3600.0


def five_members(**options) -> Members:
    return Members(*map(record, range(2, 6)), **options)


def report_state(members: Members, state, incarnation: int, now: float = 1.0):
    """Deliver the one message that reports n2 in a state, and return it."""
    if state is ALIVE:
        message = alive(record(2, incarnation=incarnation))
        members.table.alive(message, now)
    elif state is SUSPECT:
        message = Suspect(incarnation, "n2", "n3")
        members.table.suspect(message, now)
    else:
        message = Dead(incarnation, "n2", "n2" if state is LEFT else "n3")
        members.table.dead(message, now)
    return message


def test_a_message_counts_only_if_it_is_newer_or_reports_a_worse_state() -> None:
    severity = {ALIVE: 0, SUSPECT: 1, DEAD: 2, LEFT: 2}
    for known, reported, incarnation in itertools.product(severity, severity, (4, 5, 6)):
        before = record(2, known, incarnation=5)
        members = Members(before)
        message = report_state(members, reported, incarnation)
        if reported is ALIVE:
            counts = incarnation > 5
        else:
            counts = incarnation >= 5 and severity[reported] > severity[known]

        after = record(2, reported, incarnation=incarnation) if counts else before
        assert members.table.get("n2") == after
        assert (members.table.suspicion("n2") is not None) == (after.state is SUSPECT)
        assert (members.table.get_timer() is not None) == (after.state is SUSPECT)
        has_arrived = known in (DEAD, LEFT)
        change = MemberChange("n2", emit_message(message), has_arrived)
        assert members.table.changes == ([change] if counts else [])
        events, broadcasts = members.outputs()
        assert broadcasts == ([message] if counts else [])
        event = MemberChanged(after, known, getattr(message, "accuser", ""))
        assert events == ([event] if after.state is not known else [])


def test_a_refuted_death_that_arrives_late_is_ignored() -> None:
    members = Members(record(2, SUSPECT), record(2, incarnation=2))
    members.table.dead(Dead(1, "n2", "n3"), 1.0)
    members.table.handle_timer(100.0)
    assert members.table.get("n2") == record(2, incarnation=2)
    assert members.outputs() == NOTHING


@pytest.mark.parametrize("state", [ALIVE, SUSPECT, DEAD])
def test_an_incarnation_too_far_ahead_is_ignored(state) -> None:
    members = Members(record(2, incarnation=5))
    report_state(members, state, 5 + MAX_AHEAD + 1)
    assert members.outputs() == NOTHING
    report_state(members, state, 5 + MAX_AHEAD)
    assert members.table.get("n2") == record(2, state, incarnation=5 + MAX_AHEAD)


def test_a_new_member_is_listed_and_passed_on() -> None:
    members, new = Members(), record(2, incarnation=MAX_AHEAD, meta=b"web")
    members.learn(new)
    assert members.table.changes == [MemberChange("n2", emit_message(alive(new)), has_arrived=True)]
    assert members.updates.is_urgent
    assert members.outputs() == ([MemberChanged(new, None)], [alive(new)])


def test_invalid_records_and_accusations_of_strangers_are_ignored() -> None:
    members = Members()
    for invalid in (record(2, name=""), record(2, ip=0), record(2, incarnation=MAX_AHEAD + 1)):
        members.learn(invalid)
    report_state(members, SUSPECT, 1)
    report_state(members, DEAD, 1)
    members.table.mark_left("n2")
    members.table.forget("n2")
    members.table.heard("n2", 2)
    assert members.table.records() == [record(1)]
    assert members.outputs() == NOTHING


def test_a_full_table_takes_no_new_member(monkeypatch) -> None:
    monkeypatch.setattr(members_module, "MAX_MEMBERS", 3)
    assert five_members().table.names() == ["n1", "n2", "n3"]


def test_new_metadata_is_an_event() -> None:
    members, updated = Members(record(2)), record(2, incarnation=2, meta=b"web")
    members.learn(updated)
    assert members.outputs() == ([MemberChanged(updated, ALIVE)], [alive(updated)])


# -- suspicion -------------------------------------------------------------------------------------


def test_each_confirmation_shortens_the_suspicion_from_its_original_start() -> None:
    members = five_members()
    table = members.table
    table.suspect(Suspect(1, "n2", "n1"), 10.0, asked=("n3",))
    assert (table.get_timer(), table.suspicion("n2").asked) == (10 + 24, ("n3",))
    members.outputs()

    table.suspect(Suspect(1, "n2", "n3"), 11.0)
    assert table.get_timer() == pytest.approx(10 + 24 - 20 * math.log(2) / math.log(3))
    assert members.outputs() == ([], [Suspect(1, "n2", "n3")])
    table.suspect(Suspect(1, "n2", "n4"), 12.0)
    assert table.get_timer() == 10 + 4


def test_repeated_and_surplus_confirmations_are_not_passed_on() -> None:
    members = five_members()
    passed_on = []
    for accuser in ("n3", "n3", "n4", "n4", "n5", "n1"):
        members.table.suspect(Suspect(1, "n2", accuser), 0.0)
        passed_on += [message.accuser for message in members.outputs()[1]]
    assert passed_on == ["n3", "n4", "n5"]


def test_a_suspect_is_declared_dead_at_its_deadline() -> None:
    members = Members(record(2, SUSPECT, incarnation=3))
    members.table.handle_timer(just_before(4.0))
    assert members.outputs() == NOTHING
    members.table.handle_timer(4.0)
    event = MemberChanged(record(2, DEAD, incarnation=3), SUSPECT, "n1")
    assert members.outputs() == ([event], [Dead(3, "n2", "n1")])


def test_a_member_that_the_sender_has_only_assumed_is_not_added() -> None:
    table = Members().table
    table.merge([record(2)._replace(incarnation=0, meta=b""), record(3)], 0.0)
    assert table.names() == ["n1", "n3"]


def test_suspects_get_ten_more_seconds_while_refutations_are_late() -> None:
    table = Members(record(2, SUSPECT)).table
    assert table.get_timer() == 4
    table.expects_late_refutations = True
    assert table.get_timer() == 14


@pytest.mark.parametrize(("size", "least_s"), [(0, 8), (10, 8), (100, 16), (1000, 24)])
def test_the_suspicion_timeout_follows_lifeguard_s_formula(size, least_s) -> None:
    settings = GossipSettings(probe_interval_s=2.0)
    assert settings.suspicion_s(size, expected=0, confirmations=0) == pytest.approx(least_s)
    waits = [settings.suspicion_s(size, 3, confirmations) for confirmations in (0, 1, 3, 7)]
    assert waits == pytest.approx([6 * least_s, 3.5 * least_s, least_s, least_s])


def test_limits_grow_with_the_cluster_as_in_memberlist() -> None:
    assert [LAN.transmit_limit(size) for size in (1, 9, 10, 99, 100)] == [4, 4, 8, 8, 12]
    assert [LAN.sync_every_s(size) for size in (2, 32, 33, 64, 65)] == [30, 30, 60, 60, 90]
    assert [LAN.expected_confirmations(size) for size in (2, 3, 4, 50)] == [0, 0, 2, 2]
    assert GossipSettings(dynamic_suspicion=False).expected_confirmations(50) == 0


# -- this member -----------------------------------------------------------------------------------


@pytest.mark.parametrize("incarnation", [1, 7])
@pytest.mark.parametrize("kind", [Suspect, Dead])
def test_a_refutation_exceeds_the_incarnation_of_the_accusation(kind, incarnation) -> None:
    members = Members()
    assert members.table.refuted_with == 0
    handle = members.table.suspect if kind is Suspect else members.table.dead
    handle(kind(incarnation, "n1", "n2"), 0.0)
    refuted = record(1, incarnation=incarnation + 1)
    assert members.table.own == refuted
    assert (members.table.refuted_with, members.health.score) == (incarnation + 1, 1)
    assert members.outputs() == ([Refuted("n2")], [alive(refuted)])

    handle(kind(incarnation, "n1", "n3"), 0.0)
    assert members.outputs() == NOTHING


@pytest.mark.parametrize(
    ("fields", "refuted_with"),
    [
        ({"incarnation": 3}, None),
        ({"incarnation": 2, "meta": b"old"}, None),
        ({"incarnation": 3, "meta": b"old"}, 4),
        ({"incarnation": 3, "versions": PLAIN_VERSIONS}, 4),
        ({"incarnation": 4}, 5),
    ],
)
def test_a_record_from_an_earlier_run_of_this_member_is_refuted(fields, refuted_with) -> None:
    members = Members(own=record(1, incarnation=3))
    members.learn(record(1, **fields))
    refutation = ([Refuted("")], [alive(record(1, incarnation=refuted_with))])
    assert members.outputs() == (refutation if refuted_with else NOTHING)
    assert members.table.refuted_with == 0


def test_updates_of_this_member_exceed_those_of_another_with_its_name() -> None:
    members = Members()
    members.learn(record(1, ip=8, incarnation=6))
    members.learn(record(1, ip=8, incarnation=1))
    assert members.outputs() == ([NameTaken("n1", 1, PORT, (8, PORT))] * 2, [])
    members.table.set_meta(b"web")
    assert members.outputs() == ([], [alive(record(1, incarnation=7, meta=b"web"))])


def test_a_member_that_leaves_announces_it_and_refutes_nothing() -> None:
    members = Members(record(2))
    members.table.leave(1.0)
    left = MemberChanged(record(1, LEFT), ALIVE, "n1")
    assert members.outputs() == ([left], [Dead(1, "n1", "n1")])
    members.table.suspect(Suspect(1, "n1", "n2"), 1.0)
    assert members.outputs() == NOTHING


# -- addresses -------------------------------------------------------------------------------------


@pytest.mark.parametrize("address", [{"ip": 8}, {"port": 8}])
@pytest.mark.parametrize(
    ("state", "now", "is_free"),
    [(ALIVE, 99, False), (SUSPECT, 1, False), (DEAD, 30, False), (DEAD, 31, True), (LEFT, 0, True)],
)
def test_a_name_is_free_once_its_member_has_left_or_is_long_dead(
    address, state, now, is_free
) -> None:
    members, claim = Members(record(2, state, incarnation=5)), record(2, **address)
    members.table.alive(alive(claim), now, by_itself=True)
    accepted = ([MemberChanged(claim, state)], [alive(claim)])
    rejected = ([NameTaken("n2", 2, PORT, (claim.ip, claim.port))], [])
    assert members.outputs() == (accepted if is_free else rejected)


def test_a_long_dead_member_may_restart_with_a_low_incarnation() -> None:
    members = Members(record(2, DEAD, incarnation=5))
    members.learn(record(2), now=30.0)
    assert members.table.get("n2").state is DEAD
    members.learn(record(2), now=just_after(30.0))
    assert (members.table.get("n2"), members.table.lost()) == (record(2), [])


# -- expected members ------------------------------------------------------------------------------


def test_an_expected_member_is_awaited_until_it_is_heard_or_its_grace_period_ends() -> None:
    members = Members(expected=map(record, range(2, 12)))
    table = members.table
    table.heard("n2", 2)
    table.heard("n3", 99)
    members.learn(record(4, incarnation=2))
    awaited = [table.is_awaited(name, just_before(5.0)) for name in ("n2", "n3", "n4", "n5")]
    assert awaited == [False, True, False, True]
    assert not table.is_awaited("n5", 5.0)


def test_a_claim_to_an_awaited_name_is_decided_by_the_planned_address() -> None:
    members = Members(expected=[record(2), record(3)])
    table, moved = members.table, record(3, ip=9)
    members.learn(record(2, ip=8))
    members.learn(moved)
    assert (list(table.claims), members.outputs()) == (["n2", "n3"], NOTHING)

    table.heard("n2", 2)
    assert members.outputs() == ([NameTaken("n2", 2, PORT, (8, PORT))], [])
    table.not_found("n2", 1.0)
    table.not_found("n3", 1.0)
    assert members.outputs() == ([MemberChanged(moved, ALIVE)], [alive(moved)])
    assert table.claims == {}


def test_only_the_member_itself_takes_its_name_back_to_the_planned_address() -> None:
    members = Members(record(2, ip=8), expected=[record(2)])
    members.table.not_found("n2", 1.0)
    members.table.alive(alive(record(2)), 2.0)
    assert members.table.get("n2").ip == 8
    members.table.alive(alive(record(2)), 2.0, by_itself=True)
    assert members.table.get("n2").ip == 2


def test_a_starting_member_refutes_another_address_and_repeats_its_record_later() -> None:
    members = Members(expected=map(record, range(2, 12)))
    refutation = alive(record(1, incarnation=2))
    members.learn(record(1, ip=8))
    assert members.outputs() == ([Refuted("")], [refutation])
    members.table.handle_timer(just_before(5.0))
    assert members.outputs() == NOTHING
    members.table.handle_timer(5.0)
    assert members.outputs() == ([], [refutation])

    members.table.handle_timer(6.0)
    members.learn(record(1, ip=8))
    assert members.outputs() == ([NameTaken("n1", 1, PORT, (8, PORT))], [])


def test_an_unchanged_or_leaving_member_does_not_repeat_its_record_after_the_start() -> None:
    unchanged, leaving = Members(expected=[record(2)]), Members(expected=[record(2)])
    leaving.table.set_meta(b"web")
    leaving.table.leave(0.0)
    for members in (unchanged, leaving):
        members.outputs()
        members.table.handle_timer(9.0)
        assert members.outputs() == NOTHING


def test_only_a_small_planned_cluster_sends_updates_directly_to_all() -> None:
    planned = [record(number) for number in range(2, MAX_DIRECT + 2)]
    assert Members(expected=planned[1:]).table.notifies_all
    assert not Members(expected=planned).table.notifies_all
    assert not Members(expected=planned[:1], settings=PLAIN).table.notifies_all
    assert not Members(record(2)).table.notifies_all


@pytest.mark.parametrize(
    ("number", "by_itself", "settings", "is_urgent"),
    [(2, True, LAN, False), (2, False, LAN, True), (3, True, LAN, True), (2, True, PLAIN, True)],
)
def test_an_update_that_all_have_received_is_not_urgent(
    number, by_itself, settings, is_urgent
) -> None:
    members = Members(record(3), expected=[record(2)], settings=settings)
    members.table.alive(alive(record(number, incarnation=2)), 0.0, by_itself=by_itself)
    assert members.updates.is_urgent == is_urgent


# -- members that are gone -------------------------------------------------------------------------


def test_members_that_are_gone_count_for_thirty_seconds_and_are_listed_for_a_day() -> None:
    members = Members(record(5, SUSPECT), record(4), record(3), record(2))
    members.learn(record(2, DEAD), now=10.0)
    members.learn(record(3, LEFT), now=10.0)
    table = members.table
    assert (table.lost(), table.left()) == ([record(2, DEAD)], ("n3",))
    assert (table.size(40.0), addresses(table.current(40.0))) == (5, [1, 2, 3, 4, 5])
    assert (table.size(40.5), addresses(table.current(40.5))) == (3, [1, 4, 5])

    members.outputs()
    table.forget_old(10 + DAY_S)
    table.forget("n4")
    assert [member.ip for member in table.records()] == [1, 2, 3, 4, 5]
    table.forget_old(11 + DAY_S)
    assert (table.changes, table.lost()) == ([MemberChange("n2"), MemberChange("n3")], [])
    forgotten = [MemberForgotten(record(2, DEAD)), MemberForgotten(record(3, LEFT))]
    assert members.outputs() == (forgotten, [])


def test_only_a_failed_member_can_be_marked_as_left() -> None:
    members = Members(record(2, DEAD), record(3))
    members.table.mark_left("n2")
    members.table.mark_left("n3")
    assert (members.table.changes, members.table.left()) == ([MemberChange("n2")], ("n2",))
    assert members.outputs() == ([MemberChanged(record(2, LEFT), DEAD, "n2")], [])


def test_a_sender_that_counts_as_gone_gets_a_notice_to_refute() -> None:
    table = Members(record(2, DEAD, incarnation=3), record(3, LEFT), record(4)).table
    assert table.death_notice("n2", 2) == (Dead(3, "n2", "n1"),)
    assert table.death_notice("n3", 3) == (Dead(1, "n3", "n3"),)
    assert table.death_notice("n2", 8) == table.death_notice("n4", 4) == ()


def test_a_merged_death_is_only_a_suspicion_but_a_departure_is_final() -> None:
    members = five_members()
    state = [record(2, DEAD), record(3, SUSPECT), record(4, LEFT), record(5), record(6)]
    members.table.merge([*state, record(7, DEAD)], 1.0)
    assert members.table.records() == [record(1), record(2, SUSPECT), *state[1:]]


def test_a_merged_suspicion_confirms_the_known_one() -> None:
    members = five_members()
    members.learn(record(2, SUSPECT))
    members.table.merge([record(2, SUSPECT)], 1.0)
    assert list(members.table.suspicion("n2").accusers) == ["n9", "n1"]
