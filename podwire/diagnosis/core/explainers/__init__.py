"""Explains why an attempt failed or was slow.

An explainer takes an ``Attempt`` and the ``Evidence``.  It returns a ``Finding``, or None if the
cause is not in its layer.  ``causes.EXPLAINERS`` has the order in which they are tried.

- ``provenance`` looks for changed kernel state on the path of a lost packet.
- ``fabric_losses`` explains losses at routers, and on the links of a routed cluster.
- ``forwarding_mistakes`` explains a custom network's loops, missing routes and asymmetric paths.
- ``service_failures`` explains failures by Services, their endpoints, Ingresses and Gateways.
- ``outdated_rules`` explains a node whose rules for Services or policies are not up to date.
- ``kernel_losses`` explains a loss by the kernel's reason for the drop, or by a qdisc or link.
  It leaves packets that exceed an MTU to ``oversized_packets``.
- ``silent_neighbors`` reports a next hop that does not reply, if nothing deeper is known.
"""
