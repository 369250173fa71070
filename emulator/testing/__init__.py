"""Clusters for programs and their tests: ``podwire.Cluster``, and the pytest plugin's logic.

``cluster`` assembles the class from the ``cluster_*`` modules, which operate one of the
``backends``.  ``serving`` and ``simulation`` run a user's code in pods and in virtual time.
tests/import-cycles.toml lists the layers.
"""
