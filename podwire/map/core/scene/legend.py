"""Explains the shapes that the picture does not label."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.map.core.element import Element, element
from podwire.map.core.scene.geometry import Box
from podwire.map.core.scene.shapes import glyph, path, rect, text
from podwire.map.core.scene.tunnels import tunnel_kind

if TYPE_CHECKING:
    from podwire.map.core.snapshot import Snapshot, View

# The area of each sample, and the path data of the shapes in it.
_VIEW_BOX: Final = "0 0 28 14"
_LINE: Final = "M2 7H26"
_HEXAGON: Final = "M1 7l5-6h16l5 6l-5 6H6z"
_ARROW: Final = "M2 6h16V2l9 5l-9 5V8H2z"


def legend(snapshot: Snapshot, view: View) -> list[tuple[Element, str]]:
    """Return a small ``svg`` element and its meaning for each shape of the visible layers."""
    kind = tunnel_kind(snapshot.evidence)
    entries = []

    def add(meaning: str, *shapes: Element, style: str | None = None) -> None:
        group = element("g", *shapes, class_=style)
        entries.append((element("svg", group, class_=f"scene {kind}", viewBox=_VIEW_BOX), meaning))

    add("Service", path(_HEXAGON, "body"), style="service")
    pod = rect(Box(x=1, y=1, w=26, h=12), "body", radius=4)
    add("pod", pod, glyph("good", x=8, y=7), style="pod good")
    counter = rect(Box(x=5, y=0, w=18, h=14), "count", radius=4)
    add("pod count", counter, text("2", x=14, y=7, style="middle"), style="good")
    if "wire" in view.layers:
        add("cable (state hidden)" if view.hides_causes else "cable", path(_LINE, "rail"))
    # Without tunnels, the packets of a routed cluster follow its links, and no pipe is drawn.
    follows_links = kind == "direct" and snapshot.evidence.topology.is_routed
    if "tunnels" in view.layers and not follows_links:
        style = "pipe direct" if kind == "direct" else "pipe thin"
        add("pod network", path(_LINE, "wall"), path(_LINE, "bore"), style=style)
    if "control" in view.layers:
        add("control plane", path(_LINE, "session"))
    if "traffic" in view.layers:
        add("traffic", path(_ARROW, "head"), style="flow")
    if not view.hides_causes:
        add("finding", element("circle", cx=14, cy=7, r=7), style="mark")
    return entries
