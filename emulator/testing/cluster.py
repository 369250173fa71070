"""``podwire.Cluster``: a temporary cluster for tests and scripts."""

from __future__ import annotations

from podwire.emulator.testing.cluster_faults import ClusterFaults
from podwire.emulator.testing.cluster_programs import ClusterPrograms


class Cluster(ClusterPrograms, ClusterFaults):
    """A temporary Kubernetes cluster that runs for the duration of an ``async with`` block.

        async with Cluster(nodes=2) as cluster:
            await cluster.apply("web.yaml")
            await cluster.wait("deployment/web")

    ``file`` is the path of a cluster file.  The other arguments override its fields, like the
    options of ``podwire up``: ``nodes`` is the number of nodes (default 3), ``network`` the pod
    network (default ``"flannel"``), and ``era`` the period of the emulated node software
    (``"modern"``, the default, ``"2018"`` or ``"2017"``).  ``dns=False`` omits cluster DNS, and
    ``rbac=True`` enforces roles and bindings.

    ``name`` is the name for ``podwire --name``; the default is a random one, available as the
    attribute ``name``.  An existing cluster of that name is never deleted or reused.

    With ``time="real"``, the default, the components are processes that exchange real packets, and
    they stop when this process exits at the latest.  With ``time="virtual"``, they are simulated on
    the event loop of ``podwire.run``: the clock skips idle time, and the same seed gives the same
    packets.

    Invalid settings raise ``UsageError``, and entering the block raises ``PodwireError`` if the
    cluster fails to start.  Methods raise ``ApiError`` when the API server rejects a request.  A
    ``namespace`` argument always defaults to ``"default"``.
    """
