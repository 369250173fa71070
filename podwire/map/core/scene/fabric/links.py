"""Draws the links of a routed cluster with their properties, load and faults.

A link of two machines is one line, which has a single style and label.  On a shared segment, each
cable has its own style and mark, and the bar has a caption.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.element import element
from podwire.map.core.link_facts import nic_state, properties
from podwire.map.core.scene.geometry import along, rounded
from podwire.map.core.scene.shapes import path, selectable
from podwire.map.core.scene.space import Drawing, spots_on
from podwire.map.core.scene.states import TONES
from podwire.map.core.scene.typography import width_of
from podwire.map.core.scene.wire import BUSY_BYTES_PER_S
from podwire.map.core.wording import byte_rate, join_present

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.map.core.element import Element
    from podwire.map.core.scene.fabric.places import FabricLayout, Wiring
    from podwire.map.core.scene.geometry import Point
    from podwire.map.core.scene.space import Space
    from podwire.map.core.snapshot import Snapshot

# Further labels on links are left out; each link's tooltip and details have the same facts.
MAX_LABELS: Final = 24
_JOINT_RADIUS: Final = 4.5
# A bar's caption needs this much more width than its text, unless it has a property to show.
_CAPTION_MARGINS: Final = 10
# The second choice for a caption is this far below the bar's right end.
_CAPTION_DROP: Final = 14


class _Condition(NamedTuple):
    """What is wrong with a cable; ``style`` is "bad", "busy" or "off"."""

    style: str
    text: str
    # Whether it only follows from a fault at the other end.
    is_consequence: bool = False


_HEALTHY: Final = _Condition(style="", text="")


class _Link(NamedTuple):
    """A segment with everything that is shown about it."""

    wiring: Wiring
    subnets: str
    # What the cluster file sets, such as "20 ms".
    properties: list[str]
    # By the key of the card; healthy and idle cables have no entry.
    conditions: Mapping[str, _Condition]
    bytes_per_s: Mapping[str, float]
    # Whether the state of each of its interfaces is known.
    is_known: bool

    @property
    def worst_condition(self) -> _Condition:
        """The condition that stands for the whole link: a failure's cause before its effects."""
        return min(
            self.conditions.values(),
            key=lambda condition: (condition.style == "busy", condition.is_consequence),
            default=_HEALTHY,
        )


class _Label(NamedTuple):
    """A label that a link would like to have; ``style`` is a fault's tone, or "fact"."""

    link_key: str
    text: str
    style: str
    spots: list[Point]

    @property
    def is_fault(self) -> bool:
        return self.style in TONES


def links(snapshot: Snapshot, layout: FabricLayout) -> Drawing:
    """Draw all segments except the management network."""
    rates = {(load.machine, load.interface): load.bytes_per_s for load in snapshot.nic_loads}
    lines = []
    marks: list[Element] = []
    labels = []
    for wiring in layout.wirings.values():
        ports = layout.topology.ports[wiring.segment.name]
        link = _Link(
            wiring,
            subnets=", ".join(map(str, wiring.segment.prefixes)),
            properties=properties(wiring.segment, layout.topology),
            conditions=_conditions(snapshot.evidence, layout, wiring),
            bytes_per_s=_busy_cables(rates, layout, wiring),
            is_known=all(nic_state(port, snapshot.evidence) for port in ports),
        )
        if wiring.bar is None:
            line, label = _draw_line(link, layout)
        else:
            line, label = _draw_bar(link, wiring.bar)
            marks += _cable_marks(link, layout.space)
        lines.append(line)
        if label:
            labels.append(label)
    return Drawing(lines, [*marks, *_place_labels(labels, layout.space)])


def _conditions(evidence: Evidence, layout: FabricLayout, wiring: Wiring) -> dict[str, _Condition]:
    """Return the condition of each card's cable that has one."""
    ports = layout.topology.ports[wiring.segment.name]
    by_machine = _injected_faults(layout, {port.machine.name for port in ports})
    for port in ports:
        name = port.machine.name
        state = nic_state(port, evidence)
        if layout.inventory.states[name].is_down:
            by_machine[name] = _Condition("off", text="")
        elif state == "down":
            by_machine[name] = _Condition("bad", f"✕ {port.interface.name} of {name} down")
        elif state == "no carrier" and name not in by_machine:
            by_machine[name] = _Condition("bad", "✕ no carrier", is_consequence=True)
    return {layout.card(name): condition for name, condition in by_machine.items()}


def _injected_faults(layout: FabricLayout, machines: set[str]) -> dict[str, _Condition]:
    """Assign each fault between a segment's machines to the cables of one of its sides."""
    routers = machines & layout.routers
    by_machine: dict[str, _Condition] = {}
    # Cuts come last, so that they replace lesser faults.
    for fault in sorted(layout.inventory.link_faults, key=lambda fault: fault.is_cut):
        near, far = machines & fault.near, machines & fault.far
        if not near or not far:
            continue
        if routers.isdisjoint(near | far) and len(machines) != 2:
            # A fault between two nodes of a shared segment is not that of a cable.
            continue
        # The smaller side; of two equal ones, that which has a host.
        side = min(near, far, key=lambda names: (len(names), names <= routers))
        by_machine |= dict.fromkeys(side, _Condition(fault.tone, fault.short_label))
    return by_machine


def _busy_cables(
    rates: Mapping[tuple[str, str], float], layout: FabricLayout, wiring: Wiring
) -> dict[str, float]:
    """Return the rate of each card's cable that is busy."""
    busy = {}
    for machine, nic in layout.topology.ports[wiring.segment.name]:
        rate = rates.get((machine.name, nic.name), 0)
        if rate >= BUSY_BYTES_PER_S:
            busy[layout.card(machine.name)] = rate
    return busy


def _cable(data: str, style: str) -> Element:
    return path(data, join_present(" ", "cable", style))


def _selectable_link(link: _Link, tooltip: str, shapes: Sequence[Element]) -> Element:
    state = link.worst_condition.style or ("up" if link.is_known else "unknown")
    return selectable(*shapes, key=link.wiring.key, label=tooltip, style="link", data_state=state)


def _draw_line(link: _Link, layout: FabricLayout) -> tuple[Element, _Label | None]:
    """Return the line of a link of two machines, and the label of its fault or else its facts."""
    wiring, condition = link.wiring, link.worst_condition
    one, other = wiring.cables
    corners = wiring.between(one, other)
    facts = list(link.properties)
    style = condition.style
    if link.bytes_per_s:
        facts.append(byte_rate(max(link.bytes_per_s.values())))
        style = style or "loaded"
    ports = layout.topology.ports[wiring.segment.name]
    ends = " – ".join(f"{machine.name} {nic.name}" for machine, nic in ports)
    tooltip = join_present(", ", ends, link.subnets, *facts, condition.text)
    data = rounded(corners)
    # "reach" is a wide, invisible stroke that makes the line easy to click.
    line = _selectable_link(link, tooltip, [path(data, "reach"), _cable(data, style)])
    if condition.text:
        return line, _Label(wiring.key, condition.text, condition.style, spots_on(corners))
    if facts:
        return line, _Label(wiring.key, " · ".join(facts), "fact", spots_on(corners))
    return line, None


def _draw_bar(link: _Link, bar: tuple[Point, Point]) -> tuple[Element, _Label | None]:
    """Return the bar and the cables of a shared segment, and its caption if it should have one."""
    wiring = link.wiring
    shapes = [path(rounded(bar), "reach"), *_bar_cables(link), path(rounded(bar), "rail")]
    for x, y in sorted({corners[-1] for corners in wiring.cables.values()}):
        shapes.append(element("circle", cx=x, cy=y, r=_JOINT_RADIUS, class_="joint"))
    tooltip = ", ".join((f"Segment {wiring.segment.name}", link.subnets, *link.properties))
    drawn = _selectable_link(link, tooltip, shapes)

    (left, y), (right, _) = bar
    caption = " · ".join((link.subnets, *link.properties))
    if not link.properties and width_of(caption) >= right - left - _CAPTION_MARGINS:
        return drawn, None
    half_width = width_of(caption) / 2 + 8
    spots = [(left + half_width, y), (right - half_width, y + _CAPTION_DROP)]
    return drawn, _Label(wiring.key, caption, "fact", spots)


def _bar_cables(link: _Link) -> list[Element]:
    """Return one path for all cables of a shared segment that have the same style."""
    data_by_style = {"": ""}
    for card, corners in link.wiring.cables.items():
        if card in link.conditions:
            style = link.conditions[card].style
        elif card in link.bytes_per_s:
            style = "loaded"
        else:
            style = ""
        # Only the first part is the card's own; the rail beside a column belongs to all its hosts.
        data_by_style[style] = data_by_style.get(style, "") + rounded(corners[:2])
        if len(corners) > 2:
            data_by_style[""] += rounded(corners[1:])
    return [_cable(data, style) for style, data in data_by_style.items() if data]


def _cable_marks(link: _Link, space: Space) -> Iterator[Element]:
    """Yield a mark on each faulty cable of a shared segment: at its bend, or else in its middle."""
    for card, condition in link.conditions.items():
        if condition.text:
            corners = link.wiring.cables[card]
            spot = corners[1] if len(corners) > 2 else along(corners, 0.5)
            mark = space.break_mark(spot, condition.style)
            yield element("g", element("title", condition.text), mark)


def _place_labels(labels: Sequence[_Label], space: Space) -> Iterator[Element | None]:
    """Label the links as far as there is room, faults first; a fault at least gets a mark."""
    for rank, label in enumerate(sorted(labels, key=lambda label: not label.is_fault)):
        drawn = None
        if rank < MAX_LABELS:
            drawn = space.pill(label.text, label.spots, style=label.style, link=label.link_key)
        if drawn is None and label.is_fault:
            drawn = space.break_mark(label.spots[0], label.style)
        yield drawn
