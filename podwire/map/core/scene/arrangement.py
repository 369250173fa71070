"""Gives the machines of a flat cluster their places; ``places`` has a sketch of the result.

The picture has the size of its area, and is filled from the top: Services, the strip of pods, the
rows of machines with their lanes, and the servers.  The rows share the height that the others
leave.  The picture grows only if that would make the cards too low.

The places of cards depend on what exists, not on its state, so none moves when a fault appears.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.scene.geometry import Box, bounds, spread
from podwire.map.core.scene.inventory import inventory_of
from podwire.map.core.scene.places import (
    LEFT,
    LOW_CARD_HEIGHT,
    MARGIN,
    MAX_CARD_WIDTH,
    MIN_CARD_HEIGHT,
    MIN_FULL_CARD_GAP,
    Gap,
    Lanes,
    Layout,
    Outline,
)
from podwire.map.core.scene.rows import areas_of, plan_rows, runs
from podwire.map.core.scene.workloads import place_workloads
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.net.topology import Machine, Topology
    from podwire.map.core.scene.inventory import Inventory
    from podwire.map.core.scene.rows import Row
    from podwire.map.core.snapshot import Snapshot, View


class _Depths(NamedTuple):
    """The distances of a row's three lanes below its cards."""

    control: Gap
    tunnel: Gap
    wire: Gap


# With more clients than this, they stand among the nodes.
MAX_CLIENTS_BELOW: Final = 2

# The lanes below the last row are further apart, because they have the labels.
_ONLY_ROW_DEPTHS: Final = _Depths(control=Gap(40, 24), tunnel=Gap(78, 52), wire=Gap(116, 78))
_LAST_ROW_DEPTHS: Final = _Depths(control=Gap(18, 18), tunnel=Gap(42, 42), wire=Gap(68, 68))
_UPPER_ROW_DEPTHS: Final = _Depths(control=Gap(6, 6), tunnel=Gap(12, 12), wire=Gap(17, 17))
# The height between the strip and the first row, and that below the last lane.
_BELOW_STRIP: Final = 14
_SERVER_BAND: Final = Gap(50, least=44)
# The gap between two rows, and between each two of more rows.
_TWO_ROWS_GAP: Final = 58
_MORE_ROWS_GAP: Final = 37
# The height above a row for the captions of areas, and the part of it that the gap provides.
_CAPTION_BAND: Final = 18
_CAPTION_IN_GAP: Final = 14
# An area's outline has a margin around its cards, and its caption above that.
_AREA_MARGIN: Final = 4
_AREA_CAPTION_HEIGHT: Final = 17
# The gap between the cards of a row with up to so many columns, and of a row with more.
_CARD_GAP_UP_TO: Final = {
    3: Gap(56, least=MIN_FULL_CARD_GAP),
    5: Gap(28, least=MIN_FULL_CARD_GAP),
    6: Gap(22, least=22),
    8: Gap(20, least=20),
}
_MIN_CARD_GAP: Final = 13
_SEGMENT_HEIGHT: Final = 20
_SEGMENT_MARGIN: Final = 4
_SERVER_WIDTH: Final = 240
_SERVER_GAP: Final = 40
_BOTTOM_MARGIN: Final = 2


def flat_layout(snapshot: Snapshot, view: View) -> Layout:
    """Place the machines, pods and Services of a cluster with one segment."""
    evidence = snapshot.evidence
    topology = evidence.topology
    layout = Layout(inventory_of(snapshot, view), view.size)

    servers = [machine.name for machine in _machines_below(topology)]
    layout.servers = [key("machine", name) for name in servers]
    machines = [machine for machine in topology.machines if machine.name not in servers]
    areas = areas_of(machines, evidence.hosts)
    machines.sort(key=lambda machine: (machine.kind == "client", areas.get(machine.name, "")))

    notable = notable_machines(snapshot, view, layout.inventory)
    plan = plan_rows(machines, view.opened, notable, evidence.hosts)
    layout.widen_for(max(row.columns for row in plan.rows))
    layout.groups = plan.groups
    for group, members in plan.groups.items():
        for name in members:
            layout.homes[key("machine", name)] = group

    _place_rows(layout, plan.rows, _captions(areas, plan.groups))
    place_servers(layout, segment=topology.segments[0].name if topology.segments else "")
    place_workloads(layout, snapshot, view, machines)
    return layout


def _machines_below(topology: Topology) -> list[Machine]:
    """Return the machines that stand below the segment: servers, the gateway and a few clients."""
    machines = [*topology.of_kind("server"), *topology.of_kind("gateway")]
    clients = topology.of_kind("client")
    if len(clients) <= MAX_CLIENTS_BELOW:
        machines += clients
    return machines


def _captions(areas: Mapping[str, str], groups: Mapping[str, Sequence[str]]) -> dict[str, str]:
    """Return the area of each card, by key; a group has one if all its machines share it."""
    captions = {key("machine", name): area for name, area in areas.items()}
    for group, members in groups.items():
        area = areas.get(members[0])
        if area and all(areas.get(name) == area for name in members):
            captions[group] = area
    return captions


def notable_machines(snapshot: Snapshot, view: View, inventory: Inventory) -> list[str]:
    """Return the machines that should not disappear in a group, the most important first.

    The list can have duplicates, and names that are not those of machines.
    """
    names = []
    for wanted in (*sorted(view.pinned), view.selected):
        if pod := inventory.pods.get(wanted):
            names.append(pod.machine)
        else:
            names.append(wanted.removeprefix("machine/"))
    names += [name for name, state in inventory.states.items() if state.tone == "bad"]
    for finding in snapshot.findings:
        names += finding.node, finding.peer
    names += [name for name, state in inventory.states.items() if state.tone == "busy"]
    return names


def place_servers(layout: Layout, segment: str) -> None:
    """Place a segment on the last lane, unless its name is "", and the servers below it."""
    if segment:
        layout.boxes[key("segment", segment)] = Box(
            x=_SEGMENT_MARGIN,
            y=layout.lanes[-1].wire - _SEGMENT_HEIGHT / 2,
            w=layout.width - 2 * _SEGMENT_MARGIN,
            h=_SEGMENT_HEIGHT,
        )
    row = Box(
        x=LEFT,
        y=layout.height - LOW_CARD_HEIGHT - _BOTTOM_MARGIN,
        w=layout.width - 2 * MARGIN,
        h=LOW_CARD_HEIGHT,
    )
    layout.place_centered(dict.fromkeys(layout.servers, _SERVER_WIDTH), row, max_gap=_SERVER_GAP)


def _place_rows(layout: Layout, rows: Sequence[Row], captions: Mapping[str, str]) -> None:
    """Divide the picture's height among the rows, and place their cards and lanes."""
    last_depths = _ONLY_ROW_DEPTHS if len(rows) == 1 else _LAST_ROW_DEPTHS
    row_gap = _TWO_ROWS_GAP if len(rows) == 2 else _MORE_ROWS_GAP
    caption_band = 0
    if captions:
        caption_band = _CAPTION_BAND
        row_gap -= _CAPTION_IN_GAP

    top = layout.strip_end + _BELOW_STRIP
    between_rows = row_gap * (len(rows) - 1) + caption_band * len(rows)
    below_rows = layout.vertical(last_depths.wire) + layout.vertical(_SERVER_BAND)
    fixed_height = top + between_rows + below_rows
    total_weight = sum(row.weight for row in rows)
    least_height = layout.least_full_card_height if len(rows) == 1 else MIN_CARD_HEIGHT
    height_per_weight = max(least_height, (layout.size.height - fixed_height) / total_weight)
    layout.height = round(fixed_height + height_per_weight * total_weight)

    for row in rows:
        top += caption_band
        bottom = top + height_per_weight * row.weight
        _place_cards(layout, row, top=top, bottom=bottom)
        _outline_areas(layout, row, captions, top=top, bottom=bottom)
        depths = last_depths if row is rows[-1] else _UPPER_ROW_DEPTHS
        lanes = Lanes(
            row,
            top=top,
            bottom=bottom,
            control=bottom + layout.vertical(depths.control),
            tunnel=bottom + layout.vertical(depths.tunnel),
            wire=bottom + layout.vertical(depths.wire),
        )
        layout.lanes.append(lanes)
        top = bottom + row_gap


def _place_cards(layout: Layout, row: Row, *, top: float, bottom: float) -> None:
    """Place a row's cards in its columns, from the left."""
    gap = _card_gap(layout, row.columns)
    width = min(MAX_CARD_WIDTH, (layout.right - LEFT - gap * (row.columns - 1)) / row.columns)
    edges = spread([width] * row.columns, left=LEFT, right=layout.right, max_gap=gap)
    for card, x in zip(row.keys, edges, strict=False):
        layout.boxes[card] = Box(x=x, y=top, w=width, h=bottom - top)


def _card_gap(layout: Layout, columns: int) -> float:
    for limit, gap in _CARD_GAP_UP_TO.items():
        if columns <= limit:
            return layout.horizontal(gap)
    return _MIN_CARD_GAP


def _outline_areas(
    layout: Layout, row: Row, captions: Mapping[str, str], *, top: float, bottom: float
) -> None:
    """Outline the adjacent cards that are in the same area, or an empty row with a caption."""
    for caption, cards in runs(row.keys, captions):
        box = bounds(layout.boxes[card] for card in cards).grown(_AREA_MARGIN)
        box = box._replace(
            y=top - (_AREA_MARGIN + _AREA_CAPTION_HEIGHT), h=box.h + _AREA_CAPTION_HEIGHT
        )
        layout.outlines.append(Outline("area", caption, box))
    if row.caption:
        whole_row = Box(x=LEFT, y=top, w=layout.right - LEFT, h=bottom - top)
        layout.outlines.append(Outline("area", row.caption, whole_row))
