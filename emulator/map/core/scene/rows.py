"""Divides machines into the rows of the picture, and into groups if there are many."""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.net.topology import Machine

# More machines than this are grouped.
MAX_UNGROUPED: Final = 40
MAX_COLUMNS: Final = 10
MAX_BROKEN_OUT: Final = 8
# The number of columns for up to so many machines.
_COLUMNS: Final = ((5, 5), (8, 4), (10, 5), (18, 6), (32, 8), (MAX_UNGROUPED, MAX_COLUMNS))


class Row(NamedTuple):
    """The keys of the cards in a row that has room for ``columns`` of them."""

    keys: Sequence[str]
    columns: int
    # Its share of the height.
    weight: float = 1.0
    caption: str = ""


class Plan(NamedTuple):
    """The rows, and the names of the machines of each group."""

    rows: list[Row]
    groups: Mapping[str, Sequence[str]]


def plan_rows(
    machines: Sequence[Machine], opened: str, notable: Sequence[str], hosts: Mapping[str, str]
) -> Plan:
    """Arrange machines; the first of the ``notable`` names are also shown outside their groups.

    ``hosts`` has the real machine of each one, if there are several.
    """
    names = [each.name for each in machines]
    if len(names) <= MAX_UNGROUPED:
        columns = next(columns for limit, columns in _COLUMNS if len(names) <= limit)
        keys = [key("machine", each) for each in names]
        return Plan(_rows(keys, max(1, min(columns, len(keys)))) or [Row((), 1)], {})
    groups = {key("group", each[0]): each for each in _groups(names, hosts)}
    members = groups.get(opened, ())
    known = set(names).difference(members)
    apart = [each for each in dict.fromkeys(notable) if each in known][:MAX_BROKEN_OUT]
    keys = [key("machine", each) for each in sorted(apart, key=names.index)]
    if not members:
        rows = _rows([*groups], math.ceil(len(groups) / 2), 2.0)
        caption = "" if keys else "Machines that are faulty or selected appear here"
        return Plan([*rows, Row(keys, MAX_BROKEN_OUT, caption=caption)], groups)
    rows = [Row([*groups], MAX_COLUMNS, 1.35)]
    rows += _rows([key("machine", each) for each in members], MAX_COLUMNS)
    return Plan(rows + _rows(keys, MAX_COLUMNS), groups)


def _groups(names: Sequence[str], hosts: Mapping[str, str]) -> list[Sequence[str]]:
    """Return at most ``MAX_COLUMNS`` groups; none mixes parts of different real machines."""
    by_host = [[*each] for _, each in itertools.groupby(names, hosts.get)]
    if len(by_host) > MAX_COLUMNS:
        count = math.ceil(len(by_host) / MAX_COLUMNS)
        starts = range(0, len(by_host), count)
        return [[*itertools.chain(*by_host[start : start + count])] for start in starts]
    size = math.ceil(len(names) / MAX_COLUMNS / 10) * 10
    while sum(math.ceil(len(each) / size) for each in by_host) > MAX_COLUMNS:
        size += 10
    return [batch for each in by_host for batch in _batches(each, size)]


def _batches(items: Sequence[str], size: int) -> list[Sequence[str]]:
    return [items[start : start + size] for start in range(0, len(items), size)]


def _rows(keys: Sequence[str], columns: int, weight: float = 1.0) -> list[Row]:
    return [Row(each, columns, weight) for each in _batches(keys, columns)]


def areas_of(machines: Sequence[Machine], hosts: Mapping[str, str]) -> dict[str, str]:
    """Name the real machine, zone and subnet of each machine, as far as they differ."""
    real, zones, subnets = [], [], []
    for each in machines:
        real.append(f"machine {hosts[each.name]}" if each.name in hosts else "")
        zones.append(f"zone {each.zone}" if each.zone else "")
        subnets.append(str(each.nic.addresses[0].subnet) if each.interfaces else "")
    parts = [part for part in (real, zones, subnets) if len(set(part)) > 1]
    return {
        machine.name: " · ".join(filter(None, area))
        for machine, *area in zip(machines, *parts, strict=True)
        if any(area)
    }


def runs(keys: Sequence[str], areas: Mapping[str, str]) -> list[tuple[str, list[str]]]:
    """Return each area with its adjacent cards."""
    found = itertools.groupby(keys, lambda each: areas.get(each, ""))
    return [(area, list(cards)) for area, cards in found if area]
