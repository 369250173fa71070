"""What the gossip network runs on a node; ``assembly.py`` puts it together.

``initial_members.py`` decides which nodes get a preloaded member table instead of beginning alone.
``tunnel_watch.py`` reads the tunnels' counters, and sends pings inside the tunnels.
``node_detours.py`` and ``node_traffic.py`` route the nodes' own addresses.
"""
