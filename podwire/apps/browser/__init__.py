"""A cluster in a browser tab: the Python side of the page that ``podwire learn export`` writes.

A ``run`` is a cluster with its terminals and their shells (``cli/virtual_shell``), as a
function of an input log (``core``).  ``pacing`` advances it in slices.  In the page's worker,
``session`` receives the messages, and a ``workspace`` connects the run to ``console``s and to the
map (``map_requests``), which cannot affect it.  On a host, ``replay`` prints a run's transcript.

The package also runs on CPython, and needs no thread, process or real socket.

In the page, it runs under Pyodide in a Web Worker, in virtual time.  The page and the worker
exchange only messages, which also carry the map's requests.  Lessons, checks, the shell and the map
are those of the CLI.

Reload, undo, links and replays require that nothing but the input log affects a run:

- The wall clock decides only where ``pacing`` pauses the loop.  The virtual clock moves from event
  to event, and work costs time by the number of callbacks (``core/cpu_budget.py``).
- Keys stay in ``console``, which edits and completes a line outside the simulation.
- The map runs on a second loop (``observer``), and the machines' handlers that it calls must change
  nothing.  Its watch of the API server needs the simulated network, so that always runs.
- ``base/browser_mode.py`` hides the host: there is no TLS, load average or measured usage.

``tests/support/random_session.py`` generates sessions with the map open, which must replay in
another process without it.
"""
