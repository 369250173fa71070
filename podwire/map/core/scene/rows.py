"""Divides the machines of a flat cluster into the rows of the picture.

Up to ``MAX_UNGROUPED`` machines have a card each.  In a larger cluster, one card stands for a
*group* of consecutive machines, and only a few notable machines also get their own::

    no group is opened                      the second group is opened

    [node-0 …] [node-30 …] [node-60 …]      [node-0 …] [node-30 …] [node-60 …] …
    [node-90 …] [node-120 …] …              [node-30] [node-31] [node-32] …
    [node-7: crashed]                       [node-7: crashed]
"""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.snapshot import key
from podwire.map.core.wording import join_present

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.net.topology import Machine

# More machines than this are grouped.
MAX_UNGROUPED: Final = 40
MAX_COLUMNS: Final = 10
# The notable machines that are shown outside their groups.
MAX_BROKEN_OUT: Final = 8
# The number of columns for up to so many machines; more machines get ``MAX_COLUMNS``.
_COLUMNS_UP_TO: Final = {5: 5, 8: 4, 10: 5, 12: 4, 18: 6, 32: 8}
# The size of a group is a multiple of this, so that its first machine has a round number.
_GROUP_SIZE_STEP: Final = 10
# The weights of a row of groups while none is opened, and while one is.
_CLOSED_GROUPS_WEIGHT: Final = 2.0
_OPENED_GROUPS_WEIGHT: Final = 1.35


class Row(NamedTuple):
    """The keys of the cards in a row that has room for ``columns`` of them."""

    keys: Sequence[str]
    columns: int
    # The row's height in relation to that of the others.
    weight: float = 1.0
    # A text that is shown in an empty row.
    caption: str = ""


class Plan(NamedTuple):
    """The rows from the top, and the names of the machines in each group, by the group's key."""

    rows: list[Row]
    groups: Mapping[str, Sequence[str]]


def plan_rows(
    machines: Sequence[Machine], opened: str, notable: Sequence[str], hosts: Mapping[str, str]
) -> Plan:
    """Divide machines into rows; the first ``notable`` names are also shown outside their groups.

    ``opened`` is the key of the group whose machines are shown, or "".  ``hosts`` has the real
    machine on which each one runs, if there are several.
    """
    names = [machine.name for machine in machines]
    if not names:
        return Plan([Row(keys=(), columns=1)], groups={})
    if len(names) <= MAX_UNGROUPED:
        return Plan(_rows(_keys(names), columns=_columns_for(len(names))), groups={})

    groups = {key("group", members[0]): members for members in _groups(names, hosts)}
    opened_members = groups.get(opened, ())
    hidden = set(names).difference(opened_members)
    broken_out = [name for name in dict.fromkeys(notable) if name in hidden][:MAX_BROKEN_OUT]
    broken_out.sort(key=names.index)
    if opened_members:
        rows = [Row(list(groups), columns=MAX_COLUMNS, weight=_OPENED_GROUPS_WEIGHT)]
        rows += _rows(_keys(opened_members), columns=MAX_COLUMNS)
        rows += _rows(_keys(broken_out), columns=MAX_COLUMNS)
    else:
        rows = _rows(list(groups), columns=math.ceil(len(groups) / 2), weight=_CLOSED_GROUPS_WEIGHT)
        # This row exists even while it is empty, so that nothing moves when a machine fails.
        caption = "" if broken_out else "Machines that are faulty or selected appear here"
        rows.append(Row(_keys(broken_out), columns=MAX_BROKEN_OUT, caption=caption))
    return Plan(rows, groups)


def _keys(names: Iterable[str]) -> list[str]:
    return [key("machine", name) for name in names]


def _columns_for(machine_count: int) -> int:
    for limit, columns in _COLUMNS_UP_TO.items():
        if machine_count <= limit:
            return min(columns, machine_count)
    return MAX_COLUMNS


def _groups(names: Sequence[str], hosts: Mapping[str, str]) -> list[Sequence[str]]:
    """Return at most ``MAX_COLUMNS`` groups; none mixes parts of different real machines."""
    by_host = [list(same_host) for _, same_host in itertools.groupby(names, hosts.get)]
    groups: list[Sequence[str]] = []
    if len(by_host) > MAX_COLUMNS:
        hosts_per_group = math.ceil(len(by_host) / MAX_COLUMNS)
        for batch in itertools.batched(by_host, hosts_per_group, strict=False):
            groups.append(list(itertools.chain(*batch)))
        return groups
    size = math.ceil(len(names) / MAX_COLUMNS / _GROUP_SIZE_STEP) * _GROUP_SIZE_STEP
    # The last group of each real machine may be incomplete, which can make them too many.
    while sum(math.ceil(len(same_host) / size) for same_host in by_host) > MAX_COLUMNS:
        size += _GROUP_SIZE_STEP
    for same_host in by_host:
        groups += itertools.batched(same_host, size, strict=False)
    return groups


def _rows(keys: Sequence[str], *, columns: int, weight: float = 1.0) -> list[Row]:
    return [Row(batch, columns, weight) for batch in itertools.batched(keys, columns, strict=False)]


def areas_of(machines: Sequence[Machine], hosts: Mapping[str, str]) -> dict[str, str]:
    """Return a caption such as "machine m0 · zone a" for each machine that has one, by its name.

    A caption names the real machine, the zone and the subnet, but only those that differ between
    the machines.
    """
    real_machines, zones, subnets = {}, {}, {}
    for machine in machines:
        name = machine.name
        real_machines[name] = f"machine {hosts[name]}" if name in hosts else ""
        zones[name] = f"zone {machine.zone}" if machine.zone else ""
        subnets[name] = str(machine.nic.addresses[0].subnet) if machine.interfaces else ""
    differing = [fact for fact in (real_machines, zones, subnets) if len(set(fact.values())) > 1]
    captions = {}
    for machine in machines:
        parts = [fact[machine.name] for fact in differing]
        if any(parts):
            captions[machine.name] = join_present(" · ", *parts)
    return captions


def runs(keys: Sequence[str], captions: Mapping[str, str]) -> list[tuple[str, list[str]]]:
    """Return each run of adjacent cards that have the same caption, with that caption."""
    result = []
    for caption, cards in itertools.groupby(keys, captions.get):
        if caption:
            result.append((caption, list(cards)))
    return result
