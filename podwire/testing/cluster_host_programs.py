"""``Cluster.run``: host programs as the containers of pods."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import functools
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, overload

from podwire.cluster.client.program_pods import (
    LABEL,
    Pod,
    host_program_pod,
    program_pod,
    target_port,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.real_time import require_linux
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.testing.advice import advised, state_of_pods
from podwire.testing.backends.processes import RealTime
from podwire.testing.blocks import block, check_switches
from podwire.testing.cluster_objects import TIMEOUT_S
from podwire.testing.cluster_programs import DEFAULT_NAMESPACE
from podwire.testing.cluster_served_programs import ClusterServedPrograms
from podwire.testing.instances.verdict import Expected
from podwire.testing.known_exits import ObservedProcess
from podwire.testing.observer import shared_directories
from podwire.testing.serving import host_programs
from podwire.testing.serving.calls import bind_call
from podwire.testing.serving.followed_containers import FollowedContainers
from podwire.testing.serving.host_health import HostProgram, HostRecord, showing_output
from podwire.testing.serving.host_replicas import (
    REPLICA_LABEL,
    create_replicas,
    replica_names,
    replica_service,
)
from podwire.testing.serving.images.block import check_name
from podwire.testing.serving.images.kept import KeptProgram
from podwire.testing.serving.images.pods import port_of, restarts_after_error
from podwire.testing.serving.manifests import spreading
from podwire.testing.serving.network.processes import program_names
from podwire.testing.serving.process import check_startup_timeout
from podwire.testing.watches import all_of, time_limit

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.testing.serving.host_replicas import Replica
    from podwire.testing.serving.images.block import ImageBlock


class _Backend(NamedTuple):
    """What a Service requires of its pods."""

    labels: dict[str, str]
    ports: Sequence[int] = ()
    # The port on which the program must listen, and the one that its readiness probe checks.
    port: int | None = None
    ready_port: int | None = None


def _concurrent_stacks(
    stack: contextlib.AsyncExitStack, count: int
) -> list[contextlib.AsyncExitStack]:
    """Return stacks that ``stack`` closes concurrently, since a replica may wait for its peers."""
    stacks = [contextlib.AsyncExitStack() for _ in range(count)]
    stack.push_async_callback(lambda: all_of(*(each.aclose() for each in stacks)))
    return stacks


def _pod_template(pod: Object, backend: _Backend, account: str, *, restarts: bool) -> Object:
    template = host_program_pod(pod, backend.ready_port, account)
    # Without restarts, a program that exits successfully completes its pod.
    template["spec"]["restartPolicy"] = "Always" if restarts else "OnFailure"
    return template


def _checked_commands(
    argv: Sequence[str] | Callable[[Replica], Sequence[str]],
    members: Sequence[Replica],
    options: dict[str, Any],
) -> list[Sequence[str]]:
    commands = [argv(member) if callable(argv) else argv for member in members]
    for command in commands:
        host_programs.check_command(command, options)
    return commands


class ClusterHostPrograms(ClusterServedPrograms):
    """Host commands that run as pods."""

    @overload
    def run(
        self,
        argv: Sequence[str],
        *,
        image: str,
        container: str = "",
        port: int | None = None,
        namespace: str = DEFAULT_NAMESPACE,
        may_fail: int | tuple[int, ...] = (),
        allow_programs: Sequence[str] = (),
        **options: Any,
    ) -> AbstractAsyncContextManager[None]: ...

    @overload
    def run(
        self,
        argv: Sequence[str] | Callable[[Replica], Sequence[str]],
        *,
        name: str,
        port: int | None = None,
        ports: Sequence[int] = (),
        node: str = "",
        namespace: str = "default",
        service_account: str = "",
        replicas: None = None,
        ready: Callable[[Replica], Awaitable[object]] | None = None,
        restart: bool = False,
        startup_timeout: float | None = None,
        may_fail: int | tuple[int, ...] = (),
        **options: Any,
    ) -> AbstractAsyncContextManager[asyncio.subprocess.Process]: ...

    @overload
    def run(
        self,
        argv: Sequence[str] | Callable[[Replica], Sequence[str]],
        *,
        name: str,
        port: int | None = None,
        ports: Sequence[int] = (),
        node: str = "",
        namespace: str = "default",
        service_account: str = "",
        replicas: int,
        ready: Callable[[Replica], Awaitable[object]] | None = None,
        restart: bool = False,
        startup_timeout: float | None = None,
        may_fail: int | tuple[int, ...] = (),
        **options: Any,
    ) -> AbstractAsyncContextManager[dict[str, asyncio.subprocess.Process]]: ...

    @block
    @contextlib.asynccontextmanager
    async def run(
        self,
        argv: Sequence[str] | Callable[[Replica], Sequence[str]],
        *,
        name: str = "",
        image: str = "",
        container: str = "",
        port: int | None = None,
        ports: Sequence[int] = (),
        node: str = "",
        namespace: str = DEFAULT_NAMESPACE,
        service_account: str = "",
        replicas: int | None = None,
        ready: Callable[[Replica], Awaitable[object]] | None = None,
        restart: bool = False,
        startup_timeout: float | None = None,
        may_fail: int | tuple[int, ...] = (),
        allow_programs: Sequence[str] = (),
        **options: Any,
    ) -> AsyncGenerator[asyncio.subprocess.Process | dict[str, asyncio.subprocess.Process] | None]:
        """Run a host command as a pod during an ``async with`` block, in real time.

        ``argv`` is the command, or a function that is called once for each ``Replica`` and returns
        its command.  ``options``, such as ``cwd``, ``env`` and ``stdout``, are passed to
        ``asyncio.create_subprocess_exec``; ``logs`` shows the output in any case.  With
        ``restart=True``, a command that exits starts again after a second.

        With ``port``, the pod has a Service, and the block starts when all nodes can reach it.
        ``ports`` are further ports, which are not waited for.  The block also waits until the
        coroutine function ``ready``, called in each pod with its ``Replica``, returns a true value.

        The other arguments are as for ``serve``.  With ``image``, probes and hooks can run the host
        programs in ``allow_programs``, and the container's variables override ``env``.  To override
        one of those, begin ``argv`` with ``"env", "NAME=VALUE"``.

        The block receives an ``asyncio.subprocess.Process``, which stays valid across restarts and
        is terminated when the block exits.  With ``replicas``, which start concurrently, it
        receives the processes by pod name, and with ``image``, None.  The end of the block raises
        ``AssertionError`` for an error exit that is neither awaited nor in ``may_fail``.

        Raises ``UsageError`` if the command does not exist, ``PodwireError`` if it exits before it
        is ready, and ``TimeoutError`` after ``startup_timeout`` seconds (default 30).
        """
        if not isinstance(self._machines, RealTime):
            raise UsageError("host programs cannot run in virtual time")
        require_linux("Cluster.run()")
        check_switches(restart=restart)
        check_startup_timeout(startup_timeout)
        expected = Expected.of(may_fail, "run")
        if image:
            described = {
                "name": name,
                "ports": ports,
                "node": node,
                "service_account": service_account,
                "replicas": replicas is not None,
                "ready": ready,
                "restart": restart,
                "startup_timeout": startup_timeout,
            }
            image_block = self._image_block("run", image, container, namespace, port, described)
            allowed = sorted(program_names(allow_programs))
            async with self._run_in_image(image_block, argv, port, expected, allowed, options):
                yield None
            return
        check_name("run", name, container=container, allow_programs=allow_programs)
        names, namespace = replica_names(name, replicas), str(namespace)
        async with contextlib.AsyncExitStack() as stack:
            root = stack.enter_context(tempfile.TemporaryDirectory(prefix="podwire-run-"))
            watch = stack.enter_context(self._supervision.watching("run", expected))
            members = create_replicas(names, Path(root))
            commands = _checked_commands(argv, members, options)
            await self._check_name_is_free(name, namespace)

            backend = await self._expose(stack, name, namespace, port, ports, bool(replicas))
            template = program_pod(name, namespace, backend.labels, await self._prepare_pod(node))
            template = _pod_template(template, backend, service_account, restarts=restart)
            if replicas:
                pods = await self._replica_pods(stack, template, names, backend.ports)
            else:
                pods = [await self._program_pod(stack, template)]

            keepers = _concurrent_stacks(stack, len(pods))
            programs = []
            for member, pod, command, keeper in zip(members, pods, commands, keepers, strict=True):
                run_log = Path(root, f".{pod.name}.runs")
                kept = host_programs.kept(pod, command, run_log, restarts=bool(restart), **options)
                process = await keeper.enter_async_context(kept)
                program = HostProgram(
                    pod=pod,
                    command=command[0],
                    process=process,
                    handle=ObservedProcess(process),
                    port=backend.port,
                    ready=None if ready is None else bind_call(ready, [member]),
                    restarts=restart,
                    limit_s=startup_timeout or TIMEOUT_S,
                    run_log=run_log,
                    supervision=self._supervision,
                )
                programs.append(program)
            await self._register(stack, programs, name if backend.ports else "")
            for program in programs:
                watch.add(HostRecord(program, self._machines, self._api.client))
            await stack.enter_async_context(self._supervision.running(watch, self._last_output))
            processes: dict[str, asyncio.subprocess.Process] = {
                program.pod.name: program.handle for program in programs
            }
            yield processes if replicas else processes[name]

    @contextlib.asynccontextmanager
    async def _run_in_image(
        self,
        block: ImageBlock,
        argv: Any,
        port: int | None,
        expected: Expected,
        allowed: Sequence[str],
        options: Mapping[str, Any],
    ) -> AsyncGenerator[None]:
        """Run a command in the containers that a block selects, now and later."""
        host_programs.check_command(argv, options)
        if self._machines.run_id:  # the nodes may be in containers, or on other machines
            await self._check_a_node_is_joinable(block)

        def create(pod: Object, container: str) -> KeptProgram:
            namespace, name, uid = namespace_of(pod), name_of(pod), pod["metadata"]["uid"]
            kept = Pod(
                self.name,
                namespace,
                name,
                uid,
                container=container,
                rule=block.rule.name,
                programs=allowed,
                shared=shared_directories(),
            )
            place = namespace, name, pod["spec"]["nodeName"], container
            network = self._machines.network(self._api.client, *place)
            run_log, listening = Path(root, f"{uid}.{container}"), port_of(pod, container, port)
            program = KeptProgram(kept, argv, options, run_log, network, listening)
            program.record.will_restart = restarts_after_error(pod, container)
            return program

        async with contextlib.AsyncExitStack() as stack:
            root = stack.enter_context(tempfile.TemporaryDirectory(prefix="podwire-run-"))
            watch = stack.enter_context(self._supervision.watching("run", expected))
            await self._apply_image_block(stack, block)
            containers = FollowedContainers(create, lambda _: None, watch)
            stack.push_async_callback(containers.close)
            block.follow(containers, self._api.client)
            await stack.enter_async_context(self._supervision.running(watch, self._last_output))
            yield

    async def _check_a_node_is_joinable(self, block: ImageBlock) -> None:
        """Raise UsageError if the block's containers would wait for their program on any node."""
        from podwire.cluster.client.pod_namespace import why_no_node_is_joinable

        if reason := await asyncio.to_thread(why_no_node_is_joinable, self.name, self.nodes):
            raise UsageError(
                f"{block}: no node of cluster {self.name!r} can run a program of this host, so use "
                f"serve() or a cluster of 'podwire up': {reason}"
            )

    async def _expose(
        self,
        stack: contextlib.AsyncExitStack,
        name: str,
        namespace: str,
        port: int | None,
        ports: Sequence[int],
        has_replicas: bool,
    ) -> _Backend:
        """Provide the Service of a program that has ports, until ``stack`` closes."""
        numbers = host_programs.service_ports(port, ports)
        if not numbers:
            return _Backend({LABEL: name})
        new = host_programs.new_service(name, namespace, numbers)
        if has_replicas:  # peers use the Services of the single replicas
            new["spec"].pop("publishNotReadyAddresses", None)
        service = await self._program_service(stack, new, ports)
        listening = None if port is None else target_port(service, port)
        has_probe = has_replicas or host_programs.may_delay_readiness(service)
        return _Backend(
            labels=service["spec"].get("selector") or {LABEL: name},
            ports=[*dict.fromkeys(target_port(service, number) for number in numbers)],
            port=listening,
            ready_port=listening if has_probe else None,
        )

    async def _register(
        self, stack: contextlib.AsyncExitStack, programs: Sequence[HostProgram], service: str
    ) -> None:
        """Wait for the programs to start, and let ``chaos`` watch them until ``stack`` closes."""
        await all_of(*(self._until_started(each, service) for each in programs))
        for program in programs:
            self._host_programs.append(program)
            stack.callback(self._host_programs.remove, program)

    async def _until_started(self, program: HostProgram, service: str) -> None:
        """Wait until a program is ready, and until its Service, if any, forwards to it."""
        machines, client, pod = self._machines, self._api.client, program.pod
        async with showing_output(machines, client, pod.namespace, pod.name):
            await program.until_listening(machines, client)
            missing = f"pod/{pod.name} was not ready"
            state = functools.partial(state_of_pods, self._api, pod.namespace, name=pod.name)
            async with time_limit(TIMEOUT_S, missing, "see cluster.diagnose()", state):
                await host_programs.until_ready(client, pod, program.process)
            await program.until_check_passes(machines, client)
            if service and program.process.returncode is None:
                await self._until_served(service, pod)

    async def _until_served(self, service: str, pod: Pod) -> None:
        """Wait until all nodes send traffic for a Service to a pod."""
        ips = pod_ips(await self._api.client.get(PODS, pod.namespace, pod.name))
        await self._until_forwarded(service, pod.namespace, pod.name, ips)

    async def _replica_pods(
        self,
        stack: contextlib.AsyncExitStack,
        template: Object,
        names: Sequence[str],
        ports: Sequence[int],
    ) -> list[Pod]:
        """Create a pod and a Service for each name until ``stack`` closes."""
        namespace, pods = namespace_of(template), []
        for name in names:
            await self._create(stack, SERVICES, replica_service(name, namespace, ports))
            new = copy.deepcopy(template)
            new["metadata"]["name"] = name
            new["metadata"]["labels"][REPLICA_LABEL] = name
            new["spec"]["affinity"] = spreading(template["metadata"]["labels"])
            pods.append(await self._program_pod(stack, new))
        # Peers look each other up when they start, and DNS would cache a missing name.
        for pod in pods:
            await self._until_served(pod.name, pod)
        return pods

    async def _program_service(
        self, stack: contextlib.AsyncExitStack, new: Object, required: Sequence[int]
    ) -> Object:
        """Create a Service until ``stack`` closes, unless one exists with ``required`` ports."""
        name = name_of(new)
        service = await self._find(SERVICES, namespace_of(new), name)
        if service is None:
            service = await self._create(stack, SERVICES, new)
        if missing := {*required} - {each["port"] for each in service["spec"].get("ports") or ()}:
            raise UsageError(
                f"service/{name} exists without port {min(missing)}: add the port to the Service"
            )
        return service

    async def _program_pod(self, stack: contextlib.AsyncExitStack, new: Object) -> Pod:
        """Create a pod until ``stack`` closes, and wait until it has its network."""
        created = await self._create(stack, PODS, new)
        pod = Pod(self.name, namespace_of(new), name_of(new), created["metadata"]["uid"])
        missing = f"pod/{pod.name} did not start"
        state = functools.partial(state_of_pods, self._api, pod.namespace, name=pod.name)
        async with time_limit(TIMEOUT_S, missing, "see cluster.diagnose()", state):
            await host_programs.until_addressed(self._api.client, pod)
        if self._machines.run_id:  # its node may be in a container, or on another machine
            await asyncio.to_thread(host_programs.check_joinable, pod)
        return pod

    async def _create(
        self, stack: contextlib.AsyncExitStack, resource: Resource, new: Object
    ) -> Object:
        """Create an object until ``stack`` closes."""
        async with advised(self._api, namespace_of(new)):
            created = await self._api.client.create(resource, new)
        stack.push_async_callback(self._remove, resource, namespace_of(new), name_of(new))
        return created
