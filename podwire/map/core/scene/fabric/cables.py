"""Lays the cables of a routed cluster: a bar for a shared segment, and a line for a link of two.

This takes two steps, because the routers are placed below the middle of their bars.
``place_host_cables`` leads the hosts' cables down and lays the bars.  Once the tiers have their
cards, ``place_tier_cables`` connects those.  Both fill ``wirings``; ``places`` has a sketch.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.topology import MANAGEMENT
from podwire.map.core.keys import link_key
from podwire.map.core.scene.fabric.places import Wiring
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.net.topology import Segment
    from podwire.map.core.scene.fabric.places import FabricLayout
    from podwire.map.core.scene.geometry import Point

    # Each segment that joins machines, with the keys of their cards.
    _Segments = Sequence[tuple[Segment, list[str]]]
    # The left and right ends of the bars on each level, from the top.
    _Levels = list[list[tuple[float, float]]]

# Bars that would touch lie on different levels, this far apart.
_LEVEL_PITCH: Final = 14
# How far a bar reaches beyond its last host's cable.
_BAR_OVERHANG: Final = 2
# The cables of a full card fan out below its NIC, over a share of the card's width.
_NIC_CABLE_PITCH: Final = 16
_NIC_FAN_SHARE: Final = 0.22
# The cables of a one-line card leave its right side, and turn down on their rails.  Each has a
# usual pitch, and a total size into which many of them are squeezed.
_SIDE_CABLE_PITCH: Final = 6
_SIDE_FAN_HEIGHT: Final = 16
_RAIL_PITCH: Final = 4
_RAILS_WIDTH: Final = 12
# The cables on the upper or lower edge of a tier's card, and the width that they leave free.
_PORT_PITCH: Final = 36
_PORT_MARGINS: Final = 16
# The bar of a segment without hosts: its distance from the highest port, and its overhang.
_TIER_BAR_DEPTH: Final = 17
_TIER_BAR_OVERHANG: Final = 12
# A link between two tiers leaves both cards vertically, so that a session fits beside its ends.
_STUB_LENGTH: Final = 7
# Links within a tier pass below it, at each of these depths in turn.
_SAME_TIER_DEPTHS: Final = (12, 18, 24)


def _segments_with_cards(layout: FabricLayout) -> _Segments:
    result = []
    for segment in layout.topology.segments:
        ports = layout.topology.ports[segment.name]
        if segment.name != MANAGEMENT and len(ports) > 1:
            cards = [_card_of(port.machine.name, layout) for port in ports]
            result.append((segment, list(dict.fromkeys(cards))))
    return result


def _card_of(machine: str, layout: FabricLayout) -> str:
    """Return the key of a machine or its group, also if that has no place yet."""
    card = key("machine", machine)
    if card in layout.boxes:
        return card
    return layout.homes.get(card, card)


def place_host_cables(layout: FabricLayout, bars_top: float) -> float:
    """Lay the hosts' cables and the bars below them; return the y of the lowest bar."""
    hosts = set(layout.host_cards)
    segments = _segments_with_cards(layout)
    rails = _segments_by_column(layout, segments, hosts)
    levels: _Levels = [[]]
    for segment, cards in segments:
        cables = {}
        for card in cards:
            if card in hosts:
                cables[card] = _cable_start(layout, card, segment, rails[layout.boxes[card].x])
        if not cables:
            continue
        bar = None
        if len(cards) == 2 and len(cables) == 1 and not _is_rack(layout, segment):
            # A link of two is a line.  It bends between two levels, so that the bend does not look
            # like a joint on a bar.
            y = bars_top + _LEVEL_PITCH / 2
        else:
            left = min(layout.boxes[card].x for card in cables)
            right = max(_end_x(corners) for corners in cables.values()) + _BAR_OVERHANG
            y = bars_top + _reserve_level(levels, left, right) * _LEVEL_PITCH
            bar = (left, y), (right, y)
        for corners in cables.values():
            corners.append((_end_x(corners), y))
        layout.wirings[segment.name] = Wiring(key("segment", segment.name), segment, cables, bar)
    return bars_top + (len(levels) - 1) * _LEVEL_PITCH


def _end_x(corners: Sequence[Point]) -> float:
    x, _ = corners[-1]
    return x


def _segments_by_column(
    layout: FabricLayout, segments: _Segments, hosts: set[str]
) -> dict[float, list[str]]:
    """Return the names of the segments of each column of hosts, by the column's left edge."""
    by_column: dict[float, list[str]] = {}
    for segment, cards in segments:
        for card in hosts.intersection(cards):
            names = by_column.setdefault(layout.boxes[card].x, [])
            if segment.name not in names:
                names.append(segment.name)
    return by_column


def _is_rack(layout: FabricLayout, segment: Segment) -> bool:
    """Return whether a segment is a rack's, which gets a bar even if it has only one host."""
    # Only the routers of a cluster with racks have roles.
    return any(port.machine.role for port in layout.topology.ports[segment.name])


def _reserve_level(levels: _Levels, left: float, right: float) -> int:
    """Add a bar to the first level on which it touches no other bar, and return that level."""
    for level, bars in enumerate(levels):
        if all(right < other_left or other_right < left for other_left, other_right in bars):
            bars.append((left, right))
            return level
    levels.append([(left, right)])
    return len(levels) - 1


def _cable_start(
    layout: FabricLayout, card: str, segment: Segment, column_segments: Sequence[str]
) -> list[Point]:
    """Return the corners of a host's cable, up to where it turns down."""
    box = layout.boxes[card]
    count, index = len(column_segments), column_segments.index(segment.name)
    from_middle = index - (count - 1) / 2
    if layout.has_devices:
        x, y = layout.port(card, "nic")
        return [(x + from_middle * min(_NIC_CABLE_PITCH, box.w * _NIC_FAN_SHARE / count), y)]
    y = box.cy + from_middle * min(_SIDE_CABLE_PITCH, _SIDE_FAN_HEIGHT / count)
    rail_x = box.right + _RAIL_PITCH + index * min(_RAIL_PITCH, _RAILS_WIDTH / count)
    return [(box.right, y), (rail_x, y)]


def place_tier_cables(layout: FabricLayout) -> None:
    """Connect the cards below the hosts to their segments."""
    segments = _segments_with_cards(layout)
    ports_by_segment = _tier_ports(layout, segments)
    depths = itertools.cycle(_SAME_TIER_DEPTHS)
    used_link_keys = set()
    for segment, cards in segments:
        ports = ports_by_segment.get(segment.name, {})
        wiring = layout.wirings.get(segment.name) or _wiring_without_hosts(segment, ports, depths)
        wiring = _with_cables_from(ports, wiring)
        machines = [port.machine.name for port in layout.topology.ports[segment.name]]
        # Of several links between the same two machines, only the first can have the link's key.
        if wiring.bar is None and len(machines) == 2 and link_key(*machines) not in used_link_keys:
            wiring = wiring._replace(key=link_key(*machines))
            used_link_keys.add(wiring.key)
        # A segment whose machines are all in one group is not drawn.
        if len(cards) > 1:
            layout.wirings[segment.name] = wiring


def _tier_ports(layout: FabricLayout, segments: _Segments) -> dict[str, dict[str, Point]]:
    """Return where each cable leaves a card below the hosts, by segment and card.

    A cable leaves by the upper edge if its segment has a higher card, and else by the lower edge.
    On an edge, the cables are sorted by where they lead, so that they do not cross.
    """
    boxes = layout.boxes
    # By card and whether it is the upper edge: the x that each cable leads to, and its segment.
    edges: dict[tuple[str, bool], list[tuple[float, str]]] = {}
    for segment, cards in segments:
        wiring = layout.wirings.get(segment.name)
        highest_y = min(boxes[card].y for card in cards)
        for card in cards:
            if wiring is not None and card in wiring.cables:
                continue
            other_xs = [boxes[other].cx for other in cards if other != card] or [0]
            is_upper = boxes[card].y > highest_y
            cables = edges.setdefault((card, is_upper), [])
            cables.append((sum(other_xs) / len(other_xs), segment.name))

    ports: dict[str, dict[str, Point]] = {}
    for (card, is_upper), cables in edges.items():
        box = boxes[card]
        y = box.y if is_upper else box.bottom
        pitch = min(_PORT_PITCH, (box.w - _PORT_MARGINS) / len(cables))
        for index, (_, segment_name) in enumerate(sorted(cables)):
            from_middle = index - (len(cables) - 1) / 2
            ports.setdefault(segment_name, {})[card] = box.cx + from_middle * pitch, y
    return ports


def _wiring_without_hosts(
    segment: Segment, ports: Mapping[str, Point], depths: Iterator[int]
) -> Wiring:
    """Return the wiring of a segment between the tiers' cards; a bar gets its cables later."""
    segment_key = key("segment", segment.name)
    points = sorted(ports.values())
    (left, left_y), (right, right_y) = points[0], points[-1]
    top = min(y for _, y in points)
    if len(ports) != 2:
        y = top + _TIER_BAR_DEPTH
        bar = (left - _TIER_BAR_OVERHANG, y), (right + _TIER_BAR_OVERHANG, y)
        return Wiring(segment_key, segment, cables={}, bar=bar)
    middle_x = (left + right) / 2
    if left_y != right_y:
        # A diagonal line between two tiers.
        middle = middle_x, (left_y + right_y) / 2
        halves = {}
        for card, (x, y) in ports.items():
            stub_y = y + _STUB_LENGTH if y == top else y - _STUB_LENGTH
            halves[card] = [(x, y), (x, stub_y), middle]
        return Wiring(segment_key, segment, halves)
    # A U below two cards of the same tier.
    y = top + next(depths)
    cables = {card: [port, (port[0], y), (middle_x, y)] for card, port in ports.items()}
    return Wiring(segment_key, segment, cables)


def _with_cables_from(ports: Mapping[str, Point], wiring: Wiring) -> Wiring:
    """Add a straight cable from each port that has none to the nearest point where cables meet."""
    meeting = wiring.bar or [corners[-1] for corners in wiring.cables.values()]
    (left, y), (right, _) = meeting[0], meeting[-1]
    cables = {}
    for card, port in ports.items():
        nearest_x = max(left, min(right, port[0]))
        cables[card] = [port, (nearest_x, y)]
    return wiring._replace(cables={**cables, **wiring.cables})
