"""The cluster-wide policies of policy.networking.k8s.io; pure.

``kinds`` names them, ``definitions`` has their schemas, and ``validation`` checks one object.
"""
