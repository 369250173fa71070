"""``Cluster.run``: host programs as the containers of pods."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.client.program_pods import (
    LABEL,
    Pod,
    host_program_pod,
    program_pod,
    target_port,
)
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.emulator.testing.advice import advised
from podwire.emulator.testing.backends.processes import RealTime
from podwire.emulator.testing.blocks import block
from podwire.emulator.testing.cluster_objects import TIMEOUT_S
from podwire.emulator.testing.cluster_programs import ClusterPrograms
from podwire.emulator.testing.serving import host_programs
from podwire.emulator.testing.watches import time_limit

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object


class ClusterHostPrograms(ClusterPrograms):
    """Host commands that run as pods."""

    @block
    @contextlib.asynccontextmanager
    async def run(
        self,
        argv: Sequence[str],
        *,
        name: str,
        port: int | None = None,
        ports: Sequence[int] = (),
        node: str = "",
        namespace: str = "default",
        service_account: str = "",
        **options: Any,
    ) -> AsyncGenerator[asyncio.subprocess.Process]:
        """Run a host command as a pod during an ``async with`` block.

        ``argv`` is the command and its arguments.  ``name``, ``node`` and ``namespace`` are the
        same as for ``serve``.  With a ``port``, the pod is behind a Service, and the block starts
        when the command listens and all nodes can reach it.  ``ports`` are further ports of the
        Service, which are not waited for.  The command has the in-cluster configuration of
        ``service_account``.  ``options`` are passed to ``asyncio.create_subprocess_exec``, for
        example ``cwd``, ``env`` and ``stdout``; ``logs`` shows the output in any case.

        The block receives an ``asyncio.subprocess.Process``, which stands for all runs of the
        command: faults restart the command behind it.  It ends with the command's exit code when
        the command exits by itself, and is terminated when the block exits.

        Raises ``PodwireError`` if the command exits before it listens, ``TimeoutError`` if it does
        not listen within 30 seconds, and ``UsageError`` if it does not exist, or in virtual time.
        """
        if not isinstance(self._machines, RealTime):
            raise UsageError("host programs cannot run in virtual time")
        host_programs.check_command(argv, options)
        numbers = host_programs.service_ports(port, ports)
        client = self._api.client
        await self._check_name_is_free(name, namespace)
        async with contextlib.AsyncExitStack() as stack:
            labels, listening, ready_port = {LABEL: name}, None, None
            if numbers:
                service = await self._program_service(stack, name, namespace, numbers, ports)
                labels = service["spec"].get("selector") or labels
                listening = None if port is None else target_port(service, port)
                ready_port = listening if host_programs.may_delay_readiness(service) else None
            new = program_pod(name, namespace, labels, await self._prepare_pod(node))
            pod = await self._program_pod(stack, host_program_pod(new, ready_port, service_account))
            if self._machines.run_id:  # its node may be in a container, or on another machine
                await asyncio.to_thread(host_programs.check_joinable, pod)
            process = await stack.enter_async_context(host_programs.kept(pod, argv, **options))
            if listening is not None:
                missing = f"{argv[0]} runs as pod/{name}, but did not listen on port {listening}"
                advice = "make it listen on that port at 0.0.0.0, or pass the port that it uses"
                async with time_limit(TIMEOUT_S, missing, advice):
                    network = self.network(name, namespace=namespace)
                    await host_programs.until_listening(process, network, listening)
            async with time_limit(TIMEOUT_S, f"pod/{name} was not ready", "see cluster.diagnose()"):
                await host_programs.until_ready(client, pod, process)
            if numbers and process.returncode is None:
                await self._until_served(name, namespace)
            yield process

    async def _program_service(
        self,
        stack: contextlib.AsyncExitStack,
        name: str,
        namespace: str,
        ports: Sequence[int],
        required: Sequence[int],
    ) -> Object:
        """Create a Service until ``stack`` closes, unless one exists with ``required`` ports."""
        service = await self._find(SERVICES, namespace, name)
        if service is None:
            new = host_programs.new_service(name, namespace, ports)
            async with advised(self._api, namespace):
                service = await self._api.client.create(SERVICES, new)
            stack.push_async_callback(self._remove, SERVICES, namespace, name)
        if missing := {*required} - {each["port"] for each in service["spec"].get("ports") or ()}:
            raise UsageError(
                f"service/{name} exists without port {min(missing)}: add the port to the Service"
            )
        return service

    async def _program_pod(self, stack: contextlib.AsyncExitStack, new: Object) -> Pod:
        """Create a pod until ``stack`` closes, and wait until it has its network."""
        client = self._api.client
        namespace, name = new["metadata"]["namespace"], new["metadata"]["name"]
        # A program that exits successfully completes its pod.
        new["spec"]["restartPolicy"] = "OnFailure"
        async with advised(self._api, namespace):
            made = await client.create(PODS, new)
        stack.push_async_callback(self._remove, PODS, namespace, name)
        pod = Pod(self.name, namespace, name, made["metadata"]["uid"])
        async with time_limit(TIMEOUT_S, f"pod/{name} did not start", "see cluster.diagnose()"):
            await host_programs.until_addressed(client, pod)
        return pod
