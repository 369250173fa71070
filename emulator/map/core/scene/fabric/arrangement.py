"""Gives the machines of a routed cluster their places.

From the top: Services, a strip of pods, the racks with their nodes, each tier of routers and
clients, and the management network.  The picture grows where they do not fit.
"""

from __future__ import annotations

import itertools
import math
import statistics
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.scene import arrangement
from podwire.emulator.map.core.scene.arrangement import LEFT, WIDTH, Lanes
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

    from podwire.emulator.map.core.snapshot import Snapshot, View
    from podwire.emulator.net.topology import Machine

# Up to this many nodes have cards with their devices; more have one line each.
MAX_DETAILED: Final = 5
# The lines in one column of a rack, and the clients in one tier; a group counts the rest.
MAX_LINES: Final = 12
MAX_CLIENTS: Final = 8
_LINE_PITCH: Final = 24
_CARD_HEIGHT: Final = 184
_ROUTER_HEIGHT: Final = 42
_TIER_GAP: Final = 62
# The least widths, with the gaps, of a rack's column and of a router.
_COLUMN: Final = 88
_ROUTER: Final = 68


def fabric_layout(snapshot: Snapshot, view: View) -> FabricLayout:
    """Place the machines, links, pods and Services of a routed cluster."""
    evidence, topology = snapshot.evidence, snapshot.evidence.topology
    inventory = inventory_of(evidence, view.namespace, view.pinned | {view.selected})
    hosts, *tiers = tiers_of(topology)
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
    found.heading = 40 if any(each.zone for each in hosts) else 20
    top = 130 + found.heading
    if found.has_devices:
        keys = _place_cards(found, blocks, top)
    else:
        keys = _place_lines(found, blocks, top, notable, view.opened)
    bottom = max((found.boxes[each].bottom for each in keys), default=top)
    tunnel = bottom + (42 if found.has_devices else 22)
    found.lanes = [Lanes(Row(keys, len(keys)), top, bottom, bottom + 20, tunnel, 0)]
    y = cables.place_bars(found, tunnel + 34) + 26
    for row, below in itertools.zip_longest(rows, rows[1:]):
        _place_tier(found, row, y)
        is_one_link = below is not None and len(row) == len(below) == 1
        y += _ROUTER_HEIGHT + (_TIER_GAP * 0.6 if is_one_link else _TIER_GAP)
    _place_management(found, y - 8 if rows else y + 30)
    cables.place_cables(found)
    _outline_zones(found)
    arrangement.place_workloads(found, snapshot, view, hosts)
    for machine in hosts:
        parts, nics = found.parts.get(key("machine", machine.name)), machine.interfaces
        if parts and nics[1:]:
            parts["nic"] = f"{nics[0].name}–{len(nics) - 1}", parts["nic"][1]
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
    found.racks.append((caption, Box(box.x - margin, box.y - 22, box.w + 2 * margin, box.h + 28)))


def _place_cards(found: FabricLayout, blocks: Sequence[Sequence[Machine]], top: float) -> list[str]:
    count = sum(map(len, blocks))
    gaps = 12 * (count - len(blocks)) + 36 * (len(blocks) - 1)
    width = min(280, (found.width - 2 * LEFT - gaps) / max(1, count))
    widths = [len(each) * (width + 12) - 12 for each in blocks]
    edges, keys = spread(widths, LEFT, found.width - LEFT, 140), []
    for block, left, wide in zip(blocks, edges, widths, strict=True):
        for index, machine in enumerate(block):
            keys.append(key("machine", machine.name))
            found.boxes[keys[-1]] = Box(left + index * (width + 12), top, width, _CARD_HEIGHT)
        _outline_rack(found, block, Box(left, top, wide, _CARD_HEIGHT), 6)
    return keys


def _place_lines(
    found: FabricLayout,
    blocks: Sequence[Sequence[Machine]],
    top: float,
    notable: Sequence[str],
    opened: str,
) -> list[str]:
    share = (found.width - 2 * LEFT) / len(blocks)
    most = max(1, int(share // 130))
    cards = [_cards(found, each, most * MAX_LINES, notable, opened) for each in blocks]
    counts = [min(most, math.ceil(len(each) / MAX_LINES)) for each in cards]
    lines = [math.ceil(len(each) / count) for each, count in zip(cards, counts, strict=True)]
    for index, (block, keys, count) in enumerate(zip(blocks, cards, counts, strict=True)):
        wide = min(share - (6 if share < 130 else 24), count * 270)
        left, column = LEFT + (index + 0.5) * share - wide / 2, wide / count
        margin = 2 if share < 130 else 7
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
        return round(statistics.fmean(above)) if above else found.width - LEFT

    wanted = {card: middle(card) for card in row}
    ordered = sorted(row, key=wanted.__getitem__)
    routers = {key("machine", each.name) for each in topology.of_kind("router")}
    is_spread = bool(found.tiers) and routers.issuperset(row)
    pitch = min(room / len(row), 240 if is_spread else 150)
    width = min(132, pitch - 6)
    edge = LEFT + pitch / 2
    places = centers([wanted[each] for each in ordered], pitch, edge, found.width - edge)
    for card, x in zip(ordered, places, strict=True):
        found.boxes[card] = Box(x - width / 2, y, width, _ROUTER_HEIGHT)
    found.tiers.append(ordered)


def _place_management(found: FabricLayout, y: float) -> None:
    below = [*found.topology.of_kind("server"), *found.topology.of_kind("gateway")]
    found.servers = [key("machine", each.name) for each in below]
    found.lanes = [found.lanes[0]._replace(wire=y)]
    found.boxes[key("segment", MANAGEMENT)] = Box(4, y - 10, found.width - 8, 20)
    edges = spread([164] * len(below), LEFT, found.width - LEFT, 70)
    for name, x in zip(found.servers, edges, strict=True):
        found.boxes[name] = Box(x, y + 24, 164, 46)
    found.height = round(y + 78)


def _outline_zones(found: FabricLayout) -> None:
    """Outline each zone that stands apart from the other machines."""
    zones = {found.card(each.name): each.zone for each in found.topology.machines}
    for zone in dict.fromkeys(filter(None, zones.values())):
        own = [found.boxes[card] for card, each in zones.items() if each == zone]
        own += [rack for _, rack in found.racks if any(map(rack.overlaps, own))]
        inner = bounds(own)
        margin = 8 if found.has_devices else 2
        box = Box(inner.x - margin, inner.y - 20, inner.w + 2 * margin, inner.h + 28)
        if not any(box.overlaps(found.boxes[card]) for card, each in zones.items() if each != zone):
            found.zones.append((zone, box))
            continue
        # An outline would enclose other machines, so the zone's racks name it instead.
        for index, (caption, rack) in enumerate(found.racks):
            if rack in own:
                found.racks[index] = f"{caption} · {zone}", rack
