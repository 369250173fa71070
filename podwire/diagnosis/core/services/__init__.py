"""Explains failures of Services, their pods, Ingresses and Gateways from the API's objects.

A request passes these stages, and each has its modules:

1. It is sent to an address and a port of a Service: ``addresses`` and ``wrong_ports``.  For a load
   balancer's address, see ``traffic``.
2. The Service has endpoints: ``endpoints``.  If it has none, the cause is in its selector
   (``selector_mistakes``), in the ``workloads``, or in ``pods`` and their ``containers``.
3. A server listens at the endpoint: ``target_ports`` and ``listeners``, which read ``sockets``.

``membership`` explains why a wrong server is an endpoint, with ``manual_endpoints`` and
``applications``.  ``standby`` recognizes the unusual states that are only notes.  ``images``
reports failed pulls and stand-ins.  ``progress`` distinguishes a long start from a stuck one.
``kubelet_probes`` explains why a probe is refused, and whether that is normal during a start.
``deletions`` explains why a deleted pod still exists.

An HTTP proxy adds a stage in front: ``ingresses``, ``ingress_backends``, ``gateways`` and
``proxy_pods``.  ``port_remedies`` writes the commands that correct a Service's port, and ``checks``
examines all objects for ``podwire diagnose``.

Most functions return a ``Finding``, or None if their stage is not the cause.  Causes and remedies
have no final period yet, so that callers can extend them; ``objects.punctuated`` adds it.
"""
