"""The machines of a running cluster, as the test API and ``podwire compare`` operate them.

Operations are implemented once, over the status document, ``NodeClient`` and the API server.  A
backend provides only the lifecycle and the connections of its run mode.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from abc import ABC, abstractmethod
from pathlib import Path
from typing import TYPE_CHECKING

from podwire import features
from podwire.cluster.client.status import machines_of, outage_error
from podwire.cluster.client.topology import follow
from podwire.cluster.faults.replica_numbers import ReplicaNumbers
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.client.responses import status_error
from podwire.emulator.net.faults import ProcessFault
from podwire.emulator.net.topology import Topology
from podwire.testing.captures import capture, network_class
from podwire.testing.commands import run_in_pod, run_on_node
from podwire.testing.injected_fault import CountedFaults

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence

    from podwire.cluster.client.operator import Operator
    from podwire.cluster.faults.injector import Injector
    from podwire.cluster.faults.targets import Listings
    from podwire.diagnosis import tracer
    from podwire.diagnosis.trace_result import Traced
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.emulator.net.events import Event
    from podwire.testing.captured_packet import CapturedPacket
    from podwire.testing.observed import Completed
else:
    tracer = features.deferred("diagnosis.tracer")


def not_running() -> UsageError:
    """Return the error for an operation before the start or after the stop."""
    return UsageError("the cluster is not running: use 'async with Cluster(…) as cluster'")


class Machines(ABC):
    """The machines of one cluster."""

    # Set by ``start``: the connector for control addresses, and ``initial_status``.
    transport: Connector = UNIX_SOCKETS
    _initial: ClusterStatus | None = None
    # Only for an attached cluster: the ID of this run's ledger, and whether the cluster has DNS.
    run_id = ""
    has_dns: bool | None = None
    # Whether an attached cluster has the RBAC binding that allows everything, despite its settings.
    is_permissive = False
    # What the test passed as ``network``.  Unlike the name in the status, it can load a file.
    network_argument: str | None = None

    @functools.cached_property
    def listings(self) -> Listings:
        """The objects with which faults find their pods while the API server is unavailable."""
        return {}

    @functools.cached_property
    def replicas(self) -> ReplicaNumbers:
        """The pods that names such as ``deployment/web#1`` mean."""
        return ReplicaNumbers()

    @functools.cached_property
    def counted_faults(self) -> CountedFaults:
        """The active blocks of ``cut`` and ``impair``."""
        return CountedFaults(self)

    # What depends on the run mode

    @abstractmethod
    async def start(self) -> None:
        """Start the cluster; raise PodwireError if it fails."""

    @abstractmethod
    async def stop(self) -> None:
        """Stop all machines and delete their files."""

    @abstractmethod
    async def status(self) -> ClusterStatus:
        """Return the current status document."""

    @abstractmethod
    def client(self) -> RestClient:
        """Create a client of the API server, for the running event loop."""

    @abstractmethod
    async def injector(self, api: RestClient) -> Injector:
        """Return the fault injector, for the cluster as it is now."""

    @abstractmethod
    def operator(self) -> Operator:
        """Return the access with which nodes are added and removed."""

    @abstractmethod
    def network(
        self, api: RestClient, namespace: str, pod: str, node: str = "", container: str = ""
    ) -> AsyncioNetwork:
        """Return the network as a pod's programs see it; with ``node``, without the API server."""

    async def known_pods(self, api: RestClient, namespace: str) -> list[Object]:
        """Return at least the pods of a namespace that have reached their nodes."""
        return (await api.list(PODS, namespace)).items

    def with_delays(self) -> contextlib.AbstractContextManager[None]:
        """Return a block in which pods and endpoints take the time of production, if simulated."""
        return contextlib.nullcontext()

    @property
    def has_real_images(self) -> bool:
        """Whether an image that is missing now may be loaded or built later."""
        return True

    @property
    def kubeconfig(self) -> Path:
        """The kubeconfig for real clients, which exists only in real time."""
        raise UsageError(
            "a cluster in virtual time has no kubeconfig: real clients cannot follow its clock"
        )

    def host_network(self) -> AsyncioNetwork:
        """Return the first node's network for the host's programs, only in real time."""
        raise UsageError("a cluster in virtual time has no URL for real clients: use session()")

    # What depends on whether the cluster has other users

    async def owns(self, api: RestClient, obj: Object) -> bool:
        """Return whether an object belongs to the test, and not to another user of the cluster."""
        return True

    async def may_delete(self, api: RestClient, obj: Object) -> bool:
        """Return whether deleting an object loses nothing that another user of the cluster has."""
        return True

    def note_setting(
        self, node: str, read: Sequence[str], words: str, restore: Sequence[str]
    ) -> Callable[[], None]:
        """Record the command that restores a node's setting; call the result when it has run.

        While the test's value applies, the output of the command ``read`` contains ``words``.
        """
        return lambda: None

    def syncing_nodes(self, status: ClusterStatus) -> list[ComponentStatus]:
        """Return the nodes that are expected to apply a new Service."""
        return [node for node in status["nodes"] if node["node_name"] and not node["fault"]]

    # Names and addresses

    @property
    def initial_status(self) -> ClusterStatus:
        """The status when the nodes last changed; raises UsageError unless the cluster runs."""
        if self._initial is None:
            raise not_running()
        return self._initial

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes."""
        return tuple(node["name"] for node in self.initial_status["nodes"])

    def find(self, name: str) -> ComponentStatus | None:
        """Return a node or client by its host name or by the name of its Node object."""
        for each in machines_of(self.initial_status):
            if name and name in (each["name"], each.get("node_name")):
                return each
        return None

    def machine(self, name: str) -> ComponentStatus:
        """Like ``find``, but raise PodwireError for an unknown name."""
        if (found := self.find(name)) is not None:
            return found
        available = ", ".join(each["name"] for each in machines_of(self.initial_status))
        raise PodwireError(f"unknown node {name!r} (available: {available})")

    def node_name(self, name: str) -> str:
        """Return the name of a machine's Node object; any other name is returned unchanged."""
        found = self.find(name)
        return name if found is None else found.get("node_name") or name

    async def check_working(self, name: str) -> None:
        """Raise PodwireError if a machine has a fault that keeps it from responding."""
        status = await self.status()
        for each in (*machines_of(status), status["controlplane"]):
            if not name or name not in (each["name"], each.get("node_name")):
                continue
            if each.get("fault"):
                raise PodwireError(
                    f"{ProcessFault(each['fault'], each['name'])}: it does not respond until the "
                    f"{each['fault']}() fault ends"
                )
            if lost := each.get("lost"):
                raise PodwireError(f"{name} is unreachable: {lost}")
            if (outage := each.get("outage")) and outage["state"] != "disconnected":
                raise outage_error(each["name"], outage)

    async def reachable_pod(self, api: RestClient, namespace: str, name: str) -> Object:
        """Return a pod; raise PodwireError if the control plane or its node has failed."""
        await self.check_working("controlplane")
        pod = await api.get(PODS, namespace, name)
        await self.check_working(pod["spec"].get("nodeName") or "")
        return pod

    def connect(self, name: str) -> NodeClient:
        """Return a control client of a machine, to use with ``async with``."""
        return NodeClient(self.machine(name)["control"], self.transport)

    # Operations

    async def topology(self) -> Topology:
        """Return the current topology, with the active faults."""
        return Topology.from_json((await self.status())["topology"])

    def events(self) -> AsyncGenerator[Event]:
        """Yield a snapshot of the topology, then each change."""
        address = Path(self.machine(self.nodes[0])["control"]).with_stem("supervisor")
        return follow(SupervisorClient(address, self.transport))

    async def until_applied(self, version: int, service_version: int) -> None:
        """Wait until the working nodes have the rules of these EndpointSlices and Services."""

        async def wait(address: str) -> None:
            async with NodeClient(address, self.transport) as node:
                await node.until_applied(version, service_version)

        working = self.syncing_nodes(await self.status())
        await asyncio.gather(*(wait(node["control"]) for node in working))

    async def run_on_node(self, node: str, argv: Sequence[str], stdin: str = "") -> Completed:
        """Run a command on a node or client."""
        await self.check_working(node)
        async with self.connect(node) as client:
            return await run_on_node(client, argv, stdin=stdin)

    async def run_in_pod(
        self,
        api: RestClient,
        namespace: str,
        pod: str,
        argv: Sequence[str],
        container: str,
        stdin: str,
    ) -> Completed:
        """Run a command in a container, the first by default."""
        await self.reachable_pod(api, namespace, pod)
        return await run_in_pod(api, namespace, pod, argv, container=container, stdin=stdin)

    async def logs(
        self, api: RestClient, namespace: str, pod: str, container: str, previous: bool
    ) -> str:
        """Return a container's log."""
        await self.reachable_pod(api, namespace, pod)
        query = {"container": container, "previous": "true" if previous else ""}
        params = {name: value for name, value in query.items() if value}
        response = await api.raw("GET", PODS.path(namespace, pod, "log"), params=params)
        if response.status >= 400:
            raise status_error(response.status, response.body, response.headers)
        if response.status == 204:
            raise PodwireError(f"pod {pod} does not have a host assigned")
        return response.body.decode(errors="replace")

    @contextlib.asynccontextmanager
    async def capture(
        self, api: RestClient, namespace: str, where: str, interface: str
    ) -> AsyncGenerator[list[CapturedPacket]]:
        """Collect the packets of a machine or pod."""
        if self.find(where) is not None:
            await self.check_working(where)
            node, address = where, self.machine(where)["ip"]
        else:
            pod = await self.reachable_pod(api, namespace, where)
            node, address = pod["spec"].get("nodeName") or "", pod["status"]["podIP"]
        network = network_class((await self.status())["network"], self.network_argument)
        async with (
            self.connect(node) as client,
            capture(client, address, interface, network) as packets,
        ):
            yield packets

    async def trace(
        self,
        api: RestClient,
        namespace: str,
        source: str,
        target: str,
        udp: bool,
        insecure: bool,
        version: int = 0,
    ) -> Traced:
        """Send a probe and follow it through the nodes."""
        await self.check_working(source)
        status, injector = await self.status(), await self.injector(api)
        return await tracer.trace(
            api,
            status,
            injector,
            source,
            target,
            namespace=namespace,
            udp=udp,
            insecure=insecure,
            version=version,
            transport=self.transport,
        )
