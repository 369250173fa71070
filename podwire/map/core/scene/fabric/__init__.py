"""Draws a routed cluster, which has racks or links: its routers in tiers, below the nodes.

``tiers`` sorts the machines by their distance from the nodes.  ``arrangement`` gives them their
cards, and ``cables`` lays the links between them.  The result is a ``FabricLayout``, which
``places`` defines and sketches.  ``links`` and ``sessions`` then draw its wire and control layers;
all other layers are shared with flat clusters.
"""
