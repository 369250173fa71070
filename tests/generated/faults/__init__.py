"""Measures every fault from outside (``make fault-judge``).

A row of the ``table`` injects one fault with some options, sends traffic through it, and compares
what a program sees with the manual's promise.  No row reads Podwire's own counters.

Each row has dimensions, such as the pod network, the clock and the protocol.  A seed determines a
sample of cases in which every valid pair of values occurs, also that of each row with each value
(``sampling``).  The ``runner`` starts one cluster for all cases that can share it.  ``make
thorough`` runs the sample of seed 0, and CI a part of it that has every row.
"""
