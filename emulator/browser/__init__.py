"""A cluster in a browser tab: the Python side of the page that ``podwire learn export`` writes.

The page's worker runs this package under Pyodide.  ``session`` receives the page's messages, and
runs a ``workspace`` in the slices of ``pacing``.  That has the cluster, the ``terminal`` with its
shells (``login``, ``commands``), and the map (``map_requests``).  Except for ``boot`` and
``replacements``, the package also runs on CPython, and needs no thread, process or real socket.
"""
