"""MetalLB's configuration objects and their meaning; pure.

``objects`` parses them, ``allocation`` chooses a Service's address, and ``advertising`` decides how
a node announces it.  ``definitions`` and ``validation`` are for the API server.  ``installation``
recognizes MetalLB's own pods, and ``roster`` is what the control plane and the speakers exchange.

The API server serves the definitions without storing them.
"""
