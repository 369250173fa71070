"""Reports a node's activity to those who watch it.

``changes`` and ``traffic`` feed an open map, and ``metrics`` the kubelet's ``/metrics``.
``recording`` serves a test's ``Node.events``.
"""
