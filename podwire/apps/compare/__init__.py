"""Compares pod networks: the same scenario on each, in virtual time or with processes.

``scenario.py`` and ``topology/experiment.py`` measure a ``podwire.Cluster``, through the operations
of ``cluster.py``.  ``virtual.py`` and ``processes.py`` start it in their run mode.

``topology/core/`` has the graphs, which are the ground truth, and the statistics.  ``sweeps.py``
expands ``--set`` and ``--sweep``.  ``runs.py`` distributes the runs over workers, and
``collection.py`` saves each in the ``results_file.py``, with the version from ``methods.py``.
"""
