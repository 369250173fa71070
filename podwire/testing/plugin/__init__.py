"""The logic behind the hooks and fixtures of ``podwire.pytest_plugin``.

Every run of pytest loads five modules, which therefore import all others only when a test needs
them: ``state`` has what the plugin knows about a test and about the run, ``fixture_setup`` and
``phases`` take part in a test, and ``failure_report`` and ``terminal_summary`` report on it.
``provided_clusters`` implements the fixtures.

``marker`` reads a test's settings.  ``virtual`` runs a test in virtual time, with its ``fixtures``
and a ``reporter``: once, or many times in ``forks``, for a ``fault_search`` or for the
``regression`` check of a ``replay`` file.  A search saves its ``found_failure`` before shrinking.

``search_options`` reads the options of long searches, ``long_searches`` collects their summary, and
``spreading`` divides them among the workers of pytest-xdist.

``cluster_watch`` follows all clusters for the reports, and ``loop_advice`` says how a test gets
onto the event loop of a fixture.  ``fixture_advice`` explains the fixtures that pytest rejects.

On both clocks, each run of a search or a replay is a ``forked_run`` that pytest judges, and
``fixture_scopes`` leaves the function-scoped fixtures to it.  ``attempt`` prepares such a fork in
virtual time, and ``real_run`` in real time, where it has a separate cluster.

A virtual-time test runs in two steps: start the cluster, then reseed and run.  A search forks at
the first ``chaos()`` block, or else between these steps.  A regression check adds the nearby runs
of ``search/core/neighbors.py``, whose faults follow lines of code (``search/core/anchors.py``).
"""
