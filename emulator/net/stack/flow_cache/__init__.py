"""The flow cache: replays the slow path's decisions for later packets of a flow.

Short connections between one client and one server share entries, unless a rule reads the client's
port or the flags.  Conntrack still checks each packet, and the first one takes the slow path.
While entries are invalidated before they pay off, only flows that repeat get one.

Start at ``cache.py``.  The header rewrites are in ``ipv4/`` and ``ipv6/``.
"""
