"""Explains why nodes do not reach each other: machines, links, firewalls, daemons, sessions.

``machines``, ``firewalls`` and ``settings`` yield obstacles.  The ``deviations`` of
kernels and the ``sessions`` that are down become effects of those, or else obstacles themselves.
"""
