"""Draws a snapshot of a cluster as an SVG picture, in three steps.

``inventory`` lists what exists, and its state.  ``arrangement`` (with ``rows``; for a routed
cluster, ``fabric``) gives everything a box.  ``picture`` then stacks the layers: ``wire``,
``control``, ``tunnels``, ``cards``, ``traffic`` and ``marks``.  ``routing`` lays the lines that
have no fixed lane between the cards, and ``space`` finds a free place for each label.
"""

from podwire.emulator.map.core.scene.arrangement import Layout
from podwire.emulator.map.core.scene.geometry import Box
from podwire.emulator.map.core.scene.legend import legend
from podwire.emulator.map.core.scene.picture import draw, layout

__all__ = ["Box", "Layout", "draw", "layout", "legend"]
