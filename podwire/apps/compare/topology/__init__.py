"""Compares pod networks on a topology, optionally under a fault schedule.

``runs.py`` starts a run's cluster, and ``experiment.py`` has its phases.  They measure with packets
(``echoes.py``) and the kernels' routes (``paths.py``).  ``core/`` is pure: the ground truth,
outages, false failures and statistics.  The other modules read options and present the results.
"""
