"""A trace across machines is in causal order, however wrong the estimates of their clocks are."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.diagnosis.core.packets.causal_order import Offset, in_causal_order, unreceived

if TYPE_CHECKING:
    from collections.abc import Sequence

HOSTS = {"node-0": "a", "node-1": "b", "node-2": "c", "node-3": "a"}
NICS = {"eth0"}


def step(node: str, event: str, direction: str = "request", ttl: int = 64) -> dict[str, Any]:
    header = {"src": "10.0.0.1", "dst": "10.0.1.1", "flags": "S", "ttl": ttl}
    place = {"node": node, "netns": "root", "device": "eth0"}
    return {**place, "event": event, "direction": direction, "header": header, "outer": None}


def round_trip(path: Sequence[str], losses: int) -> list[dict[str, Any]]:
    steps = [step(path[0], event) for _ in range(losses) for event in ("transmit", "drop")]
    for direction, nodes in (("request", path), ("reply", path[::-1])):
        for hops, (near, far) in enumerate(itertools.pairwise(nodes)):
            steps += [
                step(near, "transmit", direction, 64 - hops),
                step(far, "receive", direction, 64 - hops),
                step(far, "route", direction),
            ]
    return steps


@given(
    path=st.lists(st.sampled_from([*HOSTS]), min_size=2, unique=True),
    losses=st.integers(0, 2),
    clocks=st.lists(
        st.tuples(st.floats(0, 1e6), st.floats(0, 2), st.floats(0, 2)), min_size=3, max_size=3
    ),
    gap_s=st.sampled_from([1e-4, 0.01, 1.0]),
)
def test_no_packet_arrives_before_it_was_sent(
    path: list[str], losses: int, clocks: list[tuple[float, float, float]], gap_s: float
) -> None:
    of = dict(zip("abc", clocks, strict=True))
    offsets = {
        host: Offset().narrowed(-before, ahead, after)
        for host, (ahead, before, after) in of.items()
    }
    steps: list[Any] = [
        {**each, "detail": number, "at": number * gap_s + of[HOSTS[each["node"]]][0]}
        for number, each in enumerate(round_trip(path, losses))
    ]
    collected = sorted(steps, key=lambda each: each["node"])
    found = in_causal_order(collected, HOSTS, offsets, NICS)
    assert [each["detail"] for each in found] == [*range(len(steps))]
    assert [each["at"] for each in found] == sorted(each["at"] for each in found)


def test_a_delay_in_one_direction_stays_in_that_direction() -> None:
    offsets = {"a": Offset(0, 0), "b": Offset().narrowed(-0.001, 500, 0.001)}
    times = (0, 500.1, 500.1, 500.1, 0.101, 0.101)
    steps: list[Any] = [
        {**each, "at": at}
        for each, at in zip(round_trip(["node-0", "node-1"], 0), times, strict=True)
    ]
    found = [each["at"] for each in in_causal_order(steps, HOSTS, offsets, NICS)]
    assert found == pytest.approx([0, 0.1, 0.1, 0.1, 0.101, 0.101])


def test_only_packets_that_left_and_never_arrived_are_unreceived() -> None:
    steps: list[Any] = round_trip(["node-0", "node-1"], losses=1)
    assert unreceived(steps, NICS) == []
    assert unreceived(steps[:2], NICS) == []
    assert unreceived(steps[:-2], NICS) == [steps[-3]]
