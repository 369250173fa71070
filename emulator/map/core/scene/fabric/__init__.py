"""Draws a cluster with racks or links: its routers in tiers, below the nodes.

``arrangement`` fills a ``FabricLayout`` (``places``) with the machines, sorted by ``tiers``, and
with their ``cables``.  ``links`` and ``sessions`` then draw its wire and control layers.
"""
