"""Starts, restarts and stops the processes of a cluster.

The ``daemon`` asks the ``zygote`` to fork components, in the order of ``startup``.  Its control
socket serves the ``status_document``, the ``live_topology``, ``node_changes`` and
``process_faults``.  ``process`` is the frame in which each forked component runs.
"""
