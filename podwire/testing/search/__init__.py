"""Random faults (``Cluster.chaos``), and the search for the smallest schedule that fails a test.

The decisions are in ``core``; start with its ``guide``, which explains the idea of the search.

One ``chaos()`` block, with or without a search:

- ``cluster_chaos`` is the public method, and ``record`` what it returns.
- ``plan`` holds what the pytest plugin has decided for the run, such as a seed or a replay.
- ``chaos`` finds the ``targets``, passes faults to the ``injection``, and finally waits for the
  ``recovery`` of pods and the ``fabric_recovery`` of BGP.

A search (``explore=N``) runs a test many times:

- ``explorer`` runs it without faults and then as ``core/guide`` chooses, and ``shrinking``
  simplifies the first failure.  ``runs`` defines the input and the outcome of one run, ``result``
  that of the search, and ``mode`` what depends on the kind of time.
- ``lines`` reports the lines that a run executes; ``sites`` records them and reacts with faults.
- The result is a ``replay_file`` or, if all runs pass, a ``tally``.
- A long search has an ``extent``, a ``backlog`` of results for the guide, and a ``summary``.
  Installed ``packages`` can guide it.

A replay file records the ``failure``.  ``reproduction`` repeats its run and, if that passes, tries
``core/neighbors``; ``verdicts`` words the result.

In real time, the same loop gets its runs and its shrinking from ``realtime``.

In virtual time, runs are cheap because they are forks of one started cluster:

- ``workers`` forks them, and ``snapshots`` gives each the cluster's files as they were.
- ``shared_files`` restores other files, from the ``originals`` that it saves on ``file_events``.
- ``setup_effects`` decides whether they can also share the test's code before ``chaos()``.
- ``skipped_teardown`` saves them the deletion of their pods.
"""
