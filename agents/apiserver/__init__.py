"""The API server: serves Kubernetes objects from etcd to kubectl and the agents.

``daemon`` assembles it and ``server`` routes each request to ``handlers``.  There, ``rest.py``
decodes the typed options of its verb; no handler reads the query.  Every write, also of a
subresource, passes through ``registry/objects.py`` and ``admission`` to ``storage``; reads come
from the watch cache.

``aggregation`` serves the API groups of extension servers.  ``proxy/routes.py`` chooses the kubelet
that connects to a pod for the API server, also for the real one (``upstream/egress.py``).

``journal`` records each user's write as the object before and after it: in the write pipeline, from
the real API server's blocking audit webhook, or from a signature in calicoctl's etcd transactions.
Readers derive differences and undos (``emulator/kube/changes/``), so a write only pays for
encoding.  ``registry/runs.py`` also records the writes of attached tests, for their cleanup.
"""
