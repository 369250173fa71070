"""A cluster in a browser tab: the Python side of the page that ``podwire learn export`` writes.

A ``run`` is a cluster with its ``terminal``s and their shells (``login``, ``commands``), as a
function of an input log (``core``).  ``pacing`` advances it in slices.  In the page's worker,
``session`` receives the messages, and a ``workspace`` connects the run to ``console``s and to the
map (``map_requests``), which cannot affect it.  On a host, ``replay`` prints a run's transcript.

The package also runs on CPython, and needs no thread, process or real socket.
"""
