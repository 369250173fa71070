"""Enforces NetworkPolicies on a node, and explains what policies decide about a connection.

``keeper.py`` is the daemon that Weave, flannel and gossip run on each node.  It watches the API
server, and keeps the node's iptables rules up to date.  Calico has felix instead.  ``core`` has the
pure code, part of which diagnosis uses for every pod network.
"""
