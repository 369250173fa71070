"""Draws a cluster with racks or links: its routers in tiers, below the nodes."""
