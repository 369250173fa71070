"""The methods of ``podwire.Cluster`` that run a test's programs and clients in pods."""

from __future__ import annotations

import contextlib
import functools
import itertools
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

import aiohttp

from podwire.cluster.client.program_pods import (
    LABEL,
    program_pod,
    target_port,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.meta import is_deleting, pod_ips, service_versions
from podwire.emulator.kube.client.pod_references import locate_pod
from podwire.emulator.kube.client.resource import (
    NODES,
    PODS,
    REPLICASETS,
    SERVICEACCOUNTS,
    SERVICES,
)
from podwire.testing.advice import advised, state_of_pods
from podwire.testing.backends.chosen_network import ChosenNetwork
from podwire.testing.blocks import block
from podwire.testing.cluster_objects import TIMEOUT_S, ClusterObjects
from podwire.testing.instances.verdict import Expected
from podwire.testing.serving.arguments import without_pytests_arguments
from podwire.testing.serving.call_pods import CallPods, locate
from podwire.testing.serving.calls import bind_call, call_in_pod
from podwire.testing.serving.host_access import Forwarder
from podwire.testing.serving.host_health import last_output
from podwire.testing.serving.images.block import check_name, reject_with_image
from podwire.testing.serving.images.pods import port_of
from podwire.testing.serving.manifests import RESOURCES, WORKLOAD_LABEL, Manifests
from podwire.testing.serving.modules.import_string import separate_modules
from podwire.testing.serving.modules.shared_state import checking_shared_state
from podwire.testing.serving.network.hooks import intercepting
from podwire.testing.serving.network.processes import program_names
from podwire.testing.serving.process import check_startup_timeout
from podwire.testing.serving.programs import check_program
from podwire.testing.serving.replica import Replica
from podwire.testing.serving.replicas import Replicas, is_running
from podwire.testing.stopped_loops import CheckedConnector
from podwire.testing.unawaited import expecting_retrieval
from podwire.testing.watches import time_limit, until, until_served

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence

    import httpx

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.testing.history.recorder import History
    from podwire.testing.serving.images.block import ImageBlock
    from podwire.testing.serving.programs import Program
    from podwire.testing.serving.supervision import Watch


RUNNING: Final = "jsonpath={.status.phase}=Running"
GRACE_PERIOD_S: Final = 30


class _DefaultName(str):
    """A name that the caller has not chosen."""

    __slots__ = ()


DEFAULT_CLIENT: Final[str] = _DefaultName("client")
DEFAULT_NAMESPACE: Final[str] = _DefaultName("default")


class _Served(NamedTuple):
    """The code of a ``serve`` block; ``create`` takes a port, a pod and a container."""

    program: Program
    create: Callable[[int | None, Object, str], Replica]
    watch: Watch


class ClusterPrograms(ClusterObjects):
    """Programs that run as pods, and connections into and out of pods."""

    @block
    @contextlib.asynccontextmanager
    async def serve(
        self,
        program: Program,
        *,
        name: str = "",
        image: str = "",
        container: str = "",
        port: int | None = None,
        node: str = "",
        namespace: str = DEFAULT_NAMESPACE,
        tls: ssl.SSLContext | None = None,
        replicas: int | None = None,
        kind: Literal["Pod", "Deployment", "StatefulSet"] = "Pod",
        grace_period: int = GRACE_PERIOD_S,
        pre_stop: int = 0,
        service_account: str = "",
        startup_timeout: float | None = None,
        may_fail: type[BaseException] | int | tuple[type[BaseException] | int, ...] = (),
        allow_programs: Sequence[str] = (),
        shared: bool = False,
        separate: Sequence[str] = (),
    ) -> AsyncGenerator[None]:
        """Run Python code as a pod, usually behind a Service, during an ``async with`` block.

        A string such as ``"shop.main:app"`` names the program, and each start of a container
        imports the project's modules again, and the libraries in ``separate``.  An object shares
        its modules with the test.  If its replicas or restarts share a module's dict, list or set
        that it changes, the end of the block raises ``UsageError``, unless ``shared`` is true.

        ``program`` is an aiohttp, ASGI or WSGI application, ``async def handler(reader, writer)``,
        or a function without arguments, which is called for each replica and each restart.  It
        returns one of these, listens on ``port`` itself, or is a worker without a ``port``.  The
        code runs in this process, and stops, freezes and restarts with its pod.

        With ``image``, such as ``"shop"`` or ``"shop:v2"``, the code runs in every container of
        that image, in any registry, and your own manifests supply all else.  ``container``
        (``NAME`` or ``WORKLOAD/NAME``) and ``namespace`` narrow that down.  An application listens
        on its container's first port, or on ``port``; 0 means none.  The block starts immediately,
        and raises ``UsageError`` at its end if no pod has used the code.

        Otherwise, ``name`` names both the pod and the Service in ``namespace``, and ``port`` is the
        Service's port.  The Service is created unless it exists.  With ``replicas``, the pods are
        ``NAME-0``, ``NAME-1`` and so on, spread over the nodes.  ``node`` pins the pods to a node;
        by default the scheduler chooses.  ``tls`` is a server-side ``ssl.SSLContext``, which
        webhooks and extension API servers need.

        With another ``kind``, that workload creates and replaces the pods.  A deleted pod gets
        SIGTERM after ``pre_stop`` seconds, and SIGKILL after ``grace_period`` seconds.  The code
        has the in-cluster configuration of ``service_account``.

        The end of the block raises a failed assertion of the code, a rejected call, and an exit
        with an error.  ``may_fail`` permits such failures: it is an exception class, an exit code,
        or a tuple of these.  The code may start only the host's programs in ``allow_programs``,
        such as ``["git"]``.  They run outside the pod, without a kubeconfig.

        The block starts when all nodes can reach the application.  Raises the error of a failed
        startup, ``UsageError`` for an unsupported ``program`` or if native code listens on
        ``port``, ``ApiError`` if a pod already exists, and ``TimeoutError`` if a pod is not
        reachable within 30 seconds, or if a function neither returns nor listens within
        ``startup_timeout`` seconds: by default 15 minutes, or 3 hours in virtual time.
        """
        expected = Expected.of(may_fail, "serve")
        allowed = program_names(allow_programs)
        check_startup_timeout(startup_timeout)

        def create(listening: int | None, pod: Object, in_container: str) -> Replica:
            return Replica(
                program,
                (listening, tls),
                self._machines,
                self._api.client,
                pod,
                in_container,
                startup_timeout_s=startup_timeout,
                allowed_programs=allowed,
            )

        if image:
            described = {
                "name": name,
                "node": node,
                "replicas": replicas is not None,
                "kind": kind != "Pod",
                "grace_period": grace_period != GRACE_PERIOD_S,
                "pre_stop": pre_stop,
                "service_account": service_account,
            }
            image_block = self._image_block("serve", image, container, namespace, port, described)
            check_program(program, 1 if port is None else port or None, overlaps=True)
            start = functools.partial(self._serve_in_image, image_block, port)
        else:
            check_name("serve", name, container=container)
            wanted = Manifests(
                kind, name, str(namespace), port, replicas, grace_period, pre_stop, service_account
            )
            check_program(program, port, overlaps=(replicas or 1) > 1 or kind == "Deployment")
            if service_account and kind != "Pod":  # only its controller would see the error
                async with advised(self._api, namespace):
                    await self._api.client.get(SERVICEACCOUNTS, namespace, service_account)
            start = functools.partial(self._serve_in_new_pods, wanted, node)
        async with contextlib.AsyncExitStack() as stack:
            watch = stack.enter_context(self._supervision.watching("serve", expected))
            stack.enter_context(checking_shared_state(program, watch, is_intended=shared))
            stack.enter_context(separate_modules(program, separate))
            if image or isinstance(program, str):
                stack.enter_context(without_pytests_arguments())
            stack.callback(self._chaos.teardown.end)
            await start(stack, _Served(program, create, watch))
            stack.enter_context(self._machines.with_delays())
            await stack.enter_async_context(self._supervision.running(watch, self._last_output))
            stack.callback(self._chaos.teardown.begin)
            yield

    async def _serve_in_new_pods(
        self, wanted: Manifests, node: str, stack: contextlib.AsyncExitStack, code: _Served
    ) -> None:
        """Create the Service and the pods, and wait until all nodes reach the code."""
        name, namespace, port = wanted.name, wanted.namespace, wanted.port
        await self._check_name_is_free(name, namespace)
        service = await self._service_for(stack, wanted)
        spec = {} if service is None else service["spec"]
        labels = spec.get("selector") or {LABEL: name}
        objects = wanted.objects(labels, await self._prepare_pod(node))
        pods, later = await self._create_pods(stack, objects)
        # Peers look each other up when they start, and DNS would cache a missing name.
        for pod in pods if spec.get("publishNotReadyAddresses") else ():
            await self._until_forwarded(name, namespace, pod["metadata"]["name"], pod_ips(pod))
        listening = target_port(service, port) if service and port else None
        served = await self._start_replicas(stack, code, pods, lambda *_: listening)
        if later is not None:
            served.containers.follow(later, lambda pod: [""] if is_running(pod) else [])
        for pod in pods:
            own = pod["metadata"]["name"]
            if port is None or later is not None:
                await self.wait(f"pod/{own}", namespace=namespace)
            if port is not None:
                await self._until_forwarded(name, namespace, own, pod_ips(pod))
                served.check_servable()

    async def _serve_in_image(
        self, block: ImageBlock, port: int | None, stack: contextlib.AsyncExitStack, code: _Served
    ) -> None:
        """Run the code in the containers that the block selects, now and later."""
        await self._apply_image_block(stack, block)
        served = await self._start_replicas(stack, code, [], functools.partial(port_of, given=port))
        block.follow(served.containers, self._api.client)

    async def _start_replicas(
        self,
        stack: contextlib.AsyncExitStack,
        code: _Served,
        pods: Sequence[Object],
        port_in: Callable[[Object, str], int | None],
    ) -> Replicas:
        def create(pod: Object, container: str) -> Replica:
            return code.create(port_in(pod, container), pod, container)

        stack.enter_context(intercepting(self._api.client.config.server))
        served = Replicas(code.program, create, self._served, code.watch)
        await stack.enter_async_context(served.running(pods))
        return served

    def _image_block(
        self,
        method: str,
        image: str,
        container: str,
        namespace: str,
        port: int | None,
        described: Mapping[str, object],
    ) -> ImageBlock:
        """Check the arguments; ``described`` has those that describe a pod, and must be false."""
        reject_with_image(method, described, port)
        # In an attached cluster, the other namespaces may be those of other people.
        is_everywhere = namespace is DEFAULT_NAMESPACE and not self._machines.run_id
        scope = "" if is_everywhere else str(namespace)
        return self._image_blocks.create(self._machines, method, image, container, scope)

    async def _apply_image_block(self, stack: contextlib.AsyncExitStack, block: ImageBlock) -> None:
        await self._let_dns_start()
        await stack.enter_async_context(
            self._image_blocks.applied(
                block, self._machines, self._api.client, self._skips_deletion
            )
        )

    async def _last_output(self, namespace: str, pod: str) -> str:
        return await last_output(self._machines, self._api.client, namespace, pod)

    async def _check_name_is_free(self, name: str, namespace: str) -> None:
        """Raise UsageError if a program would share traffic with an attached cluster's pods."""
        if not self._machines.run_id:
            return
        client = self._api.client
        service = await self._find(SERVICES, namespace, name)
        labels = (service["spec"].get("selector") if service else None) or {LABEL: name}
        for pod in (await client.list(PODS, namespace)).items:
            is_selected = labels.items() <= (pod["metadata"].get("labels") or {}).items()
            collides = name_of(pod) == name or (is_selected and not is_deleting(pod))
            if collides and not await self._machines.owns(client, pod):
                raise UsageError(
                    f"the name {name!r} is in use in the attached cluster, by pod/{name_of(pod)}, "
                    "which this run did not create; pass another name= or namespace="
                )

    async def _service_for(
        self, stack: contextlib.AsyncExitStack, wanted: Manifests
    ) -> Object | None:
        """Return the existing Service, or create the wanted one, if any, until ``stack`` closes."""
        namespace, name = wanted.namespace, wanted.name
        service = await self._find(SERVICES, namespace, name)
        if service is None and (new := wanted.service()) is not None:
            service = await self._api.client.create(SERVICES, new)
            stack.push_async_callback(self._remove, SERVICES, namespace, name)
        return service

    async def _create_pods(
        self, stack: contextlib.AsyncExitStack, objects: Sequence[Object]
    ) -> tuple[list[Object], Informer | None]:
        """Create pods or a workload until ``stack`` closes.

        Returns the running pods, and an informer for a workload's later ones.
        """
        client, resource = self._api.client, RESOURCES[objects[0]["kind"]]
        keys = [(each["metadata"]["namespace"], each["metadata"]["name"]) for each in objects]
        namespace, name = keys[0]
        selector = f"{WORKLOAD_LABEL}={name}"
        for new, key in zip(objects, keys, strict=True):
            async with advised(self._api, namespace):
                await client.create(resource, new)
            if resource != PODS:
                stack.push_async_callback(self._remove_dependents, namespace, selector)
            stack.push_async_callback(self._remove, resource, *key)
        if resource == PODS:
            waits = (self.wait(f"pod/{pod}", RUNNING, namespace=namespace) for _, pod in keys)
            return [pod for wait in waits if (pod := await wait)], None

        def are_running(pods: dict[str, Object]) -> bool:
            is_complete = len(pods) == objects[0]["spec"]["replicas"]
            return is_complete and all(map(is_running, pods.values()))

        missing = f"the pods of {resource.kind.lower()}/{name} did not start"
        state = functools.partial(state_of_pods, self._api, namespace, labels=selector)
        async with time_limit(TIMEOUT_S, missing, "see cluster.diagnose()", state):
            pods = await until(client, PODS, namespace, are_running, labels=selector)
        later = Informer(client, PODS, namespace=namespace, label_selector=selector)
        return [*pods.values()], later

    async def _remove_dependents(self, namespace: str, selector: str) -> None:
        """Delete a workload's pods immediately; the garbage collector grants a grace period."""
        for resource in () if self._is_stopping else (REPLICASETS, PODS):
            found = await self._api.client.list(resource, namespace, label_selector=selector)
            for each in found.items:
                await self._remove(resource, namespace, each["metadata"]["name"])

    async def _until_forwarded(
        self, name: str, namespace: str, pod: str, ips: Sequence[str]
    ) -> None:
        """Wait until all nodes send traffic for a Service to a pod, in each of its families."""
        client = self._api.client
        missing = f"service/{name}: not all nodes forward its traffic to pod/{pod}"
        advice = "cluster.topology() shows nodes and faults"
        state = functools.partial(state_of_pods, self._api, namespace, name=pod)
        async with time_limit(TIMEOUT_S, missing, advice, state):
            versions = service_versions(await client.get(SERVICES, namespace, name))
            for address in ips:
                if len(ips) == 1 or (6 if ":" in address else 4) in versions:
                    await until_served(client, self._machines, namespace, name, address)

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
        """Open an ``aiohttp.ClientSession`` that sends its requests from inside a pod.

        Use it with ``async with``.  If ``pod`` does not exist in ``namespace``, it is created for
        the duration of the block, on ``node`` if one is given.  ``options`` are passed to
        ``aiohttp.ClientSession``.  In an attached cluster, the default name gets a suffix if
        somebody else's pod has it.

        Raises ``ApiError`` if the pod cannot be created, and ``TimeoutError`` if it is not ready
        within 30 seconds.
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
        """Run a coroutine function once inside a pod, and return its result.

        ``function`` receives ``args``.  As with ``serve``, it runs in this process, and its client
        libraries use the pod's network.  Its remaining tasks and connections stop with the call.

        By default, each call gets a new pod in ``namespace``, on ``node`` if one is given.  ``pod``
        names one as for ``exec``, or a replica such as ``deployment/web#1``.  A missing pod is
        created until its last call returns.  ``chaos`` treats it like the pod of a session.  The
        function has the in-cluster configuration of the pod's account.  A new pod gets
        ``service_account``, and an existing one must have it.

        Raises the function's exception, ``UsageError`` if it is not a coroutine function, and
        ``PodwireError`` if the pod crashes or is deleted before the function returns.  Also raises
        a rejected call that the function has caught, and a failed assertion of its tasks and
        threads, unless ``may_fail`` names that exception.  ``allow_programs`` is the same as for
        ``serve``.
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

        ``failed`` lists the exceptions that prove that an operation had no effect, and ``unknown``
        those that leave its outcome open, such as timeouts.  Both are suppressed, and the more
        specific class decides.  Any other exception also leaves the outcome unknown, but
        propagates.  ``Exception`` does not include ``AssertionError``.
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
        """Return the network of ``pod`` in ``namespace``, for opening sockets inside that pod.

        The result has asyncio's functions, such as ``open_connection``, ``create_server`` and
        ``create_datagram_endpoint``.  They raise ``ApiError`` if the pod does not exist.  A
        workload, Service or selector is accepted as for ``exec``; each socket then chooses a pod.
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
