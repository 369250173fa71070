"""The methods of ``podwire.Cluster`` that run a test's clients and calls in pods."""

from __future__ import annotations

import contextlib
import functools
import itertools
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from podwire.cluster.client.program_pods import (
    LABEL,
    program_pod,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.pod_references import locate_pod
from podwire.emulator.kube.client.resource import (
    NODES,
    PODS,
    SERVICES,
)
from podwire.testing.advice import advised
from podwire.testing.backends.chosen_network import ChosenNetwork
from podwire.testing.blocks import block
from podwire.testing.cluster_objects import ClusterObjects
from podwire.testing.instances.verdict import Expected
from podwire.testing.serving.call_pods import CallPods, locate
from podwire.testing.serving.calls import bind_call, call_in_pod
from podwire.testing.serving.host_access import Forwarder
from podwire.testing.serving.network.processes import program_names
from podwire.testing.stopped_loops import CheckedConnector
from podwire.testing.unawaited import expecting_retrieval

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence

    import httpx

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.testing.history.recorder import History


RUNNING: Final = "jsonpath={.status.phase}=Running"


class _DefaultName(str):
    """A name that the caller has not chosen."""

    __slots__ = ()


DEFAULT_CLIENT: Final[str] = _DefaultName("client")
DEFAULT_NAMESPACE: Final[str] = _DefaultName("default")


class ClusterPrograms(ClusterObjects):
    """Calls in pods, connections into and out of pods, and the pods that they need."""

    @block
    @contextlib.asynccontextmanager
    async def session(
        self,
        *,
        pod: str = DEFAULT_CLIENT,
        node: str = "",
        namespace: str = "default",
        **options: Any,
    ) -> AsyncGenerator[aiohttp.ClientSession]:
        """Open an ``aiohttp.ClientSession`` in a pod during an ``async with`` block.

        If ``pod`` does not exist, it is created for the block, on ``node`` if one is given.
        ``options`` are passed to ``aiohttp.ClientSession``.

        Raises ``TimeoutError`` if the pod is not ready within 30 seconds.
        """
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(self._chaos.teardown.end)
            pod = await self._client_pod(stack, pod, namespace, node)
            network = self.network(pod, namespace=namespace)
            connector = CheckedConnector(network, self._api.client, self._served)
            session = aiohttp.ClientSession(connector=connector, **options)
            await stack.enter_async_context(session)
            stack.callback(self._chaos.teardown.begin)
            yield session

    async def call[T](
        self,
        function: Callable[..., Awaitable[T]],
        *args: Any,
        pod: str = "",
        node: str = "",
        namespace: str = "default",
        service_account: str = "",
        may_fail: type[BaseException] | tuple[type[BaseException], ...] = (),
        allow_programs: Sequence[str] = (),
    ) -> T:
        """Run the coroutine ``function(*args)`` inside a pod, and return its result.

        As with ``serve``, it runs in this process, and its client libraries use the pod's network.
        Its remaining tasks and connections stop with the call.

        By default, each call gets a new pod with ``service_account``, on ``node`` if one is given.
        ``pod`` names one as for ``exec``, or a replica such as ``deployment/web#1``.  A missing pod
        is created until its last call returns; an existing one must have that account.
        ``may_fail`` and ``allow_programs`` are as for ``serve``.

        Raises the function's exception, and ``PodwireError`` if the pod crashes or is deleted
        first.
        """
        expected = Expected.of(may_fail, "call")
        allowed = program_names(allow_programs)
        bound: Callable[[], Awaitable[T]] = bind_call(function, args)
        wanted = pod or self._free_caller_name(namespace)
        namespace, name = await locate(self._machines, self._api.client, wanted, namespace)
        provide = functools.partial(
            self._client_pod,
            wanted=name,
            namespace=namespace,
            node=node,
            service_account=service_account,
        )
        async with self._call_pods.using((namespace, name), provide):
            running = await self._wait(f"pod/{name}", RUNNING, namespace)
            assert running is not None
            if node and running["spec"]["nodeName"] != self._machines.node_name(node):
                raise UsageError(f"call: pod/{name} exists, but not on {node}; omit pod= or node=")
            account = running["spec"].get("serviceAccountName")
            if service_account and account != service_account:
                raise UsageError(
                    f"call: pod/{name} exists, but has the service account {account!r}; omit pod= "
                    "or service_account="
                )
            watching = self._supervision.watching("call", expected)
            with expecting_retrieval(self._journal), watching as watch:
                return await call_in_pod(
                    self._machines, self._api.client, running, bound, watch, allowed
                )

    @functools.cached_property
    def _call_pods(self) -> CallPods:
        return CallPods()

    def _free_caller_name(self, namespace: str) -> str:
        """Return a name that no other call uses now, and that is the same in a replay."""
        prefix = f"call-{self._machines.run_id}" if self._machines.run_id else "call"
        names = (f"{prefix}-{number}" for number in itertools.count())
        return next(name for name in names if (namespace, name) not in self._chaos.client_pods)

    def history(
        self,
        *,
        unknown: type[Exception] | tuple[type[Exception], ...] = (),
        failed: type[Exception] | tuple[type[Exception], ...] = (),
    ) -> History:
        """Return a new ``History``, which records the operations of clients and finds lost writes.

        Enclose each operation in its ``write`` or ``read``, and end with ``assert_no_lost_writes``.

        ``failed`` lists the exceptions that prove that an operation had no effect, and ``unknown``
        those that leave its outcome open, such as timeouts.  Both are suppressed, and the more
        specific class decides.  Other exceptions count as unknown, but propagate.  ``Exception``
        does not include ``AssertionError``.
        """
        from podwire.testing.history.recorder import History

        return History(self._journal, unknown, failed)

    async def _client_pod(
        self,
        stack: contextlib.AsyncExitStack,
        wanted: str,
        namespace: str,
        node: str,
        service_account: str = "",
    ) -> str:
        """Find a session's pod, or create it until ``stack`` closes; return its name."""
        name, run_id = str(wanted), self._machines.run_id
        may_rename = bool(run_id) and wanted is DEFAULT_CLIENT
        self._chaos.client_pods.append((namespace, name))
        stack.callback(self._chaos.client_pods.remove, (namespace, name))
        if (found := await self._find(PODS, namespace, name)) is None:
            if name in self.nodes and not node and wanted is not DEFAULT_CLIENT:
                raise UsageError(
                    f"pod={name!r} is the name of a node, but would create a pod that can run on "
                    f"any node; pass node={name!r} instead"
                )
            new = self._pod(name, namespace, node or self._chaos.spared_node, service_account)
            try:
                await stack.enter_async_context(new)
            except ApiError as error:
                if not (may_rename and error.is_already_exists):
                    raise
            else:
                return name
        elif await self._machines.owns(self._api.client, found):
            return name
        elif not may_rename:
            if node and found["spec"].get("nodeName") != self._machines.node_name(node):
                raise UsageError(
                    f"pod/{name} already exists in the attached cluster, but not on {node}; pass "
                    "another pod=, or omit node="
                )
            return name
        return await self._client_pod(stack, f"{name}-{run_id}", namespace, node, service_account)

    def network(self, pod: str, *, namespace: str = "default") -> AsyncioNetwork:
        """Return the network of ``pod``, for opening sockets inside it.

        The result has asyncio's functions, such as ``open_connection`` and ``create_server``.  If
        ``pod`` is a workload, Service or selector, each socket chooses one of its pods.  The
        functions raise ``ApiError`` if the pod does not exist.
        """
        return self._network(pod, namespace, [])

    def _network(self, name: str, namespace: str, chosen: list[tuple[str, str]]) -> AsyncioNetwork:
        """Return the network of the pod that a name means, and add that pod to ``chosen``."""
        client = self._api.client
        if not any(each in name for each in "/=!("):
            chosen.append((namespace, name))
            return self._machines.network(client, namespace, name)

        async def choose() -> AsyncioNetwork:
            if (found := await locate_pod(client, name, namespace)) not in chosen:
                chosen.append(found)
            return self._machines.network(client, *found)

        return ChosenNetwork(choose)

    def httpx_transport(self, pod: str, *, namespace: str = "default") -> httpx.AsyncHTTPTransport:
        """Return a transport for ``httpx.AsyncClient`` that sends requests from inside a pod.

        ``pod`` is named as for ``network``, and must already exist in ``namespace``.  Raises
        ``ImportError`` if httpx is not installed.
        """
        from podwire.testing.serving.httpx_client import pod_transport

        return pod_transport(self._network(pod, namespace, self._chaos.client_pods))

    async def kr8s(self) -> Any:
        """Return a ``kr8s.asyncio.Api`` that is connected to this cluster.

        Raises ``UsageError`` if kr8s is not installed, or in virtual time.
        """
        from podwire.testing.serving.clients import kr8s_client

        await self._let_dns_start()
        return await kr8s_client(self.kubeconfig)

    async def api_client(self) -> Any:
        """Return a kubernetes_asyncio ``ApiClient`` that is connected to this cluster.

        The caller closes it: ``async with await cluster.api_client() as api:``.  Raises
        ``UsageError`` if kubernetes_asyncio is not installed, or in virtual time.
        """
        from podwire.testing.serving.clients import official_client

        await self._let_dns_start()
        return await official_client(self.kubeconfig)

    async def url(self, service: str, *, port: int = 0, namespace: str = "default") -> str:
        """Return a loopback URL at which host programs, including browsers, reach a Service.

        ``service`` is looked up in ``namespace``.  ``port`` selects one of its ports (default: the
        first).  The URL works until the current event loop is closed, also for blocking clients.
        A blocking client must run in a thread if code from ``serve`` handles its request.
        Other users of the host are rejected, unless the cluster file has ``open: true`` or an
        attached cluster was started with ``--open``.

        The host accepts each connection first, so ``connect()`` to this address succeeds even
        during a cut or a crash, and only later reads and writes fail.  To test connect timeouts
        and refusals, run the client in a pod with ``call`` or ``run``, and use the Service's name.

        Raises ``ApiError`` if the Service does not exist, and ``UsageError`` if it has no cluster
        IP or no such port, or in virtual time.
        """
        async with advised(self._api, namespace):
            found = await self._api.client.get(SERVICES, namespace, service)
        address, ports = found["spec"].get("clusterIP"), found["spec"].get("ports") or ()
        chosen = next((each for each in ports if port in (0, each["port"])), None)
        if chosen is None or not address or address == "None":
            wanted = f"port {port}" if port else "ports"
            raise UsageError(f"service/{service} has no cluster IP, or no {wanted}")
        servers, key = self._connection.servers, (str(address), int(chosen["port"]))
        if key not in servers:
            network, name = self._machines.host_network(), f"{service}.{namespace}"
            is_open = self._machines.initial_status.get("open", False)
            servers[key] = Forwarder(network, *key, name, is_open=is_open)
        scheme = "https" if 443 in (chosen["port"], chosen.get("targetPort")) else "http"
        return f"{scheme}://127.0.0.1:{servers[key].port}"

    async def _find(self, resource: Resource, namespace: str, name: str) -> Object | None:
        try:
            return await self._api.client.get(resource, namespace, name)
        except ApiError as error:
            if not error.is_not_found:
                raise
            return None

    @contextlib.asynccontextmanager
    async def _pod(
        self, name: str, namespace: str, node: str, service_account: str = ""
    ) -> AsyncGenerator[None]:
        """A running pod for a program of this process, which can resolve names."""
        node = await self._prepare_pod(node)
        pod = program_pod(name, namespace, {LABEL: name}, node)
        if service_account:
            pod["spec"]["serviceAccountName"] = service_account
        async with advised(self._api, namespace):
            await self._api.client.create(PODS, pod)
        try:
            await self._wait(f"pod/{name}", "ready", namespace)
            yield
        finally:
            await self._remove(PODS, namespace, name)

    async def _prepare_pod(self, node: str) -> str:
        """Wait until new pods can resolve names; return the name of the Node object of ``node``."""
        if self.has_dns and not self._dns_answers:
            await self._until_dns()
            self._dns_answers = True
        if node:
            node = self._machines.node_name(node)
            async with advised(self._api, "default"):
                await self._api.client.get(NODES, "", node)  # raises if there is none
        return node

    def _skips_deletion(self) -> bool:
        return self._is_stopping or self._chaos.skips_deletion()

    async def _remove(self, resource: Resource, namespace: str, name: str) -> None:
        if self._skips_deletion():
            return
        with contextlib.suppress(ApiError):
            await self._api.client.delete(resource, namespace, name, grace_period_s=0)
