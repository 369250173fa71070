"""The parts of a node that pod networks build on; ``agents/node`` assembles them.

- ``underlay_map.py`` has the real sockets of the other nodes, and ``port_list.py`` lists the node's
  own for a cluster on many machines.
- ``links.py`` has the impairments of the node's links, and ``fault_store.py`` distributes faults.
- ``unit.py`` has the state of a daemon, and ``journal.py`` its log.
- ``supplied_files.py`` updates the files that a separate node was supplied with.
- ``core/`` has the pure parts, such as the description of a DaemonSet (``system_pod.py``).
"""
