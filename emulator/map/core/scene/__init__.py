"""Draws a snapshot of a cluster as an SVG picture."""

from podwire.emulator.map.core.scene.arrangement import Layout
from podwire.emulator.map.core.scene.geometry import Box
from podwire.emulator.map.core.scene.legend import legend
from podwire.emulator.map.core.scene.picture import draw, layout

__all__ = ["Box", "Layout", "draw", "layout", "legend"]
