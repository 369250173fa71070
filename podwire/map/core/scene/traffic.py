"""Draws who talks to whom: the endpoints of Services, and flows with their rates.

An arrow joins two boxes, and stands for all flows between them.  A flow through a Service is part
of two arrows, one from the client to the Service and one from there to the server.  A Service's
endpoint that has no arrow gets a thin line instead.  A request through a Gateway or an Ingress
controller is two flows, which meet at its shape.

``chosen`` is the set of keys that the selection includes.  If it has any, other lines are dimmed.

If several Gateways share their proxies, only a request to a Gateway's own Service is attributed to
that Gateway's shape.
"""

from __future__ import annotations

import itertools
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.element import Element, element
from podwire.map.core.scene.fabric.places import FabricLayout
from podwire.map.core.scene.geometry import rounded
from podwire.map.core.scene.places import AT_NAME
from podwire.map.core.scene.shapes import arrowhead, path
from podwire.map.core.scene.space import Drawing, spots_on
from podwire.map.core.snapshot import key
from podwire.map.core.wording import byte_rate, two_digits

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.map.core.scene.geometry import Point
    from podwire.map.core.scene.places import Layout
    from podwire.map.core.snapshot import Flow

# The busiest flows are drawn; the panel lists all.
MAX_ARROWS: Final = 14
# With more endpoints than this, only those of the selection are connected.
MAX_ENDPOINT_LINES: Final = 10
# An arrow is one pixel wider for each factor of ten in its packet rate, within these limits.
_MIN_ARROW_WIDTH: Final = 2
_MAX_ARROW_WIDTH: Final = 4.5


class Arrow(NamedTuple):
    """The flows from one box to another, by the boxes' keys, and the corners of their line."""

    start: str
    end: str
    flows: list[Flow]
    corners: list[Point]


class _EndpointLine(NamedTuple):
    """A possible line from a Service or a Gateway to the box that shows one of its endpoints."""

    start: str
    end: str
    is_ready: bool
    is_chosen: bool


def lay_arrows(recent: Sequence[Flow], layout: Layout, chosen: set[str]) -> list[Arrow]:
    """Lay the arrows of the most notable flows: chosen ones, then failed ones, then the busiest."""
    by_ends = _flows_by_ends(recent, layout)

    def importance(ends: tuple[str, str]) -> tuple[bool, bool, float]:
        shared = by_ends[ends]
        return _is_chosen(shared, chosen), _has_failed(shared), _packets_per_s(shared)

    most_important = sorted(by_ends, key=importance, reverse=True)[:MAX_ARROWS]
    arrows = []
    # The order of laying must not depend on the rates, or the arrows would keep changing places.
    for start, end in sorted(most_important):
        if corners := layout.connect(start, end, AT_NAME):
            arrows.append(Arrow(start, end, by_ends[start, end], corners))
    return arrows


def _flows_by_ends(recent: Sequence[Flow], layout: Layout) -> dict[tuple[str, str], list[Flow]]:
    """Return the flows between each two boxes, by the keys of the boxes."""
    routers = set()
    if isinstance(layout, FabricLayout):
        routers = {key("machine", name) for name in layout.routers}
    by_ends: dict[tuple[str, str], list[Flow]] = {}
    for flow in recent:
        if not layout.shown(flow.client) or _is_lost_on_faulty_link(flow, layout):
            continue
        if flow.client in routers and flow.server in routers:
            # Without conntrack, routers report the drops of a session with either of its ports.
            continue
        stops = filter(None, map(layout.shown, (flow.client, flow.service, flow.server)))
        for start, end in itertools.pairwise(stops):
            if start != end:
                by_ends.setdefault((start, end), []).append(flow)
    return by_ends


def _is_lost_on_faulty_link(flow: Flow, layout: Layout) -> bool:
    """Return whether the mark of a faulty link between two machines explains a flow's drops."""
    if not flow.drops_per_s:
        return False
    ends = {flow.client.removeprefix("machine/"), flow.server.removeprefix("machine/")}
    return any(ends & fault.near and ends & fault.far for fault in layout.inventory.link_faults)


def _has_failed(shared: Sequence[Flow]) -> bool:
    return any(flow.has_failed for flow in shared)


def _is_chosen(shared: Sequence[Flow], chosen: set[str]) -> bool:
    return any(not chosen.isdisjoint(flow.involved_keys) for flow in shared)


def _packets_per_s(shared: Sequence[Flow]) -> float:
    return sum(flow.packets_per_s for flow in shared)


def flows(arrows: Sequence[Arrow], layout: Layout, chosen: set[str]) -> Drawing:
    """Draw the arrows, and label those that are not dimmed."""
    lines, labels = [], []
    # Failures get the first choice of places for their labels, and are drawn on top.
    for arrow in sorted(arrows, key=lambda arrow: not _has_failed(arrow.flows)):
        label = _label(arrow.flows)
        style = "flow bad" if _has_failed(arrow.flows) else "flow"
        if chosen and not _is_chosen(arrow.flows, chosen):
            style += " dim"
        else:
            labels.append(layout.space.pill(label, spots_on(arrow.corners), style=style))
        lines.append(_draw_arrow(arrow, label, style))
    return Drawing(lines[::-1], labels)


def _label(shared: Sequence[Flow]) -> str:
    """Return how the flows of an arrow fail, or else their rate."""
    if drops_per_s := sum(flow.drops_per_s for flow in shared):
        return f"✕ {two_digits(drops_per_s)} drops/s"
    if any(flow.is_refused for flow in shared):
        return "✕ refused"
    if _has_failed(shared):
        return "✕ no reply"
    return byte_rate(sum(flow.bytes_per_s for flow in shared))


def _draw_arrow(arrow: Arrow, label: str, style: str) -> Element:
    packets_per_s = _packets_per_s(arrow.flows)
    width = round(min(_MAX_ARROW_WIDTH, _MIN_ARROW_WIDTH + math.log10(1 + packets_per_s)), 1)
    data = rounded(arrow.corners)
    return element(
        "g",
        element("title", f"{arrow.start} → {arrow.end}: {packets_per_s:.0f} packets/s, {label}"),
        element("path", d=data, class_="track", stroke_width=width),
        element("path", d=data, class_="packets", stroke_width=width),
        arrowhead(before=arrow.corners[-2], tip=arrow.corners[-1]),
        class_=style,
    )


def endpoints(layout: Layout, chosen: set[str], arrows: Sequence[Arrow]) -> Iterator[Element]:
    """Yield a line from each Service or Gateway to those of its endpoints that have no arrow."""
    candidates = _endpoint_lines(layout, chosen)
    has_room_for_all = len(candidates) <= MAX_ENDPOINT_LINES
    with_arrow = {(arrow.start, arrow.end) for arrow in arrows}
    for line in candidates:
        # Otherwise the line ends at a card that only counts the endpoint.
        is_named = line.end in layout.inventory.pods or line.end in layout.inventory.services
        is_wanted = line.is_chosen or (has_room_for_all and is_named)
        if not is_wanted or (line.start, line.end) in with_arrow:
            continue
        corners = layout.connect(line.start, line.end, AT_NAME)
        if not corners:
            continue
        style = "endpoint"
        if not line.is_ready:
            style += " unready"
        if line.is_chosen:
            style += " chosen"
        elif chosen:
            style += " dim"
        yield path(rounded(corners), style)


def _endpoint_lines(layout: Layout, chosen: set[str]) -> list[_EndpointLine]:
    """Return the possible lines of the visible Services; the system's have some only if chosen."""
    lines = set()
    for service in layout.inventory.services.values():
        if service.key not in layout.boxes:
            continue
        for endpoint, is_ready in service.endpoints.items():
            end = layout.shown(endpoint)
            is_chosen = service.key in chosen or endpoint in chosen
            if end and end != service.key and (is_chosen or not service.is_system):
                lines.add(_EndpointLine(service.key, end, is_ready, is_chosen))
    return sorted(lines)
