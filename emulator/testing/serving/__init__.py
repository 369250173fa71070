"""Runs a test's servers, clients and programs in the network of a pod.

For ``Cluster.serve``, a ``replica`` starts one of the ``programs`` whenever its container starts.
``network`` and ``threads`` keep that code in its pod, and ``teardown`` disposes of it when it is
killed.  ``host_programs`` implements ``Cluster.run``, and ``host_access`` ``Cluster.url``.
"""
