"""Copies of a flooded frame are no part of a path, and its repetitions are shortened."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.output.abridging import fitted, fitted_notes
from podwire.diagnosis.core.output.repetitions import machines_text
from podwire.diagnosis.core.packets.flooding import without_copies
from podwire.diagnosis.core.packets.journey import journey_of
from tests.support.diagnosis.bare_attempts import exchange, header, step


def leg(sender, receiver, *, arrives=True):
    outer = header(sender, receiver)
    sent = [step(sender, "encap", outer=outer), step(sender, "transmit", outer=outer)]
    if not arrives:
        return [*sent, step(sender, "drop", reason="link_broken", outer=outer)]
    return [*sent, step(receiver, "receive", outer=outer), step(receiver, "deliver", outer=outer)]


def discarded(node):
    return [step(node, "receive"), step(node, "drop", reason="not_for_us")]


def accepted(node):
    return [step(node, "receive"), step(node, "deliver")]


def test_only_the_legs_to_the_addressee_remain_of_a_flood_through_relays():
    first, second = leg("a", "b"), leg("b", "c")
    copies = [*leg("a", "x"), *discarded("x"), *leg("a", "y", arrives=False)]
    steps = [*copies, *first, *discarded("b"), *second, *accepted("c")]
    assert without_copies(steps) == [*first, *second, *accepted("c")]


@pytest.mark.parametrize(
    ("visit", "is_copy"),
    [
        (discarded("b"), True),
        ([step("b", "fdb", floods=True, in_device="eth0")], True),
        ([step("b", "fdb", floods=True, in_device="veth1")], False),
        ([step("b", "drop", reason="not_for_us", netns="pod")], False),
        ([step("b", "receive")], False),
    ],
)
def test_a_relays_own_look_at_a_frame_is_omitted_if_it_finds_no_addressee(visit, is_copy):
    first, rest = leg("a", "b"), [*leg("b", "c"), *accepted("c")]
    kept = [] if is_copy else visit
    assert without_copies([*first, *visit, *rest]) == [*first, *kept, *rest]


def test_a_vxlan_device_keeps_only_its_choice_of_the_addressees_peer():
    def sent_to(peer):
        return [step("a", "fdb", next_hop=peer), *leg("a", peer)[:-1], step(peer, "decap")]

    path = [*sent_to("c"), *accepted("c")]
    assert without_copies([*sent_to("b"), *discarded("b"), *path]) == path


def test_without_an_addressee_the_lost_leg_remains():
    lost = leg("a", "c", arrives=False)
    assert without_copies([*leg("a", "b"), *discarded("b"), *lost]) == lost


def test_no_leg_remains_if_the_addressee_is_on_the_first_bridge():
    bridge = step("a", "fdb", floods=True, device="veth1", in_device="br0")
    copy = step("a", "transmit", device="veth2", is_copy=True)
    assert without_copies([bridge, copy, *leg("a", "b"), *discarded("b")]) == [bridge]


def test_the_machines_of_a_segment_that_discard_a_copy_are_omitted():
    sent = step("a", "transmit")
    assert without_copies([sent, *discarded("b"), *accepted("c")]) == [sent, *accepted("c")]


@pytest.mark.parametrize("sent", [[step("a", "transmit")], leg("a", "b")])
def test_a_frame_that_goes_to_one_wrong_machine_keeps_its_drop(sent):
    steps = [*sent, *discarded("b")]
    assert without_copies(steps) == steps


def test_a_dropped_transmission_is_no_part_of_the_path_of_its_retransmission():
    def transmission(endpoint, end):
        translated = header(dst=endpoint)
        later = [step("a", event, header=translated) for event in ("dnat", end)]
        return [step("a", "sent"), *later]

    second = transmission("10.0.0.2", "deliver")
    journey = journey_of(exchange(*transmission("10.0.0.1", "drop"), *second, result="ok"))
    assert list(journey.steps) == second


@pytest.mark.parametrize(
    ("machines", "text"),
    [
        ("abca", "a → b → c → a"),
        ("sabababa", "s → (a → b) 3 times → a"),
        ("abcabcz", "(a → b → c) 2 times → z"),
    ],
)
def test_a_loop_of_machines_is_written_once(machines, text):
    assert machines_text(machines) == text


def test_a_long_path_first_loses_the_routers_of_its_reply_and_then_its_relays():
    def stages(kind, nodes, direction="request"):
        fields = {"kind": kind, "direction": direction, "dropped": False, "summary": ""}
        return [{"node": node, **fields} for node in nodes]

    relays, reply = stages("relay", "abcd"), stages("reply", "z", "reply")
    path = [*relays, *stages("router", "xy", "reply"), *reply]
    assert fitted(path, 7) == path
    assert fitted(path, 5) == [*relays, *reply]
    merged = relays[0] | {"summary": "forwards it through b → c → d"}
    assert fitted(path, 4) == [merged, relays[-1], *reply]
    behind_proxy = [*stages("proxy", "p"), *relays]
    assert fitted([*path, *behind_proxy], 6) == [*reply, *behind_proxy]


def test_notes_that_do_not_fit_are_counted():
    assert fitted_notes("abcdef", 6) == "abcdef"
    assert fitted_notes("abcdef", 5) == [*"abcd", "2 more, which '-v' lists"]
    assert fitted_notes("abcdef", 0) == [*"abc", "3 more, which '-v' lists"]
