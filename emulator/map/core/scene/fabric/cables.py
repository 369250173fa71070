"""Lays the cables of a routed cluster: a bar for a shared segment, and a line for a link of two."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.keys import link_key
from podwire.emulator.map.core.scene.fabric.places import Wiring
from podwire.emulator.map.core.snapshot import key
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.map.core.scene.fabric.places import FabricLayout
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.net.topology import Segment

_BAR_PITCH: Final = 14
# Links within a tier pass below it, at this many different depths.
_DEPTHS: Final = 3


def _segments(layout: FabricLayout) -> Iterator[tuple[Segment, list[str]]]:
    """Yield each segment that joins machines, with their cards."""
    for each in layout.topology.segments:
        ports = layout.topology.ports[each.name]
        if each.name != MANAGEMENT and ports[1:]:
            names = (key("machine", port.machine.name) for port in ports)
            cards = (_card(name, layout) for name in names)
            yield each, [*dict.fromkeys(cards)]


def _card(name: str, layout: FabricLayout) -> str:
    """Return the key of a machine or its group, also if that has no place yet."""
    return name if name in layout.boxes else layout.homes.get(name, name)


def _reserve_level(levels: list[list[tuple[float, float]]], left: float, right: float) -> int:
    """Add a bar to the first level in which it touches no other bar, and return that level."""
    for level, bars in enumerate(levels):
        if all(right < start or end < left for start, end in bars):
            bars.append((left, right))
            return level
    levels.append([(left, right)])
    return len(levels) - 1


def place_bars(layout: FabricLayout, top: float) -> float:
    """Lay the nodes' cables and the bars below them; return the height of the lowest bar."""
    hosts, segments = set(layout.lanes[0].row.keys), [*_segments(layout)]
    # The segments of each card, or of each column of nodes.
    columns: dict[float, dict[str, None]] = {}
    for segment, cards in segments:
        for card in hosts.intersection(cards):
            columns.setdefault(layout.boxes[card].x, {})[segment.name] = None
    levels: list[list[tuple[float, float]]] = [[]]
    for segment, cards in segments:
        starts = {c: _start(layout, c, segment, columns) for c in cards if c in hosts}
        if not starts:
            continue
        ends = [each[-1][0] for each in starts.values()]
        is_line = len(cards) == 2 and len(starts) == 1 and not _is_rack(layout, segment)
        left, right = min(layout.boxes[each].x for each in starts), max(ends) + 2
        # A line bends where no bar is, so that the bend does not look like a joint.
        level = 0.5 if is_line else _reserve_level(levels, left, right)
        y = top + level * _BAR_PITCH
        cables = {card: [*start, (start[-1][0], y)] for card, start in starts.items()}
        bar = None if is_line else ((left, y), (right, y))
        layout.wirings[segment.name] = Wiring(key("segment", segment.name), segment, cables, bar)
    return top + (len(levels) - 1) * _BAR_PITCH


def _is_rack(layout: FabricLayout, segment: Segment) -> bool:
    return any(each.machine.role for each in layout.topology.ports[segment.name])


def _start(
    layout: FabricLayout, card: str, segment: Segment, columns: dict[float, dict[str, None]]
) -> list[Point]:
    """Return the corners of a node's cable, up to where it turns down."""
    box = layout.boxes[card]
    names = [*columns[box.x]]
    offset = names.index(segment.name) - (len(names) - 1) / 2
    if layout.has_devices:
        x, y = layout.port(card, "nic")
        return [(x + offset * min(16, box.w * 0.22 / len(names)), y)]
    y = box.cy + offset * min(6, 16 / len(names))
    return [
        (box.right, y),
        (box.right + 4 + names.index(segment.name) * min(4, 12 / len(names)), y),
    ]


def place_cables(layout: FabricLayout) -> None:
    """Connect the cards below the nodes."""
    segments, boxes = [*_segments(layout)], layout.boxes
    # What each cable on the upper or lower edge of a card leads to, by its horizontal position.
    edges: dict[tuple[str, bool], list[tuple[float, str]]] = {}
    for segment, cards in segments:
        wiring, top = layout.wirings.get(segment.name), min(boxes[each].y for each in cards)
        for card in cards:
            if wiring is None or card not in wiring.cables:
                others = [boxes[each].cx for each in cards if each != card] or [0]
                toward = sum(others) / len(others), segment.name
                edges.setdefault((card, boxes[card].y > top), []).append(toward)
    ports: dict[str, dict[str, Point]] = {}
    for (card, is_upper), leads in edges.items():
        box = boxes[card]
        pitch = min(22, (box.w - 16) / len(leads))
        for index, (_, name) in enumerate(sorted(leads)):
            x = box.cx + (index - (len(leads) - 1) / 2) * pitch
            ports.setdefault(name, {})[card] = x, box.y if is_upper else box.bottom
    depths, taken = itertools.cycle(range(_DEPTHS)), set()
    for segment, cards in segments:
        own = ports.get(segment.name, {})
        wiring = layout.wirings.get(segment.name) or _below(segment, own, depths)
        meeting = wiring.bar or [each[-1] for each in wiring.cables.values()]
        (left, y), (right, _) = meeting[0], meeting[-1]
        cables = {card: [port, (max(left, min(right, port[0])), y)] for card, port in own.items()}
        wiring = wiring._replace(cables={**cables, **wiring.cables})
        names = [each.machine.name for each in layout.topology.ports[segment.name]]
        if wiring.bar is None and len(names) == 2 and link_key(*names) not in taken:
            wiring = wiring._replace(key=link_key(*names))
            taken.add(wiring.key)
        if cards[1:]:
            layout.wirings[segment.name] = wiring


def _below(segment: Segment, ports: dict[str, Point], depths: Iterator[int]) -> Wiring:
    """Return the wiring of a segment without nodes; a bar gets its cables later."""
    name, top = key("segment", segment.name), min(y for _, y in ports.values())
    points: Sequence[Point] = sorted(ports.values())
    left, right = points[0][0], points[-1][0]
    if len(ports) != 2:
        return Wiring(name, segment, {}, ((left - 12, top + 17), (right + 12, top + 17)))
    if points[0][1] != points[1][1]:
        middle = (left + right) / 2, (points[0][1] + points[1][1]) / 2
        return Wiring(name, segment, {card: [port, middle] for card, port in ports.items()})
    y = top + 12 + 6 * next(depths)
    cables = {card: [port, (port[0], y), ((left + right) / 2, y)] for card, port in ports.items()}
    return Wiring(name, segment, cables)
