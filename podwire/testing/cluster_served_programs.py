"""``Cluster.serve``: Python code as the containers of pods."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.cluster.client.program_pods import (
    LABEL,
    target_port,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.meta import is_deleting, pod_ips, service_versions
from podwire.emulator.kube.client.resource import (
    PODS,
    REPLICASETS,
    SERVICEACCOUNTS,
    SERVICES,
)
from podwire.testing.advice import advised, state_of_pods
from podwire.testing.blocks import block
from podwire.testing.cluster_objects import TIMEOUT_S
from podwire.testing.cluster_programs import DEFAULT_NAMESPACE, RUNNING, ClusterPrograms
from podwire.testing.instances.verdict import Expected
from podwire.testing.serving.arguments import without_pytests_arguments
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
from podwire.testing.watches import time_limit, until, until_served

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncGenerator, Callable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.serving.images.block import ImageBlock
    from podwire.testing.serving.programs import Program
    from podwire.testing.serving.supervision import Watch


GRACE_PERIOD_S: Final = 30


class _Served(NamedTuple):
    """The code of a ``serve`` block; ``create`` takes a port, a pod and a container."""

    program: Program
    create: Callable[[int | None, Object, str], Replica]
    watch: Watch


class ClusterServedPrograms(ClusterPrograms):
    """Python code that runs as pods."""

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

        ``program`` is an aiohttp, ASGI or WSGI application, ``async def handler(reader, writer)``,
        or a function without arguments: a factory, a worker, or a main function that listens on
        ``port``.  If you name it with a string such as ``"shop.main:app"``, each container imports
        its own copy of your modules and of the libraries in ``separate``.  An object shares its
        modules instead, and needs ``shared=True`` if its replicas or restarts change their
        variables.  An aiohttp application object runs in only one pod; for more, pass its factory.

        With ``image``, such as ``"shop"`` or ``"shop:v2"``, the code runs in that image's
        containers: in all namespaces, unless you pass ``namespace`` or ``container``.  Your own
        manifests supply everything else.

        Otherwise, the pod and its Service are called ``name``, and the block starts when all nodes
        can reach ``port``.  The Service is created unless it exists.  With ``replicas``, the pods
        are ``NAME-0``, ``NAME-1`` and so on, spread over the nodes.  ``node`` pins them to a node,
        and ``kind`` selects a workload that creates and replaces them.  The code has the in-cluster
        configuration of ``service_account``.  A deleted pod gets SIGTERM after ``pre_stop``
        seconds, and SIGKILL after ``grace_period`` seconds.  ``tls`` is the server's context, which
        webhooks need.

        The end of the block raises the code's failed assertions, rejected calls and error exits,
        except for the exception classes and exit codes in ``may_fail``.  The code may start only
        the host programs in ``allow_programs``.

        Raises the error of a failed startup, and ``ApiError`` if a pod already exists.  Raises
        ``TimeoutError`` if a pod is not reachable within 30 seconds, or if a function neither
        returns nor listens within ``startup_timeout`` seconds: by default 15 minutes, or 3 hours in
        virtual time.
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
