"""Finds the faults that are visible without the user's expectations.

``review`` runs the checks, and ``faults`` collects their results.

- ``diagnosed`` applies the checks of ``podwire diagnose`` to the input's objects.
- The others look up in the survey whether the connections that the manifests imply are open: to
  and from the ``api_server``, to ``named_services`` and ``route_backends``, and from any client to
  each Service (``unreachable``).  Their causes come from the explainers of ``diagnose``.

A failure is only a remark if it rests on a guess; ``doubts`` and ``path_doubts`` have the reasons.
In a comparison, the base can replace a guess: a connection that was open is probably needed.
"""
