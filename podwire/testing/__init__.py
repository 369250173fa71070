"""Clusters for programs and their tests: ``podwire.Cluster``, and the pytest plugin's logic.

``cluster`` assembles the class from the ``cluster_*`` modules, which operate one of the
``backends``.  ``serving`` and ``simulation`` run a user's code in pods and in virtual time.
tools/import-cycles.toml lists the layers.

- ``plugin`` runs a test under pytest, and ``search`` runs it many times with random faults.
- ``instances`` tracks each run of a served program, and ``patches`` lists all that is replaced in
  Python and in libraries.
- ``report`` and ``messages`` explain a failed test, and ``history`` finds lost writes.
- ``attached`` and ``shared_cleanup`` leave a cluster as a test has found it, with ``cleanup``.
"""
