"""The ``podwire`` command: one module per subcommand; ``main`` parses the command line.

``overview`` lists the subcommands by task, and ``main`` imports only the one that runs.
``selection`` chooses the cluster.  ``virtual_shell`` runs subcommands on a cluster in virtual time.
"""
