"""Explains why nodes do not reach each other: machines, links, firewalls, daemons, sessions.

``machines``, ``links``, ``firewalls``, ``settings``, ``sandboxes``, ``membership`` and ``subnets``
yield obstacles.  The ``deviations`` of kernels, the daemons' ``link_reports`` and the ``sessions``
that are down become effects of those, or else obstacles themselves.  ``detours`` follows relays.
"""
