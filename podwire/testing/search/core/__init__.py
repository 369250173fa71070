"""The decisions of the fault search, without I/O, a clock or hidden randomness.

- ``steps`` defines a fault of a schedule.
- ``generator`` draws faults at random times, and ``reactor`` at the lines that a run reaches.
- ``classics`` lists the faults that are tried systematically, and ``coverage`` what a search had.
- ``traffic`` states which link faults matched the user's packets.
- ``guide`` chooses each run of a search from what earlier runs reached.
- ``shards`` divides the runs of a search among processes.
- ``shrinker`` simplifies a schedule that fails.
- ``label_calls`` finds the labels of ``podwire.sometimes`` in source code.

Random numbers come from a function that the caller passes as ``uniform``.  One more call of it, or
two calls that are swapped, give every seed another schedule.  That is permitted: a replay file has
the faults themselves.
"""
