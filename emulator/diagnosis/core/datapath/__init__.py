"""Explains packets that the kernels of nodes and pods lose, or the links between them.

``checks`` needs no probe.  ``loss`` is the way of a lost packet; ``foreign_rules`` explains it by
a user's rule.
"""
