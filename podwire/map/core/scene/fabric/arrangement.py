"""Gives the machines of a routed cluster their places; ``places`` has a sketch of the result.

From the top, the picture has the Services, the strip of pods, the blocks of hosts, each tier of
routers and clients, and the management network.  The hosts should get the height that the others
leave, but that depends on the bars and tiers below them.  The machines are therefore placed twice:
first with the least height for the hosts, to measure what is left, and then with that height.
"""

from __future__ import annotations

import math
import statistics
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.topology import MANAGEMENT
from podwire.map.core.scene.arrangement import notable_machines, place_servers
from podwire.map.core.scene.fabric import cables
from podwire.map.core.scene.fabric.places import FabricLayout
from podwire.map.core.scene.fabric.tiers import blocks_of, centers, neighbors, tiers_of
from podwire.map.core.scene.geometry import Box, bounds, spread
from podwire.map.core.scene.inventory import inventory_of
from podwire.map.core.scene.places import (
    LEFT,
    LOW_CARD_HEIGHT,
    MARGIN,
    MAX_CARD_WIDTH,
    MIN_FULL_CARD_GAP,
    Gap,
    Lanes,
    Outline,
)
from podwire.map.core.scene.rows import Row
from podwire.map.core.scene.tunnels import tunnel_kind
from podwire.map.core.scene.workloads import place_workloads
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.topology import Machine
    from podwire.map.core.scene.inventory import Inventory
    from podwire.map.core.snapshot import Snapshot, View

    # The hosts of one rack, or those behind one router.
    Block = Sequence[Machine]

# Up to this many hosts have cards with their devices; more have one line each.
MAX_DETAILED: Final = 5
# The clients in one tier; a group counts the rest, as it does the hosts that do not fit a rack.
MAX_CLIENTS: Final = 8

# The distance between the tops of two hosts with one line each, and the gap between them.
_LINE_PITCH: Final = 24
_LINE_GAP: Final = 3
_MIN_HOSTS_HEIGHT: Final = 4 * _LINE_PITCH
_MAX_HOSTS_HEIGHT: Final = 12 * _LINE_PITCH

# The vertical gaps, from the top.  Between the strip and the hosts are the captions of the racks,
# and perhaps those of the zones.
_ABOVE_HOSTS: Final = 26
_ABOVE_HOSTS_WITH_ZONES: Final = 46
_HOSTS_TO_CONTROL_LANE: Final = 10
_HOSTS_TO_TUNNEL_LANE: Final = 20
_HOSTS_TO_BARS: Final = 38
# Without a tunnel, its lane is free.
_HOSTS_TO_BARS_WITHOUT_TUNNEL: Final = Gap(30, least=20)
_BARS_TO_TIERS: Final = Gap(16, least=13)
# The links between two tiers get more height as far as the hosts can spare it.
_MIN_TIER_GAP: Final = 32
_MAX_TIER_GAP: Final = 64
_ABOVE_MANAGEMENT: Final = Gap(36, least=16)
_ABOVE_MANAGEMENT_WITHOUT_TIERS: Final = 30
_BELOW_MANAGEMENT: Final = Gap(46, least=42)
# The links between the tiers get this share of the height that is left over.
_SPARE_SHARE_FOR_LINKS: Final = 0.28

# The picture grows wider rather than give a block, or a card in a tier, less than this.
_MIN_BLOCK_PITCH: Final = 88
_MIN_TIER_PITCH: Final = 68
# The distance between the centers of a tier's cards; the upper routers stand further apart.
_TIER_PITCH: Final = 200
_SPINE_PITCH: Final = 240
_MAX_TIER_CARD_WIDTH: Final = 176
_MIN_TIER_CARD_GAP: Final = 6

# For hosts with full cards: the gap between blocks, and a block's margin.
_MIN_BLOCK_GAP: Final = 36
_MAX_BLOCK_GAP: Final = 140
_BLOCK_MARGIN: Final = 6

# For hosts with one line: the width of a column.  Below the usual width, the blocks move closer
# together, and below the narrow one, a column's margins shrink too.
_MIN_COLUMN_WIDTH: Final = 108
_NARROW_COLUMN_WIDTH: Final = 110
_USUAL_COLUMN_WIDTH: Final = 130
_MAX_COLUMN_WIDTH: Final = 270
# A column leaves room on its right for a rail for each interface, up to a limit.
_RAIL_PITCH: Final = 4
_MAX_RAILS: Final = 3

# What an outline adds above its content for a caption, and what it adds to the height in all.
_RACK_CAPTION_HEIGHT: Final = 22
_ZONE_CAPTION_HEIGHT: Final = 20
_OUTLINE_EXTRA_HEIGHT: Final = 28


class _Priorities(NamedTuple):
    """Decides which machines keep their own cards where not all of them fit."""

    # The names of the machines to prefer, the most important first.
    notable: Sequence[str]
    # The key of the group that shows all its machines, or "".
    opened: str


class _Heights(NamedTuple):
    """The two heights that depend on how much room the rest of the picture leaves."""

    hosts: float
    tier_gap: float


def fabric_layout(snapshot: Snapshot, view: View) -> FabricLayout:
    """Place the machines, links, pods and Services of a routed cluster."""
    inventory = inventory_of(snapshot, view)
    # An opened group makes the picture taller, and does not take height from the others.
    least = _Heights(hosts=_MIN_HOSTS_HEIGHT, tier_gap=_MIN_TIER_GAP)
    draft = _place_machines(snapshot, replace(view, opened=""), inventory, least)
    layout = _place_machines(snapshot, view, inventory, _share_height(draft))

    hosts = tiers_of(layout.topology)[0]
    place_workloads(layout, snapshot, view, hosts)
    for host in hosts:
        parts, nics = layout.parts.get(key("machine", host.name)), host.interfaces
        if parts and len(nics) > 1:
            # One box stands for all NICs, as in "eth0–1".
            parts["nic"] = parts["nic"]._replace(name=f"{nics[0].name}–{len(nics) - 1}")
    return layout


def _share_height(draft: FabricLayout) -> _Heights:
    """Divide the height that a draft does not need among the hosts and the gaps between tiers."""
    row = draft.lanes[0]
    least_hosts = draft.least_full_card_height if draft.has_devices else _MIN_HOSTS_HEIGHT
    spare = max(0, draft.size.height - draft.height + row.bottom - row.top - least_hosts)
    gap_count = max(0, len(draft.tiers) - 1)
    # Only the hosts' details give way, and not their number.
    for_links = spare * _SPARE_SHARE_FOR_LINKS * gap_count if draft.has_devices else 0
    for_links = max(for_links, spare - (_MAX_HOSTS_HEIGHT - least_hosts))
    added = min(_MAX_TIER_GAP - _MIN_TIER_GAP, min(spare, for_links) // max(1, gap_count))
    hosts = min(_MAX_HOSTS_HEIGHT, least_hosts + spare - added * gap_count)
    return _Heights(hosts, tier_gap=_MIN_TIER_GAP + added)


def _place_machines(
    snapshot: Snapshot, view: View, inventory: Inventory, heights: _Heights
) -> FabricLayout:
    """Return a layout with the machines and their links, but no pods and Services yet."""
    topology = snapshot.evidence.topology
    hosts, *tiers = tiers_of(topology)
    has_devices = len(hosts) <= MAX_DETAILED
    layout = FabricLayout(inventory, view.size, topology=topology, has_devices=has_devices)
    priorities = _Priorities(notable_machines(snapshot, view, inventory), view.opened)
    tier_rows = _tier_rows(layout, tiers, priorities)
    blocks = blocks_of(hosts, topology)
    _set_width(layout, blocks, tier_rows)

    has_zones = any(host.zone for host in hosts)
    top = layout.strip_end + (_ABOVE_HOSTS_WITH_ZONES if has_zones else _ABOVE_HOSTS)
    hosts_area = Box(x=LEFT, y=top, w=layout.width - 2 * MARGIN, h=heights.hosts)
    if layout.has_devices:
        host_cards = _place_full_cards(layout, blocks, hosts_area)
    else:
        host_cards = _place_lines(layout, blocks, hosts_area, priorities)
    bottom = max((layout.boxes[card].bottom for card in host_cards), default=top)
    lanes = Lanes(
        Row(host_cards, columns=len(host_cards)),
        top=top,
        bottom=bottom,
        control=bottom + _HOSTS_TO_CONTROL_LANE,
        tunnel=bottom + _HOSTS_TO_TUNNEL_LANE,
        # This is the management network, whose place is known only after the tiers.
        wire=0,
    )
    layout.lanes = [lanes]

    bars_top = bottom + _HOSTS_TO_BARS
    if tunnel_kind(snapshot.evidence) == "direct":
        bars_top = bottom + layout.vertical(_HOSTS_TO_BARS_WITHOUT_TUNNEL)
    y = cables.place_host_cables(layout, bars_top) + layout.vertical(_BARS_TO_TIERS)
    for row in tier_rows:
        _place_tier(layout, row, y)
        gap_below = layout.vertical(_ABOVE_MANAGEMENT) if row is tier_rows[-1] else heights.tier_gap
        y += LOW_CARD_HEIGHT + gap_below
    if not tier_rows:
        y += _ABOVE_MANAGEMENT_WITHOUT_TIERS
    layout.lanes = [lanes._replace(wire=y)]
    layout.height = math.floor(y + layout.vertical(_BELOW_MANAGEMENT))

    servers = (*topology.of_kind("server"), *topology.of_kind("gateway"))
    layout.servers = [key("machine", server.name) for server in servers]
    place_servers(layout, MANAGEMENT)
    cables.place_tier_cables(layout)
    _outline_zones(layout)
    return layout


def _tier_rows(
    layout: FabricLayout, tiers: list[list[Machine]], priorities: _Priorities
) -> list[list[str]]:
    """Return the keys of the cards in each row below the hosts."""
    if len(tiers) > 1 and all(machine.kind != "router" for machine in tiers[-1]):
        # The last clients stand beside their routers, which saves a row.
        tiers = [*tiers[:-2], tiers[-2] + tiers[-1]]
    rows = []
    for tier in tiers:
        routers = [key("machine", machine.name) for machine in tier if machine.kind == "router"]
        clients = [machine for machine in tier if machine.kind != "router"]
        rows.append(routers + _fit_cards(layout, clients, MAX_CLIENTS, priorities))
    return rows


def _fit_cards(
    layout: FabricLayout, machines: Sequence[Machine], room: int, priorities: _Priorities
) -> list[str]:
    """Return the keys of at most ``room`` cards for machines, unless their group is opened.

    If the machines do not all fit, the last card is a group of them, which is added to the layout.
    """
    names = [machine.name for machine in machines]
    if len(names) <= room:
        return [key("machine", name) for name in names]
    group = key("group", names[0])
    layout.groups = {**layout.groups, group: names}
    for name in names:
        layout.homes[key("machine", name)] = group
    kept = set(names)
    if group != priorities.opened:
        notable = [name for name in priorities.notable if name in kept]
        ranked = list(dict.fromkeys(notable + names))
        kept = set(ranked[: room - 1])
    cards = [key("machine", name) for name in names if name in kept]
    return [*cards, group]


def _set_width(
    layout: FabricLayout, blocks: Sequence[Block], tier_rows: Sequence[Sequence[str]]
) -> None:
    """Make the picture wide enough for its widest row."""
    hosts_across = sum(map(len, blocks)) if layout.has_devices else len(blocks)
    between_blocks = (len(blocks) - 1) * (_MIN_BLOCK_GAP - MIN_FULL_CARD_GAP)
    layout.widen_for(max([hosts_across, *map(len, tier_rows)]), extra_gaps=between_blocks)
    needed = 0
    if not layout.has_devices:
        needed = len(blocks) * _MIN_BLOCK_PITCH
    for row in tier_rows:
        needed = max(needed, len(row) * _MIN_TIER_PITCH)
    layout.width = max(layout.width, needed + 2 * MARGIN)


def _place_full_cards(layout: FabricLayout, blocks: Sequence[Block], area: Box) -> list[str]:
    """Place the hosts side by side with equal widths, and return their keys."""
    host_count = sum(map(len, blocks))
    gaps = MIN_FULL_CARD_GAP * (host_count - len(blocks)) + _MIN_BLOCK_GAP * (len(blocks) - 1)
    card_width = min(MAX_CARD_WIDTH, (area.w - gaps) / max(1, host_count))
    pitch = card_width + MIN_FULL_CARD_GAP
    block_widths = [len(block) * pitch - MIN_FULL_CARD_GAP for block in blocks]
    block_edges = spread(block_widths, left=area.x, right=area.right, max_gap=_MAX_BLOCK_GAP)
    cards = []
    for block, left, block_width in zip(blocks, block_edges, block_widths, strict=True):
        for index, host in enumerate(block):
            card = key("machine", host.name)
            layout.boxes[card] = area._replace(x=left + index * pitch, w=card_width)
            cards.append(card)
        _outline_block(layout, block, area._replace(x=left, w=block_width), margin=_BLOCK_MARGIN)
    return cards


def _place_lines(
    layout: FabricLayout, blocks: Sequence[Block], area: Box, priorities: _Priorities
) -> list[str]:
    """Place each block's hosts in columns of one-line cards, and return their keys."""
    # Each block is centered in an equal slot of the area.
    slot_width = area.w / len(blocks)
    max_lines = int((area.h + _LINE_GAP) // _LINE_PITCH)
    max_columns = max(1, int(slot_width // _MIN_COLUMN_WIDTH))
    all_cards: list[str] = []
    contents = []
    tallest = 0
    for index, block in enumerate(blocks):
        cards = _fit_cards(layout, block, max_columns * max_lines, priorities)
        columns = min(max_columns, math.ceil(len(cards) / max_lines))
        lines = math.ceil(len(cards) / columns)
        block_gap = 6 if slot_width < _USUAL_COLUMN_WIDTH * columns else 24
        width = min(slot_width - block_gap, columns * _MAX_COLUMN_WIDTH)
        content = area._replace(x=area.x + (index + 0.5) * slot_width - width / 2, w=width)
        _place_columns(layout, block, cards, content, columns=columns, lines=lines)
        all_cards += cards
        contents.append(content)
        tallest = max(tallest, lines)
    # All outlines have the same height.
    height = tallest * _LINE_PITCH - _LINE_GAP
    for block, content in zip(blocks, contents, strict=True):
        _outline_block(layout, block, content._replace(h=height), margin=0)
    return all_cards


def _place_columns(
    layout: FabricLayout, block: Block, cards: Sequence[str], area: Box, *, columns: int, lines: int
) -> None:
    """Place the one-line cards of a block, column by column."""
    column_width = area.w / columns
    margin = 2 if column_width < _NARROW_COLUMN_WIDTH else 7
    rail_count = min(_MAX_RAILS, max(len(host.interfaces) for host in block))
    rails_width = _RAIL_PITCH * (1 + rail_count)
    # The rails reach two pixels into the right margin.
    card_width = column_width - rails_width - 2 * margin + 2
    for position, card in enumerate(cards):
        column, line = divmod(position, lines)
        layout.boxes[card] = Box(
            x=area.x + column * column_width + margin,
            y=area.y + line * _LINE_PITCH,
            w=card_width,
            h=_LINE_PITCH - _LINE_GAP,
        )


def _outline_block(layout: FabricLayout, block: Block, content: Box, *, margin: float) -> None:
    """Outline a block; its caption is its rack, or else its subnet if it has only one."""
    caption = block[0].rack
    if not caption and len({host.nic.segment for host in block}) == 1:
        caption = str(block[0].nic.addresses[0].subnet)
    box = _around(content, margin=margin, caption_height=_RACK_CAPTION_HEIGHT)
    layout.outlines.append(Outline("area", caption, box))


def _around(content: Box, *, margin: float, caption_height: float) -> Box:
    """Return the box of an outline, with a margin at both sides and a caption at its top."""
    return Box(
        x=content.x - margin,
        y=content.y - caption_height,
        w=content.w + 2 * margin,
        h=content.h + _OUTLINE_EXTRA_HEIGHT,
    )


def _place_tier(layout: FabricLayout, row: Sequence[str], y: float) -> None:
    """Place each card of a tier as near as possible to the middle of its neighbors above."""
    wanted_x = {card: _middle_of_neighbors(layout, card) for card in row}
    ordered = sorted(row, key=lambda card: wanted_x[card])
    routers = {key("machine", name) for name in layout.routers}
    # Spines all want the middle, and their links would be hard to tell apart there.
    are_spines = bool(layout.tiers) and routers.issuperset(row)
    wanted_pitch = _SPINE_PITCH if are_spines else _TIER_PITCH
    pitch = min((layout.width - 2 * MARGIN) / len(row), wanted_pitch)
    width = min(_MAX_TIER_CARD_WIDTH, pitch - _MIN_TIER_CARD_GAP)
    inset = MARGIN + pitch / 2
    xs = centers(sorted(wanted_x.values()), pitch=pitch, left=inset, right=layout.width - inset)
    for card, x in zip(ordered, xs, strict=True):
        layout.boxes[card] = Box(x=x - width / 2, y=y, w=width, h=LOW_CARD_HEIGHT)
    layout.tiers.append(ordered)


def _middle_of_neighbors(layout: FabricLayout, card: str) -> float:
    """Return the mean x of a card's bars, or else of its neighbors that have their places."""
    if card in layout.groups:
        name = layout.groups[card][0]
    else:
        name = card.removeprefix("machine/")
    machine = layout.topology.by_name[name]
    xs = []
    for nic in machine.interfaces:
        wiring = layout.wirings.get(nic.segment)
        if wiring and wiring.bar:
            (left, _), (right, _) = wiring.bar
            xs.append((left + right) / 2)
    if not xs:
        for neighbor in neighbors(machine, layout.topology):
            if box := layout.find(key("machine", neighbor.name)):
                xs.append(box.cx)
    if not xs:
        # To the right of the cards that want the exact middle.
        return layout.width / 2 + 1
    return round(statistics.fmean(xs))


def _outline_zones(layout: FabricLayout) -> None:
    """Outline each zone that stands apart from the other machines."""
    zone_of_card = {layout.card(machine.name): machine.zone for machine in layout.topology.machines}
    for zone in dict.fromkeys(zone_of_card.values()):
        if not zone:
            continue
        own_cards, other_cards = [], []
        for card, its_zone in zone_of_card.items():
            if its_zone == zone:
                own_cards.append(layout.boxes[card])
            else:
                other_cards.append(layout.boxes[card])
        _outline_zone(layout, zone, own_cards, other_cards)


def _outline_zone(
    layout: FabricLayout, zone: str, own_cards: Sequence[Box], other_cards: Sequence[Box]
) -> None:
    racks = []
    for outline in layout.outlines:
        if outline.style == "area" and any(map(outline.box.overlaps, own_cards)):
            racks.append(outline.box)
    margin = 8 if layout.has_devices else 2
    box = _around(bounds([*own_cards, *racks]), margin=margin, caption_height=_ZONE_CAPTION_HEIGHT)
    if not any(map(box.overlaps, other_cards)):
        # The first outline is drawn first, so it is behind those of the racks.
        layout.outlines.insert(0, Outline("zone", zone, box))
        return
    # An outline would enclose other machines, so the zone's racks name it instead.
    for index, outline in enumerate(layout.outlines):
        if outline.box in racks:
            layout.outlines[index] = outline._replace(caption=f"{outline.caption} · {zone}")
