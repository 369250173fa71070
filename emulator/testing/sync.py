"""``podwire.SyncCluster``: the cluster for plain tests, scripts and notebooks."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeVar

from podwire.emulator.base.errors import UsageError
from podwire.emulator.testing.cluster import Cluster
from podwire.emulator.testing.cluster_objects import TIMEOUT_S
from podwire.emulator.testing.serving.sync_process import SyncProcess

if TYPE_CHECKING:
    import os
    from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Mapping, Sequence
    from contextlib import AbstractAsyncContextManager, AbstractContextManager
    from pathlib import Path

    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.matrix import Matrix
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.events import Event
    from podwire.emulator.net.topology import Topology
    from podwire.emulator.testing.objects import Manifest
    from podwire.emulator.testing.observed import CapturedPacket, Completed, Trace
    from podwire.emulator.testing.schedule import Timetable
    from podwire.emulator.testing.search.record import Chaos
    from podwire.emulator.testing.serving.programs import Program

T = TypeVar("T")


class Response(NamedTuple):
    """The HTTP response that ``SyncCluster.request`` returns.

    ``status`` is the status code, ``headers`` a case-insensitive mapping of the response headers,
    and ``content`` the body as bytes.
    """

    status: int
    headers: Mapping[str, str]
    content: bytes

    @property
    def text(self) -> str:
        """The body decoded as UTF-8, with invalid bytes replaced."""
        return self.content.decode(errors="replace")

    def json(self) -> Any:
        """Parse the body as JSON and return the value; raise ``ValueError`` if it is invalid."""
        return json.loads(self.content)


class SyncCluster:
    """The synchronous form of ``Cluster``, for plain tests, scripts and notebooks.

        with SyncCluster(nodes=2) as cluster:
            cluster.apply("web.yaml")
            cluster.wait("deployment/web")
            print(cluster.request("http://web/").text)

    The arguments, results and exceptions are those of ``Cluster``, with ``with`` in place of
    ``async with``.  Virtual time is not supported.  Served applications run in a background thread.
    Methods raise ``UsageError`` outside the ``with`` block.

    ``cluster`` wraps a running ``Cluster``, such as a fixture's.  The ``with`` block then only
    connects to that cluster, and neither starts nor stops it.  Passing other arguments with it
    raises ``UsageError``.
    """

    def __init__(
        self,
        file: str | os.PathLike[str] | None = None,
        *,
        nodes: int | None = None,
        network: str | None = None,
        name: str | None = None,
        era: str | None = None,
        ip_family: Literal["ipv4", "dual", "ipv6"] | None = None,
        dns: bool = True,
        rbac: bool = False,
        clients: int | None = None,
        zones: int | Mapping[str, Any] | None = None,
        racks: int | Sequence[str | Mapping[str, Any]] | None = None,
        system_pods: bool = False,
        timings: Mapping[str, Any] | None = None,
        images: Mapping[str, Any] | None = None,
        cluster: Cluster | None = None,
    ) -> None:
        """Prepare a new cluster, or wrap the running ``cluster``."""
        settings = (file, nodes, network, name, era, clients, zones, racks, timings, images)
        is_configured = any(each is not None for each in settings) or rbac or not dns
        if cluster is not None and (is_configured or system_pods or ip_family):
            raise UsageError(
                "SyncCluster(cluster=…) wraps a running cluster and takes no other arguments; "
                "pass them to that Cluster"
            )
        self._is_own = cluster is None
        self._cluster = cluster or Cluster(
            file,
            nodes=nodes,
            network=network,
            name=name,
            era=era,
            ip_family=ip_family,
            dns=dns,
            rbac=rbac,
            clients=clients,
            zones=zones,
            racks=racks,
            system_pods=system_pods,
            timings=timings,
            images=images,
        )
        self._loop: asyncio.AbstractEventLoop  # made when the thread starts
        self._thread = threading.Thread(target=self._run_loop, name="podwire", daemon=True)
        self._stack = contextlib.ExitStack()
        self._has_exited = False

    def _run_loop(self) -> None:
        asyncio.set_event_loop(self._loop)
        try:
            self._loop.run_forever()
            self._loop.run_until_complete(self._loop.shutdown_asyncgens())
        finally:
            self._loop.close()

    def _do(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the thread and return its result."""
        if not self._thread.is_alive():
            work.close()
            raise UsageError("call this method inside 'with SyncCluster(…) as cluster:'")
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result()
        except KeyboardInterrupt:
            future.cancel()
            raise

    @contextlib.contextmanager
    def _within(self, make: Callable[[], AbstractAsyncContextManager[T]]) -> Generator[T]:
        """An asynchronous context manager, made in the thread, as a plain one."""
        manager, value = self._do(_enter(make))
        try:
            yield value
        except BaseException as error:
            if not self._do(_exit(manager, error)):
                raise
        else:
            self._do(_exit(manager, None))

    def __enter__(self) -> SyncCluster:
        """Start the cluster; raise ``PodwireError`` if it fails to start."""
        self._loop = asyncio.new_event_loop()
        self._thread.start()
        self._stack.callback(self._thread.join)
        self._stack.callback(self._loop.call_soon_threadsafe, self._loop.stop)
        try:
            if self._is_own:
                self._stack.enter_context(self._within(lambda: self._cluster))
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(self, *exc: object) -> None:
        self._has_exited = True
        self._stack.close()

    @property
    def name(self) -> str:
        """The name of the cluster, for ``podwire --name``."""
        return self._cluster.name

    @property
    def kubeconfig(self) -> Path:
        """The path of the cluster's kubeconfig, for ``KUBECONFIG``."""
        return self._cluster.kubeconfig

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of the nodes."""
        return self._cluster.nodes

    @property
    def clients(self) -> tuple[str, ...]:
        """The names of the clients."""
        return self._cluster.clients

    @property
    def routers(self) -> tuple[str, ...]:
        """The names of the routers."""
        return self._cluster.routers

    def topology(self) -> Topology:
        """Return the current topology; see ``Cluster.topology``."""
        return self._do(self._cluster.topology())

    def events(self) -> Generator[Event]:
        """Yield a snapshot, then wait for each change of the topology; see ``Cluster.events``."""
        stream = self._cluster.events()
        try:
            while not self._has_exited and (event := self._do(_next(stream))) is not None:
                yield event
        finally:
            if self._thread.is_alive() and not self._has_exited:
                self._do(_close(stream))

    def apply(self, manifest: Manifest, *, namespace: str = "default") -> list[Object]:
        """Create or update objects, and return them as stored; see ``Cluster.apply``."""
        return self._do(self._cluster.apply(manifest, namespace=namespace))

    def get(self, name: str, *, namespace: str = "default") -> Object:
        """Return the object ``KIND/NAME`` as a dictionary; see ``Cluster.get``."""
        return self._do(self._cluster.get(name, namespace=namespace))

    def delete(self, name: str, *, namespace: str = "default") -> None:
        """Delete the object ``KIND/NAME`` and its dependents; see ``Cluster.delete``."""
        self._do(self._cluster.delete(name, namespace=namespace))

    def wait(
        self,
        name: str,
        condition: str = "ready",
        *,
        namespace: str = "default",
        timeout: float = TIMEOUT_S,
    ) -> Object | None:
        """Wait until an object meets a condition, and return it; see ``Cluster.wait``."""
        return self._do(self._cluster.wait(name, condition, namespace=namespace, timeout=timeout))

    def exec(
        self,
        where: str,
        *argv: str,
        stdin: str = "",
        container: str = "",
        namespace: str = "default",
    ) -> Completed:
        """Run a command in a pod or on a node, and return its result; see ``Cluster.exec``."""
        options = {"stdin": stdin, "container": container, "namespace": namespace}
        return self._do(self._cluster.exec(where, *argv, **options))

    def logs(
        self,
        pod: str,
        *,
        container: str = "",
        previous: bool = False,
        namespace: str = "default",
    ) -> str:
        """Return a container's log; see ``Cluster.logs``."""
        return self._do(
            self._cluster.logs(pod, container=container, previous=previous, namespace=namespace)
        )

    def request(
        self,
        url: str,
        *,
        method: str = "GET",
        pod: str = "client",
        namespace: str = "default",
        **options: Any,
    ) -> Response:
        """Send an HTTP request from inside a pod, and return the ``Response``.

        ``url`` is resolved by cluster DNS, and ``method`` is the HTTP method.  If ``pod`` does not
        exist in ``namespace``, it is created for this request.  ``options`` are passed to
        ``aiohttp.ClientSession.request``, for example ``json``, ``data``, ``headers`` and
        ``timeout``.

        An error status is not an exception.  Raises ``aiohttp.ClientError`` or ``TimeoutError`` if
        the request fails.
        """

        async def ask() -> Response:
            async with (
                self._cluster.session(pod=pod, namespace=namespace) as http,
                http.request(method, url, **options) as answer,
            ):
                return Response(answer.status, answer.headers, await answer.read())

        return self._do(ask())

    def serve(
        self, program: Program, *, name: str, port: int, node: str = "", **options: Any
    ) -> AbstractContextManager[None]:
        """Serve a Python application as a pod during a ``with`` block; see ``Cluster.serve``."""
        return self._within(
            lambda: self._cluster.serve(program, name=name, port=port, node=node, **options)
        )

    @contextlib.contextmanager
    def run(
        self,
        argv: Sequence[str],
        *,
        name: str,
        port: int | None = None,
        node: str = "",
        **options: Any,
    ) -> Generator[SyncProcess]:
        """Run a host command as a pod during a ``with`` block; see ``Cluster.run``.

        The methods of the process and of its pipes block, for example ``process.wait(timeout)``.
        """
        with self._within(
            lambda: self._cluster.run(argv, name=name, port=port, node=node, **options)
        ) as process:
            yield SyncProcess(process, self._do)

    def url(self, service: str, *, port: int = 0, namespace: str = "default") -> str:
        """Return a URL at which host programs reach a Service; see ``Cluster.url``."""
        return self._do(self._cluster.url(service, port=port, namespace=namespace))

    def trace(
        self,
        source: str,
        target: str,
        *,
        udp: bool = False,
        namespace: str = "default",
        insecure: bool = False,
        ip_version: int | None = None,
    ) -> Trace:
        """Probe a target and return the ``Trace``; see ``Cluster.trace``."""
        return self._do(
            self._cluster.trace(
                source,
                target,
                udp=udp,
                namespace=namespace,
                insecure=insecure,
                ip_version=ip_version,
            )
        )

    def trace_matrix(
        self, *, namespace: str = "default", nodes: bool = False, ip_version: int | None = None
    ) -> Matrix:
        """Return who can reach whom; see ``Cluster.trace_matrix``."""
        return self._do(
            self._cluster.trace_matrix(namespace=namespace, nodes=nodes, ip_version=ip_version)
        )

    def diagnose(self) -> list[Finding]:
        """Return the cluster's problems, the most likely cause first; see ``Cluster.diagnose``."""
        return self._do(self._cluster.diagnose())

    def capture(
        self, where: str, interface: str = "eth0", *, namespace: str = "default"
    ) -> AbstractContextManager[list[CapturedPacket]]:
        """Capture an interface's packets during a ``with`` block; see ``Cluster.capture``."""
        return self._within(lambda: self._cluster.capture(where, interface, namespace=namespace))

    def cut(
        self,
        near: str,
        far: str | None = None,
        *,
        one_way: bool = False,
        namespace: str = "default",
    ) -> AbstractContextManager[None]:
        """Partition nodes or pods during a ``with`` block; see ``Cluster.cut``."""
        return self._within(
            lambda: self._cluster.cut(near, far, one_way=one_way, namespace=namespace)
        )

    def impair(
        self, near: str, far: str | None = None, **impairment: Any
    ) -> AbstractContextManager[None]:
        """Degrade a link during a ``with`` block; see ``Cluster.impair``."""
        return self._within(lambda: self._cluster.impair(near, far, **impairment))

    def reset(self, near: str, far: str | None = None, *, namespace: str = "default") -> int:
        """Reset established TCP connections; see ``Cluster.reset``."""
        return self._do(self._cluster.reset(near, far, namespace=namespace))

    def incident(
        self, name: str, nodes: str | None = None, *, probability: float | str = 100
    ) -> AbstractContextManager[None]:
        """Give nodes a kernel bug during a ``with`` block; see ``Cluster.incident``."""
        return self._within(lambda: self._cluster.incident(name, nodes, probability=probability))

    def crash(
        self, machine: str, *, namespace: str = "default", one: bool = False
    ) -> AbstractContextManager[None]:
        """Kill a node, server, program or pod for a ``with`` block; see ``Cluster.crash``."""
        return self._within(lambda: self._cluster.crash(machine, namespace=namespace, one=one))

    def poweroff(self, machine: str) -> AbstractContextManager[None]:
        """Power off a node or server for a ``with`` block; see ``Cluster.poweroff``."""
        return self._within(lambda: self._cluster.poweroff(machine))

    def hang(
        self, machine: str, *, namespace: str = "default", one: bool = False
    ) -> AbstractContextManager[None]:
        """Freeze a node, server, program or pod for a ``with`` block; see ``Cluster.hang``."""
        return self._within(lambda: self._cluster.hang(machine, namespace=namespace, one=one))

    def slow(
        self,
        machine: str,
        *,
        delay: float | str = 0.5,
        namespace: str = "default",
        one: bool = False,
    ) -> AbstractContextManager[None]:
        """Delay responses during a ``with`` block; see ``Cluster.slow``."""
        return self._within(
            lambda: self._cluster.slow(machine, delay=delay, namespace=namespace, one=one)
        )

    def schedule(self, timetable: Timetable) -> AbstractContextManager[None]:
        """Inject scheduled faults during a ``with`` block; see ``Cluster.schedule``."""
        return self._within(lambda: self._cluster.schedule(timetable))

    def chaos(
        self,
        *,
        targets: str | Sequence[str] | None = None,
        faults: str | Sequence[str] | None = None,
        seed: int | None = None,
    ) -> AbstractContextManager[Chaos]:
        """Inject random faults during a ``with`` block; see ``Cluster.chaos``."""
        return self._within(lambda: self._cluster.chaos(targets=targets, faults=faults, seed=seed))

    def sysctl(self, node: str, name: str, value: object) -> AbstractContextManager[None]:
        """Set a node's kernel parameter for a ``with`` block; see ``Cluster.sysctl``."""
        return self._within(lambda: self._cluster.sysctl(node, name, value))

    def mtu(self, node: str, size: int, *, interface: str = "eth0") -> AbstractContextManager[None]:
        """Set the MTU of a node's interface for a ``with`` block; see ``Cluster.mtu``."""
        return self._within(lambda: self._cluster.mtu(node, size, interface=interface))


async def _next(stream: AsyncGenerator[T]) -> T | None:
    return await anext(stream, None)


async def _close(stream: AsyncGenerator[T]) -> None:
    await stream.aclose()


async def _enter(
    make: Callable[[], AbstractAsyncContextManager[T]],
) -> tuple[AbstractAsyncContextManager[T], T]:
    manager = make()
    return manager, await manager.__aenter__()


async def _exit(manager: AbstractAsyncContextManager[Any], error: BaseException | None) -> bool:
    if error is None:
        return bool(await manager.__aexit__(None, None, None))
    return bool(await manager.__aexit__(type(error), error, error.__traceback__))
