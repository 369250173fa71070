"""Draws the physical network: the segment, areas, cables, their load and their faults.

All machines of a flat cluster share one segment, so there is no cable between two of them that
could show a fault.  A fault between two cards gets a separate line with a label.  A fault between
sets of machines, such as a partition, gets a mark on the cables of its smaller side.

``fabric.links`` draws the links of a routed cluster; its management network is drawn here.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.scene.geometry import rounded, vertical
from podwire.map.core.scene.inventory import per_ip_version
from podwire.map.core.scene.places import SEGMENT_ENDS_WIDTH, WIRE_SPINE
from podwire.map.core.scene.shapes import between, path, rect, selectable, text
from podwire.map.core.scene.space import spots_on
from podwire.map.core.scene.typography import width_of
from podwire.map.core.snapshot import key
from podwire.map.core.wording import byte_rate, two_digits

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.map.core.element import Element
    from podwire.map.core.scene.geometry import Point
    from podwire.map.core.scene.places import Layout
    from podwire.map.core.scene.space import Space
    from podwire.map.core.scene.states import FaultBetween
    from podwire.map.core.snapshot import Snapshot

# With more faulty links than this, they are marked on cables.
MAX_FAULT_LINES: Final = 6
# A NIC with less load looks idle.
BUSY_BYTES_PER_S: Final = 1000
# The label of a load ends this far to the left of its cable.  Its middle is above the segment, or
# in a routed cluster below the card.
_LOAD_GAP: Final = 12
_LOAD_ABOVE_SEGMENT: Final = 22
_LOAD_BELOW_CARD: Final = 12
# The distance of a cable's mark from its card.
_MARK_BELOW_CARD: Final = 11
_MARK_ABOVE_SERVER: Final = 9


class FaultLine(NamedTuple):
    """The line of a fault between two machines; ``key`` is that of their link."""

    key: str
    fault: FaultBetween
    corners: list[Point]

    def draw(self) -> Element:
        """Return the line without its label."""
        line = path(rounded(self.corners), f"fault {self.fault.tone}")
        return between(line, *(key("machine", end) for end in (*self.fault.near, *self.fault.far)))


def areas(layout: Layout) -> Iterator[Element]:
    """Yield the backgrounds of zones, racks and subnets, with captions in their top left corner."""
    for style, caption, box in layout.outlines:
        yield rect(box, style, radius=10)
        yield text(caption, box.x + 7, box.y + 11, style="faint strong", width=box.w - 10)


def cables(snapshot: Snapshot, layout: Layout) -> Iterator[Element]:
    """Yield the rails that lead from the upper rows to the segment, and the cable of each card."""
    segment_y = layout.lanes[-1].wire
    for lanes in layout.lanes[:-1]:
        corners = [(layout.right, lanes.wire), (WIRE_SPINE, lanes.wire), (WIRE_SPINE, segment_y)]
        yield path(rounded(corners), "rail")
    busy_cards = set()
    for load in snapshot.loads:
        if load.bytes_per_s >= BUSY_BYTES_PER_S:
            busy_cards.add(layout.card(load.machine))
    topology = snapshot.evidence.topology
    cards = layout.servers if topology.is_routed else layout.cards
    for card in cards:
        # A group has neither a machine nor a state.
        name = card.removeprefix("machine/")
        machine, state = topology.by_name.get(name), layout.inventory.states.get(name)
        if machine and machine.runs_on:
            # It is only a process on another machine, and has no NIC.
            continue
        if state and state.is_down:
            style = "cable off"
        elif card in busy_cards:
            style = "cable loaded"
        else:
            style = "cable"
        cable = path(vertical(layout.port(card, "nic"), layout.lanes_of(card).wire), style)
        yield between(cable, card)


def segment(snapshot: Snapshot, layout: Layout) -> Iterator[Element]:
    """Yield the bar of the cluster's first segment, to which the cables lead."""
    segments = snapshot.evidence.topology.segments
    if not segments:
        return
    segment_key = key("segment", segments[0].name)
    box = layout.boxes[segment_key]
    label = _segment_label(snapshot.evidence)
    room = box.w - SEGMENT_ENDS_WIDTH
    facts = label.split(" · ")
    # The first two facts are the segment's name and its addresses; the tooltip has all.
    while len(facts) > 2 and width_of(" · ".join(facts), bold=True) > room:
        facts.pop()
    caption = text(" · ".join(facts), box.cx, box.cy, style="middle strong", width=room)
    bar = rect(box, "body", radius=10)
    yield selectable(bar, caption, key=segment_key, label=label, style="segment")


def _segment_label(evidence: Evidence) -> str:
    topology = evidence.topology
    if topology.is_routed:
        prefix = topology.segments[0].prefixes[0]
        label = f"Management network · {prefix} · connected to every machine"
    else:
        prefixes: list[str] = []
        for of_version in per_ip_version(evidence):
            prefixes += map(str, of_version.topology.segments[0].prefixes)
        label = f"Ethernet · {', '.join(dict.fromkeys(prefixes))}"
    if topology.graph is not None:
        label += " · between nodes, only the links below"
    for link in topology.links:
        label += f" · {link.delay_s * 1000:g} ms between zones"
    return label


def loads(snapshot: Snapshot, layout: Layout) -> Iterator[Element | None]:
    """Yield the rates of the NICs that are busy or drop packets, if there is only one row."""
    if not layout.is_detailed:
        return
    lanes = layout.lanes[0]
    if snapshot.evidence.topology.is_routed:
        y = lanes.bottom + _LOAD_BELOW_CARD
    else:
        y = lanes.wire - _LOAD_ABOVE_SEGMENT
    for load in snapshot.loads:
        card = layout.card(load.machine)
        is_notable = load.bytes_per_s >= BUSY_BYTES_PER_S or load.drops_per_s
        if not is_notable or card not in lanes.row.keys:
            continue
        label, style = byte_rate(load.bytes_per_s), "plain"
        if load.drops_per_s:
            label += f" · {two_digits(load.drops_per_s)} drops/s"
            style += " bad"
        cable_x, _ = layout.port(card, "nic")
        yield layout.space.pill(
            label, [(cable_x - width_of(label) / 2 - _LOAD_GAP, y)], style=style
        )


def lay_fault_lines(layout: Layout) -> list[FaultLine]:
    """Lay a line for each fault between two machines on different cards, unless there are many."""
    # Each fault with its two cards, by the key of its link.
    by_link: dict[str, tuple[FaultBetween, list[str]]] = {}
    for fault in layout.distant_faults:
        machines = sorted(fault.near | fault.far)
        if len(machines) != 2:
            continue
        cards = sorted(set(map(layout.card, machines)))
        if len(cards) == 2:
            by_link[key("link", "/".join(machines))] = fault, cards
    if len(by_link) > MAX_FAULT_LINES:
        return []
    sides = "b" if layout.is_detailed else "tb"
    lines = []
    for link_key, (fault, (one, other)) in by_link.items():
        if corners := layout.connect(one, other, sides):
            lines.append(FaultLine(link_key, fault, corners))
    return lines


def fault_labels(layout: Layout, lines: Sequence[FaultLine]) -> Iterator[Element | None]:
    """Yield the labels of the faults that have lines, and a mark on a cable for each other one."""
    for line in lines:
        yield _fault_label(line, layout.space)
    with_line = {line.fault for line in lines}
    # The tone of each marked machine.  Later entries are worse, and replace earlier ones.
    machine_tones: dict[str, str] = {}
    for fault in sorted(layout.distant_faults, key=lambda fault: fault.is_cut):
        if fault not in with_line:
            machine_tones |= dict.fromkeys(fault.near, fault.tone)
    for name, state in layout.inventory.states.items():
        if state.name == "nic-down":
            machine_tones[name] = "bad"
    card_tones = {layout.card(name): tone for name, tone in machine_tones.items()}
    for card, tone in sorted(card_tones.items()):
        x, y = layout.port(card, "nic")
        offset = -_MARK_ABOVE_SERVER if card in layout.servers else _MARK_BELOW_CARD
        yield layout.space.break_mark((x, y + offset), tone)


def _fault_label(line: FaultLine, space: Space) -> Element:
    """Return what selects a faulty link: the longest label that has room, or else a mark."""
    fault, corners = line.fault, line.corners
    (one,), (other,) = fault.near, fault.far
    full_text = f"{one} – {other} {fault.effect}"
    spots = spots_on(corners)
    label = None
    # A label must not hide most of its line.
    if math.dist(corners[0], corners[-1]) > 2 * width_of(full_text):
        label = space.pill(full_text, spots, style=fault.tone, link=line.key)
    if label is None:
        label = space.pill(fault.short_label, spots, style=fault.tone, link=line.key)
    if label is None:
        label = space.break_mark(corners[0], fault.tone)
    title = f"The link between {one} and {other} {fault.effect}"
    return selectable(label, key=line.key, label=title, style="link")


def selected_link(layout: Layout, selected: str) -> Iterator[Element]:
    """Yield a highlight of the cables between two machines, if their link is selected."""
    kind, *machines = selected.split("/")
    if kind != "link" or len(machines) != 2:
        return
    source, target = machines
    if corners := layout.wire(source, target):
        yield path(rounded(corners), "route")
