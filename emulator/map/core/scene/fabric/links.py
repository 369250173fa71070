"""Draws the links of a routed cluster with their load and faults."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.map.core.element import element
from podwire.emulator.map.core.link_facts import nic_state, properties
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.geometry import along, rounded, width_of
from podwire.emulator.map.core.scene.inventory import DOWN, TONES
from podwire.emulator.map.core.scene.shapes import (
    path,
    selectable,
)
from podwire.emulator.map.core.scene.space import spots_on
from podwire.emulator.map.core.scene.traffic import byte_rate
from podwire.emulator.map.core.scene.wire import BUSY

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.map.core.element import Element
    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.fabric.places import Wiring
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.map.core.scene.space import Drawn, Space
    from podwire.emulator.map.core.snapshot import Snapshot

# Further labels on links are left out; each link's tooltip and details have the same facts.
MAX_LABELS: Final = 24


class _Condition(NamedTuple):
    """What is wrong with a cable; ``style`` is "bad", "busy" or "off"."""

    style: str
    word: str
    # Whether it only follows from a fault at the other end.
    is_consequence: bool = False


def _conditions(snapshot: Snapshot, layout: FabricLayout, wiring: Wiring) -> dict[str, _Condition]:
    """Return the condition of each card's cable that has one."""
    ports = layout.topology.ports[wiring.segment.name]
    names = {each.machine.name for each in ports}
    routers = {each.machine.name for each in ports if each.machine.kind == "router"}
    found: dict[str, _Condition] = {}
    for fault in sorted(layout.inventory.link_faults, key=lambda each: each.is_cut):
        near, far = names & fault.near, names & fault.far
        # A fault between two nodes of a shared segment is not that of a cable.
        if near and far and (routers & (near | far) or len(names) == 2):
            side = min(near, far, key=lambda each: (len(each), each <= routers))
            word = "✕ cut" if fault.is_cut else fault.effect
            found |= dict.fromkeys(side, _Condition(fault.tone, word))
    for port in ports:
        name, state = port.machine.name, nic_state(port, snapshot.evidence)
        if layout.inventory.states[name].name in DOWN:
            found[name] = _Condition("off", "")
        elif state == "down":
            found[name] = _Condition("bad", f"✕ {port.interface.name} of {name} down")
        elif state == "no carrier":
            found.setdefault(name, _Condition("bad", "✕ no carrier", is_consequence=True))
    return {layout.card(name): each for name, each in found.items()}


def _worst(conditions: Mapping[str, _Condition]) -> _Condition:
    """Return the condition that stands for a whole link."""
    ranked = sorted(conditions.values(), key=lambda e: (e.style == "busy", e.is_consequence))
    return ranked[0] if ranked else _Condition("", "")


def links(snapshot: Snapshot, layout: Layout) -> tuple[Drawn, Drawn]:
    """Return the lines of the segments, and the labels and marks that lie on top."""
    if not isinstance(layout, FabricLayout):
        return [], []
    rates = {(each.machine, each.interface): each.bytes_per_s for each in snapshot.nic_loads}
    lines: Drawn = []
    marks: Drawn = []
    wanted: list[tuple[str, str, str, list[Point]]] = []
    for name, wiring in layout.wirings.items():
        ports, conditions = layout.topology.ports[name], _conditions(snapshot, layout, wiring)
        loads = {
            layout.card(machine.name): rate
            for machine, nic in ports
            if (rate := rates.get((machine.name, nic.name), 0)) >= BUSY
        }
        facts = properties(wiring.segment, layout.topology)
        subnet = ", ".join(map(str, wiring.segment.prefixes))
        if wiring.bar is None:
            corners, condition = wiring.between(*wiring.cables), _worst(conditions)
            facts += [byte_rate(max(loads.values()))] if loads else []
            style = condition.style or ("loaded" if loads else "")
            ends = " – ".join(f"{machine.name} {nic.name}" for machine, nic in ports)
            label = ", ".join(filter(None, (ends, subnet, *facts, condition.word)))
            data = rounded(corners)
            shapes = [path(data, "reach"), path(data, f"cable {style}".strip())]
            if condition.word:
                wanted.append((wiring.key, condition.word, condition.style, spots_on(corners)))
            elif facts:
                wanted.append((wiring.key, " · ".join(facts), "fact", spots_on(corners)))
        else:
            label = ", ".join((f"Segment {name}", subnet, *facts))
            shapes = [*_bar(wiring, wiring.bar, conditions, loads)]
            (left, y), (right, _) = wiring.bar
            caption = " · ".join((subnet, *facts))
            if facts or width_of(caption) < right - left - 10:
                half = width_of(caption) / 2 + 8
                spots = [(left + half, y), (right - half, y + 14)]
                wanted.append((wiring.key, caption, "fact", spots))
            marks += _cable_marks(wiring, conditions, layout.space)
        state = _worst(conditions).style or "up"
        lines.append(selectable(wiring.key, label, "link", *shapes, data_state=state))
    return lines, [*marks, *_labels(wanted, layout.space)]


def _cable_marks(
    wiring: Wiring, conditions: Mapping[str, _Condition], space: Space
) -> Iterator[Element]:
    for card, (style, word, _) in conditions.items():
        if word:
            cable = wiring.cables[card]
            spot = cable[1] if cable[2:] else along(cable, 0.5)
            yield element("g", element("title", word), space.break_mark(spot, style))


def _bar(
    wiring: Wiring,
    bar: tuple[Point, Point],
    conditions: Mapping[str, _Condition],
    loads: Mapping[str, float],
) -> Iterator[Element]:
    styles: dict[str, str] = {"": ""}
    for card, corners in wiring.cables.items():
        style = "loaded" if card in loads else ""
        if card in conditions:
            style = conditions[card].style
        # The rail beside a column of nodes belongs to all of them.
        own = corners[:2]
        styles[style] = styles.get(style, "") + rounded(own)
        if corners[2:]:
            styles[""] += rounded(corners[1:])
    yield path(rounded(bar), "reach")
    yield from (path(data, f"cable {style}".strip()) for style, data in styles.items() if data)
    yield path(rounded(bar), "rail")
    for x, y in sorted({each[-1] for each in wiring.cables.values()}):
        yield element("circle", cx=x, cy=y, r=4.5, class_="joint")


def _labels(
    wanted: list[tuple[str, str, str, list[Point]]], space: Space
) -> Iterator[Element | None]:
    """Label the links as far as there is room, faults first; a fault at least gets a mark."""
    ranked = sorted(wanted, key=lambda each: each[2] not in TONES)
    for rank, (name, content, style, spots) in enumerate(ranked):
        label = space.pill(content, spots, style, name=name) if rank < MAX_LABELS else None
        yield label or (space.break_mark(spots[0], style) if style in TONES else None)
