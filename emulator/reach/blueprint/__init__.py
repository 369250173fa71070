"""Turns the user's validated objects into a running cluster.

``plan`` is pure.  It finds the ``workloads`` and cluster ``dns``, chooses ``nodes`` and
``addresses``, and replaces containers with ``stand_ins``.  ``install`` creates the planned objects.
"""
