"""MetalLB's speaker: announces the addresses of LoadBalancer Services from a node.

It has BGP sessions with routers, a memberlist for the layer 2 failover, and a pod.  MetalLB's
objects and the pure decisions about them are in ``emulator/kube/metallb/``, whose ``roster.py``
describes that failover.
"""
