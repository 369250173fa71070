"""``Cluster.attach``: uses a cluster that is already running, and leaves it as it was.

A *run* lasts from attaching to detaching.  Its token names it, so the control plane records its
writes to objects, from which ``changes`` derives what to undo.  Its ``faults`` are ``entries`` in a
``ledger`` on disk, because they must be healed while the control plane is down.  ``ended_runs``
cleans up after all runs that have detached or were killed, and the command line reports and heals
the ``leftovers`` of the latter.
"""
