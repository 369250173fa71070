"""The machines of a cluster in virtual time, on the event loop of the test itself."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from typing import TYPE_CHECKING, Any, Final, TypeVar

from podwire.agents.kubelet.logs import LogOptions, read_log
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cluster.client.tracing import (
    DEFAULT_TIMEOUT_S,
    find_ends,
    follow,
    pod_names,
)
from podwire.emulator.cluster.virtual.cluster import VirtualCluster
from podwire.emulator.cluster.virtual.unsupported import check_supported
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
from podwire.emulator.net.faults import SLOW
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.sim.world import World
from podwire.emulator.testing.backends.leftovers import make_folder, remove_leftovers
from podwire.emulator.testing.backends.machines import Machines
from podwire.emulator.testing.capturing import capture
from podwire.emulator.testing.commands import run_on_node
from podwire.emulator.testing.observed import Completed
from podwire.emulator.userland.shell.context import Buffer, Pipe

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence
    from pathlib import Path

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.emulator.cluster.client.tracing import Traced
    from podwire.emulator.cluster.faults.injector import Injector
    from podwire.emulator.cluster.spec.cluster_file import ClusterSpec
    from podwire.emulator.cluster.virtual.hosts import NodeHost
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.testing.observed import CapturedPacket

P = TypeVar("P", bound=asyncio.BaseProtocol)
D = TypeVar("D", bound=asyncio.DatagramProtocol)

DEFAULT_NODES: Final = 3


class Simulated(Machines):
    """One machine for each node, and two for the API server and etcd."""

    def __init__(self, spec: ClusterSpec) -> None:
        """Raise UsageError for settings that virtual time cannot honour."""
        check_supported(spec)
        self._spec = spec
        self._cluster: VirtualCluster | None = None
        self._folder: Path | None = None

    async def start(self) -> None:
        """See ``Machines``."""
        loop = asyncio.get_running_loop()
        if not isinstance(loop, SimLoop):
            raise UsageError(
                'a cluster with time="virtual" needs the simulated event loop: use '
                'podwire.run(main, time="virtual", seed=…), or in tests '
                '@pytest.mark.podwire(time="virtual", seed=…)'
            )
        remove_leftovers()
        self._folder = make_folder()
        world = World.of(loop)
        try:
            self._cluster = await VirtualCluster.start(world, self._spec, self._folder)
        except BaseException:
            await self.stop()
            raise
        world.trace.is_kept = False  # nobody reads it from here on

    async def stop(self) -> None:
        """See ``Machines``."""
        if self._cluster is not None:
            await self._cluster.stop()
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)

    def _known(self) -> VirtualCluster:
        if self._cluster is None:
            raise UsageError("the cluster is not running: use 'async with Cluster(…) as cluster'")
        return self._cluster

    @property
    def nodes(self) -> tuple[str, ...]:
        """See ``Machines``."""
        return tuple(node.name for node in self._known().plan.spec.nodes)

    @property
    def kubeconfig(self) -> Path:
        """There is none: kubectl and others live in real time."""
        raise UsageError(
            "a cluster in virtual time has no kubeconfig: real clients cannot follow its clock"
        )

    def client(self) -> RestClient:
        """See ``Machines``."""
        return self._known().make_client()

    def _node(self, name: str) -> NodeHost:
        """Return a node by its host name or by the name of its Node object."""
        for node in self._known().nodes:
            if name in (node.name, node.config.kubernetes_name):
                return node
        raise PodwireError(f"unknown node {name!r} (available: {', '.join(self.nodes)})")

    def _control(self, node: NodeHost) -> NodeClient:
        return NodeClient(str(node.config.control_socket), self._known().control)

    async def container(self, api: RestClient, namespace: str, pod: str, name: str) -> Container:
        """A running container of a pod, the first by default; raises PodwireError."""
        workers = [each for node in self._known().nodes if (each := _worker(node, namespace, pod))]
        worker = workers[0] if len(workers) == 1 else None
        if worker is None:  # otherwise no API server is needed
            found = await api.get(PODS, namespace, pod)
            node = self._node(found["spec"].get("nodeName") or "")
            worker = _worker(node, namespace, pod)
        containers = {} if worker is None else worker.containers
        container = containers.get(name) if name else next(iter(containers.values()), None)
        if container is None:
            raise PodwireError(f"{pod}: container {name or ''} is not running".replace("  ", " "))
        return container

    def network(self, api: RestClient, namespace: str, pod: str) -> AsyncioNetwork:
        """See ``Machines``."""
        return _ContainerNetwork(lambda: self.container(api, namespace, pod, ""))

    def host_network(self) -> AsyncioNetwork:
        """Programs of this machine cannot follow the clock."""
        raise UsageError("a cluster in virtual time has no URL for real clients: use session()")

    async def until_applied(self, version: int, service_version: int) -> None:
        """See ``Machines``."""
        running = [node.node.services for node in self._known().nodes if node.host.is_up]
        await asyncio.gather(
            *(each.applied.until(version, service_version) for each in running if each.kubelet)
        )

    async def run_on_node(self, node: str, argv: Sequence[str], stdin: str) -> Completed:
        """See ``Machines``."""
        return await run_on_node(self._control(self._node(node)), argv, stdin=stdin)

    async def run_in_pod(
        self,
        api: RestClient,
        namespace: str,
        pod: str,
        argv: Sequence[str],
        container: str,
        stdin: str,
    ) -> Completed:
        """See ``Machines``."""
        found = await self.container(api, namespace, pod, container)
        out, err, pipe = Buffer(), Buffer(), Pipe()
        pipe.write(stdin.encode())
        pipe.close_write()
        code = await found.execute(
            argv, stdin=pipe.reader, stdout=out, stderr=err, interrupt=asyncio.Event()
        )
        return Completed(code, out.text, err.text)

    async def logs(
        self, api: RestClient, namespace: str, pod: str, container: str, previous: bool
    ) -> str:
        """See ``Machines``."""
        found = await api.get(PODS, namespace, pod)
        node = self._node(found["spec"].get("nodeName") or "")
        worker = _worker(node, namespace, pod)
        name = container or found["spec"]["containers"][0]["name"]
        log = None if worker is None else worker.logs.find(name, previous=previous)
        if log is None:
            raise PodwireError(f"{pod}: container {name} has no log")
        clock = self._known().world.clock
        return b"".join([part async for part in read_log(log, LogOptions(), clock)]).decode(
            errors="replace"
        )

    @contextlib.asynccontextmanager
    async def capture(
        self, api: RestClient, namespace: str, where: str, interface: str
    ) -> AsyncGenerator[list[CapturedPacket]]:
        """See ``Machines``."""
        if any(where == node.name for node in self._known().nodes):
            node = self._node(where)
            address = node.address
        else:
            pod = await api.get(PODS, namespace, where)
            node = self._node(pod["spec"].get("nodeName") or "")
            address = pod["status"]["podIP"]
        async with self._control(node) as client, capture(client, address, interface) as packets:
            yield packets

    def _status(self) -> dict[str, Any]:
        return self._known().status()

    async def trace(
        self, api: RestClient, namespace: str, source: str, target: str, udp: bool
    ) -> Traced:
        """See ``Machines``."""
        status, nodes = self._status(), self._known().nodes
        ends = await find_ends(api, status, source, target, namespace, udp)
        failed = self._known().failed.active
        silent = {name: each.with_remedy() for name, each in failed.items() if each.kind != SLOW}
        names = await pod_names(api)
        injector, timeout_s = self._known().injector(api), DEFAULT_TIMEOUT_S
        async with contextlib.AsyncExitStack() as stack:
            controls = {
                node.name: await stack.enter_async_context(self._control(node))
                for node in nodes
                if node.name not in silent
            }
            return await follow(
                api, status, ends, names, controls, silent, injector, udp, timeout_s
            )

    async def injector(self, api: RestClient) -> Injector:
        """See ``Machines``."""
        return self._known().injector(api)


def _worker(node: NodeHost, namespace: str, pod: str) -> PodWorker | None:
    kubelet = node.node.services.kubelet if node.host.is_up else None
    return None if kubelet is None else kubelet.find(namespace, pod)


class _ContainerNetwork(AsyncioNetwork):
    """The network of the container that a pod runs now; its servers end with it."""

    def __init__(self, find: Callable[[], Any]) -> None:
        self._find = find

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def getaddrinfo(self, host: str) -> list[str]:
        """See ``AsyncioNetwork``."""
        found: list[str] = await (await self._find()).network.getaddrinfo(host)
        return found

    async def create_connection(
        self, factory: Callable[[], P], host: str, port: int, **options: Any
    ) -> tuple[asyncio.Transport, P]:
        """See ``AsyncioNetwork``."""
        container = await self._find()
        made: tuple[asyncio.Transport, P]
        made = await container.network.create_connection(factory, host, port, **options)
        return made

    async def create_server(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str | None,
        port: int,
        **options: Any,
    ) -> _ContainerServer:
        """See ``AsyncioNetwork``."""
        container = await self._find()
        server = await container.network.create_server(factory, host, port, **options)
        return _ContainerServer(server, container)

    async def create_datagram_endpoint(
        self,
        factory: Callable[[], D],
        local_addr: tuple[str, int] | None = None,
        remote_addr: tuple[str, int] | None = None,
    ) -> tuple[asyncio.DatagramTransport, D]:
        """See ``AsyncioNetwork``."""
        network = (await self._find()).network
        made: tuple[asyncio.DatagramTransport, D]
        made = await network.create_datagram_endpoint(factory, local_addr, remote_addr)
        return made


class _ContainerServer:
    """A listening socket that is closed when its container ends."""

    def __init__(self, server: Any, container: Container) -> None:
        self.address = server.address
        self._server = server
        self._living = container.beside(asyncio.Event().wait(), "server")
        self._living.add_done_callback(lambda _: server.close())

    def is_serving(self) -> bool:
        """Whether it accepts connections."""
        return not self._living.done()

    def close(self) -> None:
        """Stop listening."""
        self._living.cancel()

    async def wait_closed(self) -> None:
        """Wait until it does not listen any more."""
        await asyncio.wait({self._living})
