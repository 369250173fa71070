"""Vivaldi's update rule, with the constants of serf."""

from __future__ import annotations

import math
import random

import pytest

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.msgpack_fields import pack
from podwire.agents.gossip.core.serf.coordinates import Coordinate, CoordinateClient


def at(x: float, y: float = 0.0, **fields) -> Coordinate:
    return Coordinate((x, y, 0, 0, 0, 0, 0, 0), **fields)


def client_at(own: Coordinate) -> CoordinateClient:
    client = CoordinateClient(random.Random(0))
    client.own = own
    return client


@pytest.mark.parametrize(("adjustment", "distance"), [(0.5, 7.5), (-6.5, 0.5), (-7, 6)])
def test_a_distance_adds_the_heights_and_the_adjustments_unless_these_cancel_it(
    adjustment, distance
) -> None:
    one, other = at(1, 1, height=0.25, adjustment=1), at(4, 5, height=0.75, adjustment=adjustment)
    assert (one.raw_distance(other), one.distance(other)) == (6, distance)


def test_one_round_trip_moves_a_member_as_vivaldi_prescribes() -> None:
    client = client_at(at(0.3, error=0.6, height=0.02))
    client.update("n2", at(0.1, error=0.2, height=0.03), 0.5)

    # The estimate is 0.25 s, and this member has three quarters of the two errors.
    gain = 0.25 * 0.75
    force = gain * (0.5 - 0.25)
    x, height = 0.3 + force, 0.02 + 0.05 * force / 0.2
    adjustment = (0.5 - (x - 0.1 + height + 0.03)) / 40
    gravity = ((x + height + 1e-5 + adjustment) / 150) ** 2
    assert client.own.vector == pytest.approx(at(x - gravity).vector, rel=1e-9)
    error = gain * 0.25 / 0.5 + (1 - gain) * 0.6
    height -= (height + 1e-5) * gravity / x
    assert client.own[1:] == pytest.approx((error, adjustment, height), rel=1e-9)


def test_the_error_has_a_maximum_and_the_height_a_minimum() -> None:
    client = client_at(at(0.001, height=0.5))
    client.update("n2", at(0.0), 0.01)
    assert (client.own.error, client.own.height) == (1.5, 1e-5)


def test_members_at_the_same_place_part_in_a_random_direction() -> None:
    client = client_at(Coordinate())
    client.update("n2", Coordinate(), 0.1)
    vector = client.own.vector
    assert math.hypot(*vector) == pytest.approx(0.125 * (0.1 - 2e-5), rel=1e-5)
    assert min(vector) < 0 < max(vector)


@pytest.mark.parametrize(
    ("seconds", "counts"), [(0, False), (0.5, True), (10, True), (10.1, False)]
)
def test_only_a_plausible_round_trip_counts(seconds, counts) -> None:
    client = client_at(at(0.1))
    client.update("n2", at(0.2), seconds)
    assert (client.own != at(0.1)) == counts


def test_the_median_of_the_last_three_round_trips_of_each_known_member_is_used() -> None:
    filtered, reference = client_at(at(0.1)), client_at(at(0.1))
    samples = [(0.3, 0.3), (0.1, 0.3), (0.2, 0.2), (9.0, 0.2), (0.4, 0.4), (None, 0.1)]
    for step, (sample_s, median_s) in enumerate(samples):
        filtered.keep(["n2"] if sample_s else [])
        filtered.update("n2", at(0.2), sample_s or median_s)
        reference.update(f"new-{step}", at(0.2), median_s)
        assert filtered.own == reference.own


def test_a_coordinate_round_trips() -> None:
    place = at(1.5, -2.0, error=0.5, adjustment=0.25, height=0.125)
    assert Coordinate.parse(place.emit()) == place


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"Vec": [0.0] * 7}, "expected eight finite numbers"),
        ({"Height": math.inf}, "expected eight finite numbers"),
        ({"Error": None}, "invalid fields"),
    ],
)
def test_an_invalid_coordinate_is_rejected(fields, reason) -> None:
    with pytest.raises(GossipMessageError, match=reason):
        Coordinate.parse(b"\1" + pack(Coordinate().fields() | fields))
