"""Draws who talks to whom: the endpoints of Services, and flows with their rates."""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.geometry import rounded
from podwire.emulator.map.core.scene.shapes import arrowhead, path
from podwire.emulator.map.core.scene.space import spots_on
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.map.core.snapshot import Flow

    # The flows between two keys, and the corners of their arrow.
    Arrows = dict[tuple[str, str], tuple[list[Flow], list[Point]]]

# The busiest flows are drawn; the panel lists all.
MAX_ARROWS: Final = 14
# With more endpoints than this, only those of the selection are connected.
MAX_ENDPOINT_LINES: Final = 10


def two_digits(rate: float) -> str:
    """Return a number with at most two significant digits."""
    return f"{float(f'{rate:.2g}'):g}"


def byte_rate(bytes_per_s: float) -> str:
    """Return a rate such as "1.2 kB/s"."""
    for unit in ("B", "kB", "MB"):
        if bytes_per_s < 995:
            return f"{two_digits(bytes_per_s)} {unit}/s"
        bytes_per_s /= 1000
    return f"{two_digits(bytes_per_s)} GB/s"


def endpoints(layout: Layout, chosen: set[str], arrows: Arrows) -> Iterator[Element]:
    """Yield a line from each Service or Gateway to those of its ends to which no arrow leads."""
    lines = set()
    for service in layout.inventory.services.values():
        if service.key not in layout.boxes:
            continue
        for pod, is_ready in service.endpoints.items():
            end, is_selected = layout.shown(pod), service.key in chosen or pod in chosen
            if end and end != service.key and (is_selected or not service.is_system):
                lines.add((service.key, end, is_ready, is_selected))
    shows_all = len(lines) <= MAX_ENDPOINT_LINES
    for start, end, is_ready, is_selected in sorted(lines):
        is_single = end in layout.inventory.pods or end in layout.inventory.services
        is_wanted = is_selected or (shows_all and is_single)
        if is_wanted and (start, end) not in arrows and (corners := layout.connect(start, end)):
            style = "" if is_ready else " unready"
            if chosen:
                style += " chosen" if is_selected else " dim"
            yield path(rounded(corners), f"endpoint{style}")


def _legs(recent: Sequence[Flow], layout: Layout) -> dict[tuple[str, str], list[Flow]]:
    """Return the flows between each two boxes; one through a Service has two legs."""
    legs: dict[tuple[str, str], list[Flow]] = {}
    machines = layout.topology.of_kind("router") if isinstance(layout, FabricLayout) else ()
    routers = {key("machine", each.name) for each in machines}
    faults = layout.inventory.link_faults
    for flow in recent:
        # The mark of a faulty link stands for what the machines on its two sides lose.
        ends = {each.removeprefix("machine/") for each in flow[:2]}
        if flow.drops_per_s and any(ends & each.near and ends & each.far for each in faults):
            continue
        stops = [layout.shown(each) for each in (flow.client, flow.service, flow.server)]
        # Without conntrack, routers report the drops of a session with either of its ports.
        if stops[0] and not routers >= {flow.client, flow.server}:
            stops = [each for each in stops if each]
            for leg in itertools.pairwise(stops):
                if leg[0] != leg[1]:
                    legs.setdefault(leg, []).append(flow)
    return legs


def _has_failed(found: Sequence[Flow]) -> bool:
    return any(each.has_failed for each in found)


def _is_chosen(found: Sequence[Flow], chosen: set[str]) -> bool:
    return any(not chosen.isdisjoint(each[:3]) for each in found)


def lay_arrows(recent: Sequence[Flow], layout: Layout, chosen: set[str]) -> Arrows:
    """Lay the arrows of the most notable flows, in an order that does not depend on their rates."""
    legs = _legs(recent, layout)

    def rank(leg: tuple[str, str]) -> tuple[bool, bool, float]:
        found = legs[leg]
        return _is_chosen(found, chosen), _has_failed(found), sum(e.packets_per_s for e in found)

    shown = sorted(sorted(legs, key=rank, reverse=True)[:MAX_ARROWS])
    return {leg: (legs[leg], corners) for leg in shown if (corners := layout.connect(*leg))}


def _label(found: Sequence[Flow]) -> str:
    if drops := sum(each.drops_per_s for each in found):
        return f"✕ {two_digits(drops)} drops/s"
    if any(each.is_refused for each in found):
        return "✕ refused"
    return "✕ no reply" if _has_failed(found) else byte_rate(sum(e.bytes_per_s for e in found))


def flows(
    arrows: Arrows, layout: Layout, chosen: set[str]
) -> tuple[list[Element], list[Element | None]]:
    """Return the arrows, and the labels of those that are not dimmed; failures choose first."""
    lines, labels = [], []
    for leg, (found, corners) in sorted(arrows.items(), key=lambda e: not _has_failed(e[1][0])):
        packets, label = sum(each.packets_per_s for each in found), _label(found)
        is_lit = not chosen or _is_chosen(found, chosen)
        style = f"flow{' bad' if _has_failed(found) else ''}{'' if is_lit else ' dim'}"
        data, width = rounded(corners), round(min(4.5, 2 + math.log10(1 + packets)), 1)
        parts = (
            element("title", f"{leg[0]} → {leg[1]}: {packets:.0f} packets/s, {label}"),
            element("path", d=data, class_="track", stroke_width=width),
            element("path", d=data, class_="packets", stroke_width=width),
            arrowhead(*corners[-2:]),
        )
        lines.append(element("g", *parts, class_=style))
        if is_lit:
            labels.append(layout.space.pill(label, spots_on(corners), style))
    # Failures are drawn on top.
    return lines[::-1], labels
