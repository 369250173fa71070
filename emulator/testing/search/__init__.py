"""Random faults (``Cluster.chaos``), and the search for the smallest schedule that fails a test.

In one run, ``chaos`` finds its ``targets``, injects the steps that ``core/generator`` draws, and
waits for the ``recovery``.  ``explorer`` repeats ``runs`` in forked ``workers``, and passes the
first failure to ``core/shrinker``; the result is a ``replay_file``.
"""
