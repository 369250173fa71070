"""Draws a snapshot of a cluster as an SVG picture, in three steps.

1. ``inventory`` lists what exists: machines and pods with their ``states``, and ``services``.
2. ``arrangement`` (for a routed cluster, ``fabric``) gives each machine a box, which is called its
   *card*, and ``workloads`` does so for pods and Services.  The result is a ``Layout``; ``places``
   defines it, and explains the terms with a sketch.
3. ``picture`` draws the layers and stacks them: ``wire``, ``control``, ``tunnels``, ``cards``,
   ``traffic``, ``detours`` and ``marks``.  ``graph`` adds a panel for a cluster's ``topology``.

Lines and labels that have no fixed place are fitted in during the third step: ``routing`` finds a
path between the cards for each line, and ``space`` a free place for each label.

``geometry``, ``typography`` and ``shapes`` are the tools of all steps.  Lengths are in CSS pixels,
and y grows downward.  The colors are in the style sheet ``map.css``; a ``style`` in this package is
a string of its class names.
"""

from podwire.map.core.scene.geometry import Box
from podwire.map.core.scene.legend import legend
from podwire.map.core.scene.picture import draw, layout
from podwire.map.core.scene.places import Layout

__all__ = ["Box", "Layout", "draw", "layout", "legend"]
