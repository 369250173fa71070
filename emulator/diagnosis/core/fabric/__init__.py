"""Causes in a network of routers and links; only routed clusters import this package.

``paths`` follows the routing tables.  ``checks`` adds the obstacles of ``links`` and ``routes`` to
those of the nodes, and ``balancers`` examines the external addresses of Services.
"""
