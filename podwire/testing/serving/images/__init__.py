"""Lets a test's programs replace the images in the user's own manifests.

``serve(image=…)`` and ``run(image=…)`` each open a ``block``, whose rule the cluster's ``blocks``
pass to the API server.  ``pods`` has the decisions about a pod, and ``kept`` a host program in one
container.
"""
