"""The API server: serves Kubernetes objects from etcd to kubectl and the agents.

``daemon`` assembles it and ``server`` routes each request to ``handlers``.  A write passes through
``registry`` and ``admission`` to ``storage``; reads come from the watch cache.
"""
