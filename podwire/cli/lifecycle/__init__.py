"""Subcommands that start, inspect, resize and stop a cluster.

- ``up`` and ``start`` build a request, which ``launcher`` runs in the foreground or in the
  ``background``; ``progress`` and ``next_steps`` are their output.
- ``status`` (with ``health`` and ``bgp_sessions``), ``cluster_list`` and ``doctor`` only report.
- ``nodes`` adds and removes nodes.
- ``stop`` keeps a cluster's files, and ``down`` removes them; see also ``other_machines``.
- ``demo`` and its variants run a cluster through the other subcommands; ``demo_overview`` uses
  the Python API.  ``demo_session`` lets ``status`` and ``down`` find a demo in tmux.
"""
