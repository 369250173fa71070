"""Enforces NetworkPolicies on a node, and explains what policies decide about a connection.

``keeper.py`` is the daemon that Weave and flannel run on each node, whose pods are attached to a
bridge.  It watches the API server, and keeps the node's iptables rules up to date.  Calico has
felix instead.  ``core`` has the pure code, part of which diagnosis uses for every pod network.
"""
