"""Clusters for programs and their tests: ``podwire.Cluster``.

``cluster`` assembles that class from the ``cluster_*`` modules, which each add a group of methods,
and ``sync`` derives ``SyncCluster`` from it.  The other top-level modules serve these methods.

``backends`` runs a cluster as processes or in virtual time, and ``serving`` runs a test's code in
pods.  ``plugin`` is the pytest plugin, ``report`` explains failed tests, and ``search`` looks for
faults that break a test.
"""
