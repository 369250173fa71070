"""Explains packets that the kernels of nodes and pods lose, or the links between them.

``checks`` finds the faults that a kernel's state shows without any probe, such as a full conntrack
table.  ``loss`` describes the path of one lost packet, and is the input of the ``explainers``.
``foreign_rules`` explains such a loss by an iptables rule that a user has added.
``user_addresses`` recognizes what a user has built and the packet needs.  ``suspects`` chooses
among the deviations that have any ``guilt`` and the ``removals``.
"""
