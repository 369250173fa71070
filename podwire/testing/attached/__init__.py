"""``Cluster.attach``: uses a cluster that is already running, and leaves it as it was.

A *run* lasts from attaching to detaching.  Before it changes the cluster, it writes one of the
``entries`` into its ``ledger``: the ``recorder`` does so for the ``requests`` to the API server,
which other programs send through the ``proxy``, and ``faults`` does so for injected faults.  The
``cleanup`` undoes the ledgers of all runs that have ended, whether they detached or were killed.
It spares what ``keeping`` takes for the user's work, given a ``survey`` and each object's
``writers``; the test's ``children`` inherit a ``child_kubeconfig``, and so do not count as the
user.  The command line reports and heals the ``leftovers`` of killed runs.
"""
