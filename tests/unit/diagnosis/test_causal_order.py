"""Which arrival belongs to which departure when the steps of several clocks are merged."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.packets.causal_order import Offset, in_causal_order, unreceived
from tests.support.diagnosis.bare_attempts import header, step

NICS = {"eth0"}


def merged(*steps: Any, error_s: float = 1) -> list[tuple[str, float]]:
    """Merge the steps of the machines "a" and "b", whose clocks are each off by ``error_s``."""
    offsets = dict.fromkeys("ab", Offset(10 - error_s, 10 + error_s))
    ordered = in_causal_order(steps, {"a": "a", "b": "b"}, offsets, NICS)
    return [(each["node"], round(each["at"] - 10, 6)) for each in ordered]


def test_readings_narrow_an_offset_unless_they_contradict_it() -> None:
    assert Offset(0, 4).narrowed(12, 10, 16) == Offset(2, 4)
    assert Offset(0, 4).narrowed(14, 10, 16) == Offset(4, 4)
    assert Offset(0, 4).narrowed(15, 10, 16) == Offset(5, 6)


def test_an_early_arrival_and_all_later_steps_of_its_machine_move_behind_the_departure() -> None:
    steps = step("b", "receive", at=1), step("b", at=1.5), step("a", "transmit", at=2)
    assert merged(*steps) == merged(*reversed(steps))
    assert merged(step("b", at=0), *steps)[1:] == [("a", 2), ("b", 2.000001), ("b", 2.500001)]


@pytest.mark.parametrize(("sent_at", "first"), [(5, "a"), (5.1, "b")])
def test_a_departure_later_than_the_clocks_can_explain_is_another_packets(
    sent_at: float, first: str
) -> None:
    assert merged(step("b", "receive", at=1), step("a", "transmit", at=sent_at))[0][0] == first


def test_each_departure_of_a_packet_has_one_arrival_in_order() -> None:
    arrivals = [step("b", "receive", at=at) for at in (0, 0.1, 0.2)]
    departures = [step("a", "transmit", at=at) for at in (1, 2)]
    assert [name for name, _ in merged(*arrivals, *departures)] == [*"ababb"]


@pytest.mark.parametrize(
    "fields",
    [
        {"direction": "reply"},
        {"header": header(ttl=63)},
        {"outer": header()},
        {"netns": "pod"},
        {"device": "cni0"},
        {"event": "route"},
    ],
)
def test_only_the_same_packet_at_an_uplink_is_received(fields: dict[str, Any]) -> None:
    sent, other = step("a", "transmit"), step("b", "receive") | fields
    assert unreceived([sent, other], NICS) == [sent]
    assert merged(sent | {"at": 1}, other)[0] == ("b", 0)


def test_only_a_drop_right_after_a_transmission_on_its_node_cancels_it() -> None:
    sent = step("a", "transmit")
    assert unreceived([sent, step("b"), step("a", "drop")], NICS) == []
    assert unreceived([sent, step("a"), step("a", "drop")], NICS) == [sent]
    assert unreceived([step("a"), sent, step("b", "drop")], NICS) == [sent]
