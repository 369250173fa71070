"""Explains a failed attempt, with the obstacles of the whole cluster at hand.

Routers and links (``fabric_losses``) come before Services (``service_failures``) and
kernels (``kernel_losses``).  ``provenance`` finds the changed kernel state on a packet's path.
"""
