"""Runs a cluster, from its file to its processes.

Each layer imports only those below it:

- ``launch`` prepares the directory, forks the ``component_table`` and runs the supervisor.
- ``multihost`` spreads a cluster over many machines, and ``virtual`` runs it in virtual time.
- ``client`` talks to a running cluster; ``components`` configures etcd, control plane and nodes.
- ``supervisor`` starts and restarts processes; ``faults`` plans, stores and injects faults.
- ``state`` owns the cluster's directory.
- ``spec`` reads the cluster file, and plans addresses.

``diagnosis`` and ``map``, which explain a cluster, are beside this package.
"""
