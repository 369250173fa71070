"""Reads users' manifests and dumps into validated objects.

``reader.read`` is the entry point, and ``model`` has its result.  Only ``files`` performs I/O.
"""
