"""The backend for virtual time: simulated hosts on the test's own event loop.

Commands, logs and sockets of pods use the containers directly, so they work during any fault
except one of their node.  Commands and logs also need the kubelet, as in a real cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.logs import LogOptions, read_log
from podwire.cluster.client.status import machines_of
from podwire.cluster.spec.conflicts import spec_warnings
from podwire.cluster.virtual.cluster import VirtualCluster
from podwire.cluster.virtual.unsupported import check_supported
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.user_warnings import issue_warning
from podwire.emulator.base.warning_filters import cluster_filters
from podwire.emulator.net.aio.bridge_transport import bridged
from podwire.emulator.net.faults import KUBELET
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.sim.world import World
from podwire.emulator.userland.shell.context import Buffer, Pipe
from podwire.testing.backends.chosen_network import ChosenNetwork
from podwire.testing.backends.leftovers import create_directory, remove_leftovers
from podwire.testing.backends.machines import Machines, not_running
from podwire.testing.observed import Completed

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence
    from pathlib import Path

    from podwire.agents.apiserver.inside import InsideAccess
    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.cluster.client.operator import Operator
    from podwire.cluster.faults.injector import Injector
    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.virtual.hosts import NodeHost
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork


class Simulated(Machines):
    """One machine for each node, and two for the API server and etcd."""

    def __init__(self, spec: ClusterSpec, *, has_shortcut: bool = True) -> None:
        """Raise UsageError for settings that virtual time cannot honour."""
        check_supported(spec)
        for warning in spec_warnings(spec):
            issue_warning(warning, stacklevel=2)
        self._spec, self._has_shortcut = spec, has_shortcut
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
        world = World.of(loop)
        with contextlib.suppress(KeyError):
            world.fabric.find("etcd")
            raise UsageError(
                'a simulated event loop can run only one cluster with time="virtual" at a time: '
                "stop the other cluster first"
            )
        remove_leftovers()
        self._folder = create_directory()
        try:
            self._cluster = await VirtualCluster.start(
                world, self._spec, self._folder, has_shortcut=self._has_shortcut
            )
        except BaseException:
            await self.stop()
            raise
        self.transport, self._initial = self._cluster.control, self._cluster.status()
        self._plan = self._cluster.plan
        world.trace.is_kept = False  # it is not read from here on

    async def stop(self) -> None:
        """See ``Machines``."""
        if self._cluster is not None:
            await self._cluster.stop()
            self._cluster.leave_world()
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)

    def _known(self) -> VirtualCluster:
        if self._cluster is None:
            raise not_running()
        return self._cluster

    async def status(self) -> ClusterStatus:
        """See ``Machines``."""
        return self._known().status()

    @property
    def initial_status(self) -> ClusterStatus:
        """See ``Machines``."""
        cluster = self._known()
        if cluster.plan is not self._plan:
            self._plan, self._initial = cluster.plan, cluster.status()
        return super().initial_status

    def operator(self) -> Operator:
        """See ``Machines``."""
        from podwire.testing.backends.operators import VirtualOperator

        return VirtualOperator(self._known())

    async def check_working(self, name: str) -> None:
        """See ``Machines``; it builds the status document only for a machine that has failed."""
        failed = self._known().failed.active
        if not failed:
            return
        machines = machines_of(self.initial_status)
        if name in failed or any(
            each["name"] in failed and each.get("node_name") == name for each in machines
        ):
            await super().check_working(name)

    def client(self) -> RestClient:
        """See ``Machines``."""
        return self._known().make_client()

    def api_server(self) -> InsideAccess:
        """Return the direct access to the API server's memory."""
        return self._known().api_server()

    def working_nodes(self) -> list[NodeHost]:
        """Return the nodes that are running and have no process fault."""
        failed = self._known().failed.active
        return [
            each
            for each in map(self._node, self.nodes)
            if each.is_ready and each.name not in failed
        ]

    def containers(self) -> list[tuple[str, Container]]:
        """Return the running containers, each with the key of its pod."""
        found = []
        for node in self.working_nodes():
            kubelet = node.node.services.kubelet
            for key, worker in () if kubelet is None else kubelet.workers.items():
                found += [(key, each) for each in worker.containers.values()]
        return found

    def _node(self, name: str) -> NodeHost:
        host_name = self.machine(name)["name"]
        return next(node for node in self._known().nodes if node.name == host_name)

    async def container(
        self, api: RestClient, namespace: str, pod: str, name: str, node: str = ""
    ) -> Container:
        """Return a running container of a pod, the first by default; raises PodwireError."""
        nodes = [each for each in self._known().nodes if _worker(each, namespace, pod)]
        nodes = [self._node(node)] if node else nodes
        if len(nodes) == 1:  # no API server is needed
            await self.check_working(nodes[0].name)
        else:
            found = await self.reachable_pod(api, namespace, pod)
            nodes = [self._node(found["spec"].get("nodeName") or "")]
        worker = _worker(nodes[0], namespace, pod)
        containers = {} if worker is None else worker.containers
        container = containers.get(name) if name else next(iter(containers.values()), None)
        if container is None:
            raise PodwireError(f"{pod}: container {name or ''} is not running".replace("  ", " "))
        return container

    def network(
        self, api: RestClient, namespace: str, pod: str, node: str = "", container: str = ""
    ) -> AsyncioNetwork:
        """See ``Machines``."""
        return _ContainerNetwork(lambda: self.container(api, namespace, pod, container, node))

    async def known_pods(self, api: RestClient, namespace: str) -> list[Object]:
        """Ask the kubelets directly, because a request would change the timing of a replay."""
        kubelets = [node.node.services.kubelet for node in self.working_nodes()]
        pods = [worker.pod for each in kubelets if each for worker in each.workers.values()]
        return [dict(pod.obj) for pod in pods if pod.namespace == namespace]

    def with_delays(self) -> contextlib.AbstractContextManager[None]:
        """See ``Machines``."""
        return self._known().world.delays.enabled()

    @property
    def has_real_images(self) -> bool:
        """See ``Machines``."""
        return False

    async def _reach_kubelet(self, node: NodeHost) -> None:
        """Wait for a slow kubelet; raise PodwireError for one that does not respond."""
        await self.check_working(node.name)
        unit = node.node.services.units.get(KUBELET)
        if unit is not None and unit.fault is not None:
            if not unit.gate.is_open:
                raise PodwireError(f"{unit.fault}: exec and logs need the kubelet")
            await unit.gate.before_sync()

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
        for node in self._known().nodes:
            if _worker(node, namespace, pod):
                await self._reach_kubelet(node)
        found = await self.container(api, namespace, pod, container)
        out, err, pipe = Buffer(), Buffer(), Pipe()
        pipe.write(stdin.encode())
        pipe.close_write()
        with cluster_filters():
            code = await found.execute(
                argv, stdin=pipe.reader, stdout=out, stderr=err, interrupt=asyncio.Event()
            )
        return Completed(code, out.text, err.text)

    async def logs(
        self, api: RestClient, namespace: str, pod: str, container: str, previous: bool
    ) -> str:
        """See ``Machines``."""
        found = await self.reachable_pod(api, namespace, pod)
        node = self._node(found["spec"].get("nodeName") or "")
        await self._reach_kubelet(node)
        worker = _worker(node, namespace, pod)
        name = container or found["spec"]["containers"][0]["name"]
        log = None if worker is None else worker.logs.find(name, previous=previous)
        if log is None:
            raise PodwireError(f"{pod}: container {name} has no log")
        clock = self._known().world.clock
        return b"".join([part async for part in read_log(log, LogOptions(), clock)]).decode(
            errors="replace"
        )

    async def injector(self, api: RestClient) -> Injector:
        """See ``Machines``."""
        return self._known().injector(api)


def _worker(node: NodeHost, namespace: str, pod: str) -> PodWorker | None:
    kubelet = node.node.services.kubelet if node.host.is_up else None
    return None if kubelet is None else kubelet.find(namespace, pod)


class _ContainerNetwork(ChosenNetwork):
    """The network of the container that a pod runs now; its servers end with it."""

    def __init__(self, find: Callable[[], Awaitable[Container]]) -> None:
        async def choose() -> AsyncioNetwork:
            return bridged((await find()).network)

        super().__init__(choose)
        self._find = find

    async def create_server(self, *arguments: Any, **options: Any) -> _ContainerServer:
        """See ``AsyncioNetwork``."""
        container = await self._find()
        server = await bridged(container.network).create_server(*arguments, **options)
        return _ContainerServer(server, container)

    async def watch_exit(self, on_exit: Callable[[], None]) -> Callable[[], None]:
        """Call ``on_exit`` before an exited container loses its network; return the undo."""
        is_undone = asyncio.Event()

        async def watch() -> None:
            try:
                await is_undone.wait()
            finally:
                if not is_undone.is_set():
                    on_exit()

        (await self._find()).spawn(watch(), "exit")
        return is_undone.set


class _ContainerServer:
    """A listening socket that is closed when its container exits."""

    def __init__(self, server: Any, container: Container) -> None:
        self.address = server.address
        self.set_options, self.count_accepted = server.set_options, server.count_accepted
        self._living = container.spawn(asyncio.Event().wait(), "server")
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
