"""Compares pod networks on a cluster whose full mesh is cut down to a topology.

``core/`` is pure: graphs, the topology file, false failures and statistics.  ``experiment.py``
measures one run, and ``runs.py`` starts its cluster.  ``text.py``, ``csv_file.py`` and
``charts.py`` present the results.
"""
