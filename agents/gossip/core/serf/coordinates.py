"""Network coordinates (Vivaldi): members whose distance is their round-trip time, in seconds.

Source: hashicorp/serf, coordinate/.  The constants are serf's.
"""

from __future__ import annotations

import math
from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.msgpack_fields import pack, unpack

if TYPE_CHECKING:
    import random
    from collections.abc import Collection, Sequence

DIMENSIONS: Final = 8
MAX_ERROR: Final = 1.5
MIN_HEIGHT: Final = 1e-5
GAIN: Final = 0.25
ADJUSTMENTS: Final = 20
# The number of a member's recent round trips whose median is used.
ROUND_TRIPS: Final = 3
# Longer ones are mistakes.
MAX_ROUND_TRIP_S: Final = 10.0
# How strongly all are drawn to the origin, so that they do not drift away together.
GRAVITY: Final = 150.0
_NEAR: Final = 1e-6
PAYLOAD_VERSION: Final = 1


class Coordinate(NamedTuple):
    """A position.  ``height`` models the member's access link, which all its packets cross."""

    vector: tuple[float, ...] = (0.0,) * DIMENSIONS
    error: float = MAX_ERROR
    adjustment: float = 0.0
    height: float = MIN_HEIGHT

    @property
    def is_finite(self) -> bool:
        """True unless one of its numbers is infinite or NaN."""
        return all(map(math.isfinite, (*self.vector, self.error, self.adjustment, self.height)))

    def distance(self, other: Coordinate) -> float:
        """The estimated round-trip time."""
        raw = self.raw_distance(other)
        adjusted = raw + self.adjustment + other.adjustment
        return adjusted if adjusted > 0 else raw

    def raw_distance(self, other: Coordinate) -> float:
        """The distance without the adjustments."""
        return math.dist(self.vector, other.vector) + self.height + other.height

    def fields(self) -> dict[str, object]:
        """Its map in messages."""
        return {
            "Vec": list(self.vector),
            "Error": self.error,
            "Adjustment": self.adjustment,
            "Height": self.height,
        }

    def emit(self) -> bytes:
        """The payload of serf's acks."""
        return bytes((PAYLOAD_VERSION,)) + pack(self.fields())

    @classmethod
    def parse(cls, payload: bytes) -> Coordinate:
        """Read the payload of an ack; raises GossipMessageError."""
        if payload[:1] != bytes((PAYLOAD_VERSION,)):
            raise GossipMessageError(f"coordinate: version {payload[:1]!r} is unknown")
        return cls.read(unpack(payload[1:]))

    @classmethod
    def read(cls, fields: object) -> Coordinate:
        """Read the map of a coordinate; raises GossipMessageError."""
        try:
            vector = fields[b"Vec"]  # type: ignore[index]
            rest = [fields[key] for key in (b"Error", b"Adjustment", b"Height")]  # type: ignore[index]
            numbers = [float(number) for number in (*vector, *rest)]
        except KeyError, TypeError, ValueError:
            raise GossipMessageError(f"coordinate: invalid fields {fields!r:.80}") from None
        if len(vector) != DIMENSIONS or not all(map(math.isfinite, numbers)):
            raise GossipMessageError("coordinate: expected eight finite numbers")
        return cls(tuple(numbers[:DIMENSIONS]), *numbers[DIMENSIONS:])


class CoordinateClient:
    """Finds the own coordinate from round trips to other members.

    ``resets`` counts how often it has started again at the origin, because the numbers overflowed.
    """

    def __init__(self, rng: random.Random) -> None:
        self.own = Coordinate()
        self.resets = 0
        self._rng = rng
        self._round_trips: dict[str, tuple[float, ...]] = {}
        self._differences: deque[float] = deque([0.0] * ADJUSTMENTS, ADJUSTMENTS)

    def keep(self, names: Collection[str]) -> None:
        """Forget the round trips of all other members."""
        self._round_trips = {name: t for name, t in self._round_trips.items() if name in names}

    def update(self, name: str, other: Coordinate, round_trip_s: float) -> None:
        """Update the coordinate from a round trip to a member at ``other``."""
        if not 0 < round_trip_s <= MAX_ROUND_TRIP_S:
            return
        recent = (*self._round_trips.get(name, ()), round_trip_s)[-ROUND_TRIPS:]
        self._round_trips[name] = recent
        time_s = sorted(recent)[len(recent) // 2]
        own = self._move(self.own, other, time_s)
        self._differences.append(time_s - own.raw_distance(other))
        own = own._replace(adjustment=math.fsum(self._differences) / (2 * ADJUSTMENTS))
        self.own = self._draw_to_origin(own)
        if not self.own.is_finite:
            # The other member's coordinate was absurdly far away.
            self.own = Coordinate()
            self._differences.extend([0.0] * ADJUSTMENTS)
            self.resets += 1

    def _move(self, own: Coordinate, other: Coordinate, time_s: float) -> Coordinate:
        distance = own.distance(other)
        total_error = max(own.error + other.error, _NEAR)
        weight = own.error / total_error
        relative = abs(distance - time_s) / time_s
        error = GAIN * weight * relative + own.error * (1 - GAIN * weight)
        force = GAIN * weight * (time_s - distance)
        return self._push(own._replace(error=min(MAX_ERROR, error)), other, force)

    def _push(self, own: Coordinate, other: Coordinate, force: float) -> Coordinate:
        """Move away from ``other``, or towards it if the force is negative."""
        between = math.dist(own.vector, other.vector)
        if between > _NEAR:
            unit = [(a - b) / between for a, b in zip(own.vector, other.vector, strict=True)]
            height = max(MIN_HEIGHT, (own.height + other.height) * force / between + own.height)
        else:
            unit, height = self._random_unit(), own.height
        vector = _sum(own.vector, unit, force)
        return own._replace(vector=vector, height=height)

    def _draw_to_origin(self, own: Coordinate) -> Coordinate:
        ratio = own.distance(Coordinate()) / GRAVITY
        # A product that overflows is infinite, whereas a power raises OverflowError.
        return self._push(own, Coordinate(), -ratio * ratio)

    def _random_unit(self) -> list[float]:
        vector = [self._rng.random() - 0.5 for _ in range(DIMENSIONS)]
        length = math.hypot(*vector) or 1.0
        return [number / length for number in vector]


def _sum(vector: Sequence[float], unit: Sequence[float], factor: float) -> tuple[float, ...]:
    return tuple(a + b * factor for a, b in zip(vector, unit, strict=True))
