"""Counts the packets that meet link faults on one node; it is loaded with the first such fault.

``meter.py`` keeps a tally for each fault.  ``tunnels.py`` finds the packets inside what a NIC
sends, and ``ownership.py`` decides whether they are the user's or the cluster's own, for
which ``exec_probes.py`` recognizes the connections of the kubelet's commands.
``activity.py`` separates requests from the upkeep of idle connections.
``flows.py`` records the traffic that a fault misses, and ``idle_pods.py`` finds the pods whose
freeze holds nothing up.  Clients add up the reports of all nodes in
``podwire/cluster/faults/counts.py``.
"""
