"""Gives the machines of a routed cluster their places.

From the top: Services, a strip of pods, the racks with their nodes, each tier of routers and
clients, and the management network.  The nodes get the height that the others leave.
"""

from __future__ import annotations

import itertools
import math
import statistics
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.scene import arrangement
from podwire.emulator.map.core.scene.arrangement import HEIGHT, LEFT, LOW_CARD, WIDTH, Lanes
from podwire.emulator.map.core.scene.fabric import cables
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.fabric.tiers import (
    blocks_of,
    centers,
    neighbors,
    tiers_of,
)
from podwire.emulator.map.core.scene.geometry import Box, bounds, spread
from podwire.emulator.map.core.scene.inventory import inventory_of
from podwire.emulator.map.core.scene.rows import Row
from podwire.emulator.map.core.snapshot import key
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.map.core.scene.inventory import Inventory
    from podwire.emulator.map.core.snapshot import Snapshot, View
    from podwire.emulator.net.topology import Machine

# Up to this many nodes have cards with their devices; more have one line each.
MAX_DETAILED: Final = 5
# The clients in one tier; a group counts the rest, as it does the nodes that do not fit a rack.
MAX_CLIENTS: Final = 8
_LINE_PITCH: Final = 24
# The least and the greatest height of the nodes' row.
_MIN_ROOM: Final = 4 * _LINE_PITCH
_MAX_ROOM: Final = 12 * _LINE_PITCH
_TIER_GAP: Final = 32
# The least widths, with the gaps, of a rack's column and of a router.
_COLUMN: Final = 88
_ROUTER: Final = 68


def fabric_layout(snapshot: Snapshot, view: View) -> FabricLayout:
    """Place the machines, links, pods and Services of a routed cluster."""
    inventory = inventory_of(snapshot, view)
    draft = _arrange(snapshot, replace(view, opened=""), inventory, _MIN_ROOM)
    lanes = draft.lanes[0]
    room = lanes.bottom - lanes.top + HEIGHT - draft.height
    found = _arrange(snapshot, view, inventory, max(_MIN_ROOM, min(_MAX_ROOM, room)))
    hosts = tiers_of(found.topology)[0]
    arrangement.place_workloads(found, snapshot, view, hosts)
    for machine in hosts:
        parts, nics = found.parts.get(key("machine", machine.name)), machine.interfaces
        if parts and nics[1:]:
            parts["nic"] = f"{nics[0].name}–{len(nics) - 1}", parts["nic"][1]
    return found


def _arrange(snapshot: Snapshot, view: View, inventory: Inventory, room: float) -> FabricLayout:
    """Place the machines and links; ``room`` is the height for the nodes."""
    topology = snapshot.evidence.topology
    hosts, *tiers = tiers_of(topology)
    if tiers[1:] and all(each.kind != "router" for each in tiers[-1]):
        # The last clients stand beside their routers.
        tiers[-2:] = [tiers[-2] + tiers[-1]]
    found = FabricLayout(inventory, topology=topology, has_devices=len(hosts) <= MAX_DETAILED)
    notable = arrangement.notable(snapshot, view, inventory)
    rows = []
    for tier in tiers:
        clients = [each for each in tier if each.kind != "router"]
        routers = [key("machine", each.name) for each in tier if each.kind == "router"]
        rows.append(routers + _cards(found, clients, MAX_CLIENTS, notable, view.opened))
    blocks = blocks_of(hosts, topology)
    columns = 0 if found.has_devices else len(blocks) * _COLUMN
    found.width = max(WIDTH, 2 * LEFT + max([columns, *(len(each) * _ROUTER for each in rows)]))
    top = found.services_end + (110 if any(each.zone for each in hosts) else 90)
    if found.has_devices:
        keys = _place_cards(found, blocks, top, room)
    else:
        keys = _place_lines(
            found, blocks, Box(LEFT, top, found.width - 2 * LEFT, room), notable, view.opened
        )
    bottom = max((found.boxes[each].bottom for each in keys), default=top)
    found.lanes = [Lanes(Row(keys, len(keys)), top, bottom, bottom + 10, bottom + 20, 0)]
    y = cables.place_bars(found, bottom + 38) + 16
    for row in rows:
        _place_tier(found, row, y)
        y += LOW_CARD + _TIER_GAP
    y += 4 if rows else 30
    found.lanes, found.height = [found.lanes[0]._replace(wire=y)], math.floor(y + 46)
    found.servers = [
        key("machine", e.name) for k in ("server", "gateway") for e in topology.of_kind(k)
    ]
    arrangement.place_servers(found, MANAGEMENT)
    cables.place_cables(found)
    _outline_zones(found)
    return found


def _cards(
    found: FabricLayout, machines: Sequence[Machine], room: int, notable: Sequence[str], opened: str
) -> list[str]:
    """Return the keys of machines; a group, which comes last, counts those that have no room."""
    names = [each.name for each in machines]
    if len(names) <= room:
        return [key("machine", each) for each in names]
    group, known = key("group", names[0]), set(names)
    ranked = dict.fromkeys(each for each in (*notable, *names) if each in known)
    kept = known if opened == group else set(itertools.islice(ranked, room - 1))
    found.groups = {**found.groups, group: names}
    found.homes |= {key("machine", each): group for each in names}
    return [*(key("machine", each) for each in names if each in kept), group]


def _outline_rack(found: FabricLayout, block: Sequence[Machine], box: Box, margin: float) -> None:
    caption = block[0].rack
    if not caption and len({each.nic.segment for each in block}) == 1:
        caption = str(block[0].nic.addresses[0].subnet)
    outline = Box(box.x - margin, box.y - 22, box.w + 2 * margin, box.h + 28)
    found.outlines.append(("area", caption, outline))


def _place_cards(
    found: FabricLayout, blocks: Sequence[Sequence[Machine]], top: float, height: float
) -> list[str]:
    count = sum(map(len, blocks))
    gaps = 22 * (count - len(blocks)) + 36 * (len(blocks) - 1)
    width = min(280, (found.width - 2 * LEFT - gaps) / max(1, count))
    widths = [len(each) * (width + 22) - 22 for each in blocks]
    edges, keys = spread(widths, LEFT, found.width - LEFT, 140), []
    for block, left, wide in zip(blocks, edges, widths, strict=True):
        for index, machine in enumerate(block):
            keys.append(key("machine", machine.name))
            found.boxes[keys[-1]] = Box(left + index * (width + 22), top, width, height)
        _outline_rack(found, block, Box(left, top, wide, height), 6)
    return keys


def _place_lines(
    found: FabricLayout,
    blocks: Sequence[Sequence[Machine]],
    area: Box,
    notable: Sequence[str],
    opened: str,
) -> list[str]:
    share, top, deepest = area.w / len(blocks), area.y, int((area.h + 3) // _LINE_PITCH)
    most = max(1, int(share // 108))
    cards = [_cards(found, each, most * deepest, notable, opened) for each in blocks]
    counts = [min(most, math.ceil(len(each) / deepest)) for each in cards]
    lines = [math.ceil(len(each) / count) for each, count in zip(cards, counts, strict=True)]
    for index, (block, keys, count) in enumerate(zip(blocks, cards, counts, strict=True)):
        wide = min(share - (6 if share < 130 * count else 24), count * 270)
        left, column = LEFT + (index + 0.5) * share - wide / 2, wide / count
        margin = 2 if column < 110 else 7
        rails = 4 + 4 * min(3, max(len(each.interfaces) for each in block))
        for place, card in enumerate(keys):
            across, down = divmod(place, lines[index])
            x, y = left + across * column + margin, top + down * _LINE_PITCH
            found.boxes[card] = Box(x, y, column - rails - 2 * margin + 2, _LINE_PITCH - 3)
        _outline_rack(found, block, Box(left, top, wide, max(lines) * _LINE_PITCH - 3), 0)
    return [card for each in cards for card in each]


def _place_tier(found: FabricLayout, row: Sequence[str], y: float) -> None:
    """Place each card as near as possible to the middle of its neighbors above."""
    topology, room = found.topology, found.width - 2 * LEFT

    def middle(card: str) -> float:
        name = found.groups[card][0] if card in found.groups else card.removeprefix("machine/")
        machine = topology.by_name[name]
        bars = (found.wirings.get(each.segment) for each in machine.interfaces)
        above = [(each.bar[0][0] + each.bar[1][0]) / 2 for each in bars if each and each.bar]
        boxes = (found.find(key("machine", each.name)) for each in neighbors(machine, topology))
        above = above or [box.cx for box in boxes if box]
        return round(statistics.fmean(above)) if above else found.width / 2 + 1

    wanted = {card: middle(card) for card in row}
    ordered = sorted(row, key=wanted.__getitem__)
    routers = {key("machine", each.name) for each in topology.of_kind("router")}
    is_spread = bool(found.tiers) and routers.issuperset(row)
    pitch = min(room / len(row), 240 if is_spread else 200)
    width = min(176, pitch - 6)
    edge = LEFT + pitch / 2
    places = centers([wanted[each] for each in ordered], pitch, edge, found.width - edge)
    for card, x in zip(ordered, places, strict=True):
        found.boxes[card] = Box(x - width / 2, y, width, LOW_CARD)
    found.tiers.append(ordered)


def _outline_zones(found: FabricLayout) -> None:
    """Outline each zone that stands apart from the other machines."""
    zones = {found.card(each.name): each.zone for each in found.topology.machines}
    for zone in dict.fromkeys(filter(None, zones.values())):
        own = [found.boxes[card] for card, each in zones.items() if each == zone]
        own += [
            rack
            for style, _, rack in found.outlines
            if style == "area" and any(map(rack.overlaps, own))
        ]
        inner = bounds(own)
        margin = 8 if found.has_devices else 2
        box = Box(inner.x - margin, inner.y - 20, inner.w + 2 * margin, inner.h + 28)
        if not any(box.overlaps(found.boxes[card]) for card, each in zones.items() if each != zone):
            found.outlines.insert(0, ("zone", zone, box))
            continue
        # An outline would enclose other machines, so the zone's racks name it instead.
        for index, (style, caption, rack) in enumerate(found.outlines):
            if rack in own:
                found.outlines[index] = style, f"{caption} · {zone}", rack
