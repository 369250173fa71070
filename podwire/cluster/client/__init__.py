"""Client-side access to a running cluster, by its name and its control sockets.

Most subcommands begin with ``status``, whose document names the sockets.  ``faults``, ``topology``
and ``shutdown`` use them.  ``pod_namespace`` and the ``program_*`` modules run host programs
in pods.  ``scaling`` adds nodes, and removes them after ``node_drain``, through an ``operator``.
"""
