"""``podwire.Cluster``: a temporary cluster for tests and scripts."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Literal, Self

from podwire.agents import networks
from podwire.cluster.spec.options import ClusterOptions, check_control_traffic
from podwire.cluster.spec.topology_field import with_file
from podwire.emulator.base.commands import selected_cluster
from podwire.emulator.base.errors import PodwireError
from podwire.testing.blocks import check_switches, check_text
from podwire.testing.cluster_host_programs import ClusterHostPrograms
from podwire.testing.cluster_nodes import ClusterNodes
from podwire.testing.cluster_state import ClusterState
from podwire.testing.default_control_plane import choose_kubernetes
from podwire.testing.search.cluster_chaos import ClusterChaos
from podwire.testing.unawaited import must_be_awaited

if TYPE_CHECKING:
    import os
    from collections.abc import AsyncGenerator, Mapping, Sequence

    from podwire.emulator.net.events import Event
    from podwire.emulator.net.topology import Topology


@must_be_awaited("cluster", lambda cluster: cluster._journal)
class Cluster(ClusterHostPrograms, ClusterChaos, ClusterNodes, ClusterState):
    """A temporary Kubernetes cluster that runs for the duration of an ``async with`` block.

        async with Cluster(nodes=2) as cluster:
            await cluster.apply("web.yaml")
            await cluster.wait("deployment/web")

    ``file`` is the path of a cluster file, or a mapping with its fields, such as
    ``{"network": {"type": "calico", "holdTime": "3s"}}``.  Paths in a mapping are relative to the
    working directory.

    The other arguments override the file's fields, like the options of ``podwire up``: ``nodes``
    is the number of nodes (default 3), ``network`` the pod network (default ``"flannel"``), and
    ``era`` the period of the emulated node software
    (``"modern"``, the default, ``"2018"`` or ``"2017"``).  ``dns=False`` omits cluster DNS, and
    ``rbac=False`` lets every service account do everything, as the two old eras do by default.
    ``system_pods=True`` runs kube-proxy and the
    network's daemons as DaemonSets.  ``install_network=False`` implies that, and leaves the nodes
    NotReady until the test applies the manifest of flannel or Calico; without ``network``, the
    manifest selects it.  ``ip_family`` is ``"ipv4"``, the default, ``"dual"`` or ``"ipv6"``.

    ``clients`` is the number of machines outside the cluster, and ``zones`` the number of zones, or
    a mapping such as ``{"count": 2, "delay": "10ms"}``.  ``timings`` and ``images`` are mappings
    with the fields of the cluster file, such as ``{"notReadyAfter": "2s", "evictAfter": "1s"}`` and
    ``{"unknown": "stand-in"}``.

    A ``network`` that ends in ``.py`` is the path of a Python file with a routing protocol, which
    the nodes run.

    ``racks`` is the number of racks, each with a router, or the cluster file's list of racks.

    ``topology`` gives only some pairs of nodes a link.  It is a shape such as ``"ring"``, or a
    mapping such as ``{"shape": "random:0.4", "seed": 3, "latency": "20ms"}``.  ``topology_file``
    is a file in GML, GraphML or Podwire's format, which also sets the nodes and their names.

    ``kubernetes`` is a directory with ``kube-apiserver``, ``kube-controller-manager`` and
    ``kube-scheduler``, which then run instead of the built-in control plane.  It needs real time.
    ``""`` selects the built-in control plane, whatever the cluster file has.

    ``control_traffic="emulated"`` makes the nodes' packet counters include BGP sessions and
    requests to etcd and the API server from the start, which is slower.  Captures, firewall rules
    and faults apply to that traffic with any value.

    ``name`` is the name for ``podwire --name``; the default is a random one, available as the
    attribute ``name``.  The cluster file's ``name`` is not used, so that tests can share a file.
    An existing cluster of that name is never deleted or reused.

    Methods accept a node's host name and the name of its Node object, which differ with
    ``nodeNames: address``.

    With ``time="real"``, the default, the components are processes that exchange real packets, and
    they stop when this process exits at the latest.  With ``time="virtual"``, they are simulated on
    the event loop of ``podwire.run``: the clock skips idle time, and the same seed gives the same
    packets.

    Invalid settings raise ``UsageError``, and entering the block raises ``PodwireError`` if the
    cluster fails to start.  Methods raise ``ApiError`` when the API server rejects a request.  A
    ``namespace`` argument always defaults to ``"default"``.  A call without its ``await`` or
    ``async with`` raises ``UsageError`` when the test or the cluster ends.
    """

    def __init__(
        self,
        file: str | os.PathLike[str] | Mapping[str, Any] | None = None,
        *,
        nodes: int | None = None,
        network: str | os.PathLike[str] | None = None,
        name: str | None = None,
        era: str | None = None,
        ip_family: Literal["ipv4", "dual", "ipv6"] | None = None,
        dns: bool = True,
        rbac: bool | None = None,
        clients: int | None = None,
        zones: int | Mapping[str, Any] | None = None,
        racks: int | Sequence[str | Mapping[str, Any]] | None = None,
        topology: str | Mapping[str, Any] | None = None,
        topology_file: str | os.PathLike[str] | None = None,
        system_pods: bool = False,
        install_network: bool = True,
        timings: Mapping[str, Any] | None = None,
        images: Mapping[str, Any] | None = None,
        kubernetes: str | os.PathLike[str] | None = None,
        control_traffic: Literal["auto", "emulated", "host"] | None = None,
        time: Literal["real", "virtual"] = "real",
    ) -> None:
        check_switches(dns=dns, rbac=rbac, system_pods=system_pods, install_network=install_network)
        options = ClusterOptions(
            nodes=nodes,
            network=None if network is None else networks.from_argument(network),
            name=name,
            era=era,
            ip_family=ip_family,
            dns=None if dns else False,
            rbac=None if rbac is None else bool(rbac),
            clients=clients,
            zones=zones,
            racks=racks,
            topology=with_file(topology, topology_file),
            system_pods=bool(system_pods),
            install_network=bool(install_network),
            timings=timings,
            images=images,
            control_traffic=check_control_traffic(control_traffic),
            kubernetes=choose_kubernetes(kubernetes, time),
        )
        super().__init__(file, options, time)

    @classmethod
    def attach(cls, name: str | None = None) -> Self:
        """Use a cluster that is already running: ``async with Cluster.attach("demo") as cluster``.

        ``name`` is that of ``podwire --name``; the default is ``PODWIRE_CLUSTER``, or else
        ``podwire``.  In synchronous code, ``start`` attaches and ``stop`` detaches.

        The cluster keeps running when the block exits.  Only the objects and faults that were
        created through this object or its ``kubeconfig`` are removed, and its changes to other
        objects are undone.  If the process is killed, the next ``attach`` does that.  Detaching
        raises ``PodwireError`` if something cannot be removed.  ``add_node`` and ``remove_node``
        are not undone.

        Entering the block raises ``UsageError`` if the cluster is not running, or in virtual time.
        """
        from podwire.testing.attached.backend import Attached

        name = selected_cluster() if name is None else name
        check_text("attach", name, "pass the name of a running cluster")
        cluster = cls(name=name)
        cluster._machines = Attached(name)
        return cluster

    async def topology(self) -> Topology:
        """Return the machines, their interfaces and states, the links and the active faults."""
        return await self._machines.topology()

    def events(self) -> AsyncGenerator[Event]:
        """Follow the topology with ``async for``: first a ``Snapshot``, then each change.

        The stream begins when the first event is read.  A reader that falls 4,096 events behind
        gets a new ``Snapshot``.  Iteration ends when this object stops the cluster or detaches, and
        raises ``PodwireError`` if the cluster disappears otherwise.
        """
        return self._until_stopped(self._machines.events())

    async def _until_stopped(self, source: AsyncGenerator[Event]) -> AsyncGenerator[Event]:
        try:
            async with contextlib.aclosing(source):
                async for event in source:
                    yield event
        except PodwireError, OSError:
            if not self._is_stopping:
                raise
