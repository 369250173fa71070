"""One cluster on many machines, each with a supervisor and a share of the nodes.

``machines`` extends a supervisor.  The ``first`` machine edits the roster, each ``member`` follows
it, and the ``keeper`` applies it locally.  ``sharing`` exchanges status and faults.  The
``interconnect`` carries traffic over a ``link`` to each other machine, and the ``hub`` caches the
servers' data.  ``core`` has the decisions without I/O.
"""
