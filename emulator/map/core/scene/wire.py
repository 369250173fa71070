"""Draws the physical network: the segment, zones, cables, their load and their faults."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.scene import rows
from podwire.emulator.map.core.scene.arrangement import RIGHT, WIRE_SPINE
from podwire.emulator.map.core.scene.geometry import Box, arc, rounded, width_of
from podwire.emulator.map.core.scene.inventory import DOWN
from podwire.emulator.map.core.scene.shapes import (
    break_mark,
    path,
    pill,
    rect,
    selectable,
    text,
)
from podwire.emulator.map.core.scene.traffic import byte_rate
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator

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
    """Yield the backgrounds of zones and subnets."""
    for lanes in layout.lanes:
        for area, cards in rows.runs(lanes.row.keys, layout.areas):
            first, last = layout.boxes[cards[0]], layout.boxes[cards[-1]]
            box = Box(first.x - 4, first.y - 21, last.right - first.x + 8, first.h + 25)
            yield rect(box, "area", 10)
            yield text(area, box.x + 8, box.y + 10, "faint", box.w - 12)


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
        label = f"Ethernet · {', '.join(map(str, first.prefixes))}"
        if topology.is_routed:
            label = f"Management network · {first.prefixes[0]} · connected to every machine"
        for link in topology.links:
            label += f" · {link.delay_s * 1000:g} ms between zones"
        caption = text(label, box.cx, box.cy, "middle strong", box.w - 20)
        yield selectable(name, label, "segment", rect(box, "body", 10), caption)


def loads(snapshot: Snapshot, layout: Layout) -> Iterator[Element]:
    """Yield the rates of the NICs, where there is room for them."""
    if not layout.is_detailed:
        return
    for load in snapshot.loads:
        card = layout.card(load.machine)
        if card in layout.lanes[0].row.keys and (load.bytes_per_s >= BUSY or load.drops_per_s):
            x, y = layout.port(card, "nic")[0] - 7, layout.lanes[0].wire - 20
            if snapshot.evidence.topology.is_routed:
                x, y = x - 8, layout.lanes[0].bottom + 18
            drops = f" · {load.drops_per_s:.3g} drops/s" if load.drops_per_s else ""
            style = f"end halo {'bad' if drops else 'faint'}"
            yield text(byte_rate(load.bytes_per_s) + drops, x, y, style, layout.boxes[card].w)


def fault_lines(layout: Layout) -> dict[str, tuple[LinkFault, str, Point]]:
    """Return the faults between two cards, by the link's key, with their paths and middles."""
    found = {}
    for fault in layout.distant_faults:
        names = sorted(fault.near | fault.far)
        ends = [layout.card(each) for each in names]
        if len(names) == 2 and ends[0] != ends[1]:
            start, end = (layout.port(each, "nic") for each in ends)
            depth = 72 if layout.is_detailed else 16
            if ends[0] in layout.servers or ends[1] in layout.servers:
                depth = -16
            found[key("link", "/".join(names))] = (fault, *arc(start, end, depth))
    return found if len(found) <= MAX_FAULT_LINES else {}


def fault_label(fault: LinkFault, layout: Layout) -> tuple[str, float]:
    """Return the label of a faulty link, and its width."""
    label = "✕ cut" if fault.is_cut else fault.effect
    if layout.is_detailed:
        label = f"{min(fault.near)} – {min(fault.far)} {fault.effect}"
    return label, min(300, width_of(label) + 16)


def faults(layout: Layout) -> Iterator[Element]:
    """Yield a line for a faulty link between two machines, and a mark on a cable for others."""
    lines = fault_lines(layout)
    for name, (fault, data, middle) in lines.items():
        tone = fault.tone
        label = f"The link between {min(fault.near)} and {min(fault.far)} {fault.effect}"
        caption, width = fault_label(fault, layout)
        line = path(data, f"fault {tone}")
        yield selectable(name, label, "link", line, pill(caption, middle, tone, width))
    drawn = {fault for fault, _, _ in lines.values()}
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
        yield break_mark((x, y + (-9 if card in layout.servers else 11)), tone)


def selected_link(layout: Layout, selected: str) -> Iterator[Element]:
    """Highlight the cables between two machines if their link is selected."""
    kind, *names = selected.split("/")
    if kind == "link" and len(names) == 2 and (corners := layout.wire(names[0], names[1])):
        yield path(rounded(corners), "route")
