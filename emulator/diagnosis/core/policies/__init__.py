"""Explains what network policies do to a connection.

``rules`` evaluates one policy, and ``drops`` names the one that denies a packet.  The other modules
find policies that do not have their intended effect.
"""
