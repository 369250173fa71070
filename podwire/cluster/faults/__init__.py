"""Plans, injects and heals faults, for the CLI and the Python API in both run modes.

A request names a kind of ``base/fault_kinds.py``.  ``checks`` rejects what is invalid in any
cluster, ``targets`` resolves names, and ``planner`` returns the values of ``net/faults.py``.
``injector`` writes these to one of the ``stores``, sends them to the nodes, and stops machines.
The ``actions``, such as a reset, happen once and store nothing.  The ``disruptions``, such as a
drain, only call the API server.  ``counts`` reads how many packets the link faults have matched,
``count_display`` presents the result, and ``traffic`` finds the paths that the packets took.
``misses`` decides whether a fault of any kind has had an effect.
"""
