"""Explains a failed attempt, with the obstacles of the whole cluster at hand.

Routers and links (``fabric_losses``) come before Services (``service_failures``, ``proxies``) and
kernels (``kernel_losses``).  ``consequences`` attributes their findings to a deeper obstacle.
"""
