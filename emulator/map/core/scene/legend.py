"""Explains the shapes that the picture does not label."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene.geometry import Box
from podwire.emulator.map.core.scene.shapes import glyph, path, rect, text
from podwire.emulator.map.core.scene.tunnels import tunnel_kind

if TYPE_CHECKING:
    from podwire.emulator.map.core.snapshot import Snapshot, View


def legend(snapshot: Snapshot, view: View) -> list[tuple[Element, str]]:
    """Return a small ``svg`` element and its meaning for each shape of the visible layers."""
    kind, line = tunnel_kind(snapshot.evidence), "M2 7H26"

    def sample(style: str, *children: Element) -> Element:
        shape = element("g", *children, class_=style or None)
        return element("svg", shape, class_=f"scene {kind}", viewBox="0 0 28 14")

    pipe = "pipe direct" if kind == "direct" else "pipe thin"
    entries = (
        ("", sample("service", path("M1 7l5-6h16l5 6l-5 6H6z", "body")), "Service"),
        ("", sample("pod good", rect(Box(1, 1, 26, 12), "body", 4), glyph("good", 8, 7)), "pod"),
        (
            "",
            sample("good", rect(Box(5, 0, 18, 14), "count", 4), text("2", 14, 7, "middle")),
            "pod count",
        ),
        ("wire", sample("", path(line, "rail")), "cable"),
        ("tunnels", sample(pipe, path(line, "wall"), path(line, "bore")), "pod network"),
        ("control", sample("", path(line, "session")), "control plane"),
        ("traffic", sample("flow", path("M2 6h16V2l9 5l-9 5V8H2z", "head")), "traffic"),
        ("", sample("mark", element("circle", cx=14, cy=7, r=7)), "finding"),
    )
    is_on_links = kind == "direct" and snapshot.evidence.topology.is_routed
    layers = view.layers - {"tunnels"} if is_on_links else view.layers
    return [(shape, name) for layer, shape, name in entries if not layer or layer in layers]
