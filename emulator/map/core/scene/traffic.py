"""Draws who talks to whom: the endpoints of Services, and flows with their rates."""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.geometry import Box, rounded, width_of
from podwire.emulator.map.core.scene.shapes import path, pill
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.map.core.snapshot import Flow

# The busiest flows are drawn; the panel lists all.
MAX_ARROWS: Final = 14
# With more endpoints than this, only those of the selection are connected.
MAX_ENDPOINT_LINES: Final = 16
# Only Services are above this height.
_SERVICES_END: Final = 60


def byte_rate(bytes_per_s: float) -> str:
    """Return a rate such as "1.2 kB/s"."""
    for unit in ("B", "kB", "MB"):
        if bytes_per_s < 999.5:
            return f"{bytes_per_s:.3g} {unit}/s"
        bytes_per_s /= 1000
    return f"{bytes_per_s:.3g} GB/s"


def _climb(name: str, other: Box, layout: Layout, *, is_source: bool) -> list[Point]:
    """Return the corners from a box up between the cards; lines leave right and arrive left."""
    box, top = layout.boxes[name], layout.lanes[0].top - layout.heading
    if box.bottom < _SERVICES_END:
        # Lines to different sides of a Service do not cross.
        lean = max(-0.3, min(0.3, (other.cx - box.cx) / 700))
        return [(box.cx + lean * box.w + 8 * is_source, box.bottom)]
    if corners := layout.climb(name, is_source=is_source):
        return corners
    card = layout.boxes[layout.homes[name]] if name in layout.inside else box
    if card is box and box.y <= top:
        return [(box.cx + (14 if is_source else -14), box.y)]
    row = [layout.boxes[each] for each in layout.lanes[0].row.keys]
    offset = min(16, (row[1].x - row[0].right) * 0.35) if row[1:] else 16
    if name in layout.servers:
        gaps = (each.right + offset for each in row)
        x, y = min(gaps, key=lambda x: abs(x - box.cx), default=box.cx), box.y - 14
        return [(box.cx + 30, box.y), (box.cx + 30, y), (x, y), (x, top)]
    if card is box and not is_source:
        x, y = box.x - offset, box.y - 14
        return [(box.x + 18, box.y), (box.x + 18, y), (x, y), (x, top)]
    x, edge = (card.right + offset, box.right) if is_source else (card.x - offset, box.x)
    return [(edge, box.cy), (x, box.cy), (x, top)]


class _Route(NamedTuple):
    data: str
    # Places for a label, the best first.
    spots: list[Point]
    arrowhead: str


def _route(source: str, target: str, layout: Layout) -> _Route:
    up = _climb(source, layout.boxes[target], layout, is_source=True)
    down = _climb(target, layout.boxes[source], layout, is_source=False)[::-1]
    (x1, y1), (x2, y2) = up[-1], down[0]
    bend = (y1 + y2) / 2 if min(y1, y2) < _SERVICES_END else min(y1, y2) - 30
    data = rounded(up) + f"C{x1:.1f} {bend:.1f} {x2:.1f} {bend:.1f} {x2:.1f} {y2:.1f}"
    spots = [
        (
            x1 + (x2 - x1) * t * t * (3 - 2 * t),
            y1 * (1 - t) ** 3 + 3 * t * (1 - t) * bend + y2 * t**3,
        )
        for t in (0.5, 0.62, 0.38, 0.75, 0.25)
    ]
    head = _arrowhead(down[-2] if down[1:] else (x2, bend), down[-1])
    return _Route(f"{data}L{rounded(down)[1:]}", spots, head)


def endpoints(layout: Layout, chosen: set[str]) -> Iterator[Element]:
    """Yield a line from each Service to its pods."""
    lines = set()
    for service in layout.inventory.services.values():
        if service.key not in layout.boxes:
            continue
        for pod, is_ready in service.endpoints.items():
            end, is_selected = layout.shown(pod), service.key in chosen or pod in chosen
            if end and (is_selected or not service.is_system):
                lines.add((service.key, end, is_ready, is_selected))
    shows_all = len(lines) <= MAX_ENDPOINT_LINES
    for start, end, is_ready, is_selected in sorted(lines):
        if is_selected or (shows_all and end in layout.inventory.pods):
            style = "" if is_ready else " unready"
            if chosen:
                style += " chosen" if is_selected else " dim"
            yield path(_route(start, end, layout).data, f"endpoint{style}")


def _legs(recent: Sequence[Flow], layout: Layout) -> dict[tuple[str, str], list[Flow]]:
    """Return the flows between each two boxes; one through a Service has two legs."""
    legs: dict[tuple[str, str], list[Flow]] = {}
    machines = layout.topology.of_kind("router") if isinstance(layout, FabricLayout) else ()
    routers = {key("machine", each.name) for each in machines}
    for flow in recent:
        stops = [layout.shown(each) for each in (flow.client, flow.service, flow.server)]
        # Without conntrack, routers report the drops of a session with either of its ports.
        if stops[0] and not routers >= {flow.client, flow.server}:
            stops = [each for each in stops if each]
            for leg in itertools.pairwise(stops):
                if leg[0] != leg[1]:
                    legs.setdefault(leg, []).append(flow)
    return legs


def flows(recent: Sequence[Flow], layout: Layout, chosen: set[str]) -> Iterator[Element]:
    """Yield an arrow for each flow, through its Service, and then the labels."""
    legs = _legs(recent, layout)

    def rank(leg: tuple[str, str]) -> tuple[bool, bool, float]:
        found = legs[leg]
        is_chosen = any(not chosen.isdisjoint(each[:3]) for each in found)
        packets = sum(each.packets_per_s for each in found)
        return is_chosen, any(each.drops_per_s for each in found), packets

    labels: list[tuple[Box, Element]] = []
    for leg in sorted(legs, key=rank, reverse=True)[:MAX_ARROWS]:
        is_chosen, _, packets = rank(leg)
        drops = sum(each.drops_per_s for each in legs[leg])
        label = byte_rate(sum(each.bytes_per_s for each in legs[leg]))
        if drops:
            dropping = f"✕ {drops:.3g} drops/s"
            label = f"{label} · {dropping}" if layout.is_detailed else dropping
        style = f"flow{' bad' if drops else ''}{' dim' if chosen and not is_chosen else ''}"
        route = _route(*leg, layout)
        width = min(5.5, 2 + math.log10(1 + packets))
        yield element(
            "g",
            element("title", f"{leg[0]} → {leg[1]}: {packets:.0f} packets/s, {label}"),
            element("path", d=route.data, class_="track", stroke_width=round(width, 1)),
            element("path", d=route.data, class_="packets", stroke_width=round(width, 1)),
            path(route.arrowhead, "head"),
            class_=style,
        )
        if chosen and not is_chosen:
            continue  # a dimmed arrow has no label
        wide = width_of(label) + 16
        taken = [each for each, _ in labels] + [layout.boxes[each.key] for each in layout.strip]
        for x, y in route.spots:
            box = Box(min(max(0, x - wide / 2), layout.width - wide), y - 10, wide, 20)
            if not any(box.overlaps(each) for each in taken):
                labels.append((box, pill(label, (box.cx, y), style)))
                break
    yield from (each for _, each in labels)


def _arrowhead(before: Point, tip: Point) -> str:
    length = math.dist(before, tip) or 1
    dx, dy = (tip[0] - before[0]) / length, (tip[1] - before[1]) / length
    x, y = tip[0] + dx * 2, tip[1] + dy * 2
    back = f"l{-11 * dx - 6.5 * dy:.1f} {-11 * dy + 6.5 * dx:.1f}l{13 * dy:.1f} {-13 * dx:.1f}"
    return f"M{x:.1f} {y:.1f}{back}z"
