"""Explains lookups that fail or are slow.

``lookups`` examines the pod's resolver (``clients``), cluster DNS (``server``), then the ``names``.
"""
