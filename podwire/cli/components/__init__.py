"""Subcommands that run a single component in the foreground.

``etcd.py``, ``controlplane.py`` and ``node.py`` run without a supervisor, and share only the
cluster's directory (``foreground.py``).  These parts make that possible:

- ``adoption.py`` completes a node's options with the settings that its control plane has stored.
- ``resumption.py`` completes a control plane's options with those of its last run.  If the user
  changes the pod network, ``agents/node/cni_files.py`` prepares each node's disk.  A manifest
  that selects another network changes the stored settings in the same way.
- ``cluster/spec/node_addresses.py`` allocates a node's addresses, which
  ``cluster/state/node_registry.py`` stores under its name.  Gossip and Weave look up their seeds
  there.
- ``agents/node/core/peer_claims.py`` gives a host address to the peer that claimed it last.  A node
  whose own host address changes restarts in place.
- ``cluster/state/start_records.py`` records how each component was started, and its heartbeat.
  ``cluster/client/outages.py`` derives causes and remedies from both.
- ``refusals.py`` rejects settings that the stored cluster cannot resume with.
- ``file_watch.py`` notices edits of the cluster file and the network file.
  ``cluster/client/edits.py`` derives the command that applies them.
- ``etcd_port.py`` moves etcd from a taken default port, and leads the control plane there.
- ``fault_switch.py`` lets a component apply process faults to itself.

``agents/node/terminal`` prints protocol events and packets, and ``agents/controllers/dnsspread``
moves one DNS pod to a node that starts later.  ``tests/generated/components`` breaks such clusters
in generated sequences, with processes or Compose, and types the remedies.
"""
