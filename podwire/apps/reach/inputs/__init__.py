"""Reads users' manifests and dumps into validated objects.

``reader.read`` is the entry point, and ``model`` has its result.  ``sources`` provides text,
``kube.manifests`` parses it within the limits of ``capacity``, and ``kinds`` decides what each
object is.  Objects are then checked by ``validation``, by their pod network, or by ``foreign`` for
other products.

The text comes from ``files``, or from ``tools`` for the ``kustomizations`` and ``charts`` that
``packages`` finds, if ``unbuilt`` shows that their files differ from what they deploy.  ``gaps``
words what is deployed but still missing: ``indirect`` objects, and values with ``placeholders``.
"""
