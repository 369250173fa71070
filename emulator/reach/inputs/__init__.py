"""Reads users' manifests and dumps into validated objects.

``reader.read`` is the entry point, and ``model`` has its result.  ``files`` provides text and is
the only module with I/O, ``kube.manifests`` parses it within the limits of ``capacity``, and
``kinds`` decides what each object is.  Objects are then checked by ``validation``, by their pod
network, or by ``foreign`` for other products.
"""
