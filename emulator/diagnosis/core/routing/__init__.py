"""Explains why nodes do not reach each other: machines, links, firewalls, daemons, sessions.

``machines``, ``firewalls`` and ``settings`` yield obstacles.  What ``kernels`` lack and the
``sessions`` that are down become effects of those, or else obstacles themselves.
"""
