"""Reads ``zones`` and ``nodes[].zone``, and places nodes in zones."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.spec.fields import Fields, type_name

if TYPE_CHECKING:
    from collections.abc import Iterable

ZONE_LABEL: Final = "topology.kubernetes.io/zone"
# The largest cloud regions have six zones.
MAX_ZONES: Final = 32
# More than a satellite link's delay; at 5 s, TCP's handshake exceeds the timeouts of most clients.
MAX_DELAY_S: Final = 5.0


class Zones(NamedTuple):
    """The zones that nodes are assigned to, and the one-way delay between any two of them."""

    names: tuple[str, ...] = ()
    delay_s: float = 0.0

    def in_turn(self, index: int) -> str:
        """Return the default zone of the node at ``index``; "" without zones."""
        return self.names[index % len(self.names)] if self.names else ""

    def emptiest(self, occupied: Iterable[str]) -> str:
        """Return the first zone that occurs least often in ``occupied``; "" without zones."""
        return min(self.names, key=Counter(occupied).__getitem__, default="")


NO_ZONES: Final = Zones()


def read_zones(top: Fields, override: object) -> Zones:
    """Read ``zones``; a number in ``override`` replaces the count, and a mapping the field."""
    value = top.get("zones", None)
    top.declare("zones", type=("integer", "object"), minimum=1, maximum=MAX_ZONES)
    if isinstance(override, int) and isinstance(value, dict):
        _check_count(override)
        value = {**value, "count": override}
    elif override is not None:
        value = override
    if value is None:
        return NO_ZONES
    if not isinstance(value, dict):
        value = {"count": _check_count(value)}
    fields = Fields(value, "zones")
    count = fields.number("count", 1, 1, MAX_ZONES)
    fields.declare("count", required=True, default=None)
    delay_s = fields.seconds("delay", 0.0, 0.0)
    fields.refuse_unknown()
    if "count" not in fields:
        raise UsageError("zones.count: the number of zones is required, such as {count: 2}")
    if delay_s > MAX_DELAY_S:
        raise UsageError(f"zones.delay: must be at most {MAX_DELAY_S:g}s, got {value['delay']}")
    return Zones(tuple(f"zone-{number}" for number in range(count)), delay_s)


def _check_count(value: object) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise UsageError(
            f"zones: expected a number or a mapping such as {{count: 2, delay: 10ms}}, found "
            f"{type_name(value)}"
        )
    if not 1 <= value <= MAX_ZONES:
        raise UsageError(f"zones: must be between 1 and {MAX_ZONES}, got {value}")
    return value


def read_zone(fields: Fields, zones: Zones, index: int, labels: dict[str, str]) -> str:
    """Read a node's ``zone`` and add its label to ``labels``; "" if it is in no zone."""
    where, zone = fields.path("zone"), fields.text("zone", "")
    if "zone" not in fields:
        zone = zones.in_turn(index)
    elif zones.names and zone not in zones.names:
        raise UsageError(f"{where}: {zone!r} is not one of {', '.join(zones.names)}")
    elif not zones.names:
        from podwire.emulator.kube.apimachinery.names import label_value

        if problem := next(iter(label_value(zone)), "") if zone else "must not be empty":
            raise UsageError(f"{where}: {zone!r} is not a valid zone name: {problem}")
    if zone and labels.setdefault(ZONE_LABEL, zone) != zone:
        raise UsageError(
            f"{fields.path('labels')}.{ZONE_LABEL}: {labels[ZONE_LABEL]!r} conflicts with the "
            f"node's zone {zone!r}; remove the label, and choose the zone with {where}"
        )
    return zone
