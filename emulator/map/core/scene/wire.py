"""Draws the physical network: the segment, zones, cables, their load and their faults."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.scene.arrangement import RIGHT, WIRE_SPINE
from podwire.emulator.map.core.scene.geometry import rounded, width_of
from podwire.emulator.map.core.scene.inventory import DOWN, views_of
from podwire.emulator.map.core.scene.shapes import (
    path,
    rect,
    selectable,
    text,
)
from podwire.emulator.map.core.scene.space import spots_on
from podwire.emulator.map.core.scene.traffic import byte_rate, two_digits
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.map.core.element import Element
    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.map.core.scene.inventory import LinkFault
    from podwire.emulator.map.core.snapshot import Snapshot

# With more faulty links than this, they are marked on cables.
MAX_FAULT_LINES: Final = 6
# A NIC with less load, in bytes per second, looks idle.
BUSY: Final = 1000


def areas(layout: Layout) -> Iterator[Element]:
    """Yield the backgrounds of zones, racks and subnets."""
    for style, caption, box in layout.outlines:
        yield rect(box, style, 10)
        yield text(caption, box.x + 7, box.y + 11, "faint strong", box.w - 10)


def cables(snapshot: Snapshot, layout: Layout) -> Iterator[Element]:
    """Yield the cable of each card, and the rails of the upper rows."""
    last = layout.lanes[-1].wire
    for lanes in layout.lanes[:-1]:
        corners = [(RIGHT, lanes.wire), (WIRE_SPINE, lanes.wire), (WIRE_SPINE, last)]
        yield path(rounded(corners), "rail")
    busy = {layout.card(each.machine) for each in snapshot.loads if each.bytes_per_s >= BUSY}
    for card in layout.servers if snapshot.evidence.topology.is_routed else layout.cards:
        x, y = layout.port(card, "nic")
        machine = snapshot.evidence.topology.by_name.get(card.removeprefix("machine/"))
        if machine and machine.runs_on:
            continue
        state = layout.inventory.states.get(card.removeprefix("machine/"))
        style = " loaded" if card in busy else ""
        if state and state.name in DOWN:
            style = " off"
        yield path(f"M{x:.1f} {y:.1f}V{layout.lanes_of(card).wire:.1f}", f"cable{style}")


def segment(snapshot: Snapshot, layout: Layout) -> Iterator[Element]:
    """Yield the bar on which the machines stand."""
    topology = snapshot.evidence.topology
    for first in topology.segments[:1]:
        name = key("segment", first.name)
        box = layout.boxes[name]
        views = views_of(snapshot.evidence)
        prefixes = (str(each) for view in views for each in view.topology.segments[0].prefixes)
        label = f"Ethernet · {', '.join(dict.fromkeys(prefixes))}"
        if topology.is_routed:
            label = f"Management network · {first.prefixes[0]} · connected to every machine"
        for link in topology.links:
            label += f" · {link.delay_s * 1000:g} ms between zones"
        caption = text(label, box.cx, box.cy, "middle strong", box.w - 232)
        yield selectable(name, label, "segment", rect(box, "body", 10), caption)


def loads(snapshot: Snapshot, layout: Layout) -> Iterator[Element | None]:
    """Yield the rates of the NICs, where there is room for them."""
    if not layout.is_detailed:
        return
    for load in snapshot.loads:
        card = layout.card(load.machine)
        if card in layout.lanes[0].row.keys and (load.bytes_per_s >= BUSY or load.drops_per_s):
            x, y = layout.port(card, "nic")[0], layout.lanes[0].wire - 22
            if snapshot.evidence.topology.is_routed:
                y = layout.lanes[0].bottom + 12
            drops = f" · {two_digits(load.drops_per_s)} drops/s" if load.drops_per_s else ""
            label = byte_rate(load.bytes_per_s) + drops
            spot = x - width_of(label) / 2 - 12, y
            yield layout.space.pill(label, [spot], "plain bad" if drops else "plain")


def fault_lines(layout: Layout) -> dict[str, tuple[LinkFault, list[Point]]]:
    """Lay a line for each fault between two cards; return it with its corners, by its key."""
    found = {}
    for fault in layout.distant_faults:
        names = sorted(fault.near | fault.far)
        if len(names) == 2 and len(ends := sorted({*map(layout.card, names)})) == 2:
            found[key("link", "/".join(names))] = fault, ends
    few = found.items() if len(found) <= MAX_FAULT_LINES else ()
    sides = "b" if layout.is_detailed else "tb"
    lines = {name: (fault, layout.connect(ends[0], ends[1], sides)) for name, (fault, ends) in few}
    return {name: line for name, line in lines.items() if line[1]}


def faults(
    layout: Layout, lines: Mapping[str, tuple[LinkFault, list[Point]]]
) -> Iterator[Element | None]:
    """Yield the labels of the ``fault_lines``, and a mark on a cable for each other fault."""
    for name, (fault, corners) in lines.items():
        one, other = min(fault.near), min(fault.far)
        short = "✕ cut" if fault.is_cut else fault.effect
        full, label = f"{one} – {other} {fault.effect}", None
        # A label does not hide most of its line.
        is_long = math.dist(corners[0], corners[-1]) > 2 * width_of(full)
        for content in (full, short) if is_long else (short,):
            label = label or layout.space.pill(content, spots_on(corners), fault.tone, name=name)
        title = f"The link between {one} and {other} {fault.effect}"
        yield selectable(
            name, title, "link", label or layout.space.break_mark(corners[0], fault.tone)
        )
    drawn = {fault for fault, _ in lines.values()}
    # The tone of each marked machine; later entries are worse, and replace earlier ones.
    marked: dict[str, str] = {}
    for fault in sorted(layout.distant_faults, key=lambda each: each.is_cut):
        if fault not in drawn:
            marked |= dict.fromkeys(fault.near, fault.tone)
    for name, state in layout.inventory.states.items():
        if state.name == "nic-down":
            marked[name] = "bad"
    for card, tone in sorted({layout.card(name): tone for name, tone in marked.items()}.items()):
        x, y = layout.port(card, "nic")
        yield layout.space.break_mark((x, y + (-9 if card in layout.servers else 11)), tone)


def selected_link(layout: Layout, selected: str) -> Iterator[Element]:
    """Highlight the cables between two machines if their link is selected."""
    kind, *names = selected.split("/")
    if kind == "link" and len(names) == 2 and (corners := layout.wire(names[0], names[1])):
        yield path(rounded(corners), "route")
