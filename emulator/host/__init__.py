"""The real Linux host: its sockets, namespaces and container images.

- ``control/`` has the typed clients of nodes and supervisors, over Unix sockets or in-process
  pipes.
- ``linux/`` starts real network namespaces on demand, and the programs and containers in them.
  Faults find real processes by their network namespace, and stop all of them before killing any
  (``linux/freezer.py``).  For root, containers run in two nested user namespaces, of which the
  inner one maps only unprivileged IDs (``linux/root_ids.py``).
- ``oci/`` has the image store and the registry client.
- ``own_node.py`` tells the commands in a container which node runs there.
"""
