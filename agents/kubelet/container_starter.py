"""Takes a container from its spec to its start: the image, its files, and each step's Event."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.container import ContainerCreateError, ContainerStartError
from podwire.agents.kubelet.core import texts
from podwire.agents.kubelet.core.environment import ContainerConfigError
from podwire.agents.kubelet.core.sysctls import NOT_EMULATED
from podwire.agents.kubelet.core.volumes import VolumeError
from podwire.agents.kubelet.image_puller import image_id, pull_image
from podwire.agents.kubelet.stand_ins import as_run
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Mapping

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.core.record import ContainerRecord
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.agents.kubelet.logs import PodLogs
    from podwire.agents.kubelet.node_runtime import NodeRuntime
    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.emulator.userland.workloads.image import PulledImage

# runc's exit code if the container's program does not exist.
EXIT_START_ERROR = 128
# The time that runc takes to fail.  Sidecars that have just started set their signal handlers in
# it, before the failure ends their pod.
START_ERROR_S = 0.1


class ContainerStarter:
    """Starts containers of one pod; the caller runs them, and keeps ``pod`` up to date.

    ``while_wanted`` cancels a pull when the pod is deleted.  ``may_start`` is checked after all
    preparations, because the pod may end during them.
    """

    def __init__(
        self,
        node: NodeRuntime,
        pod: PodSpec,
        logs: PodLogs,
        running: Mapping[str, Container],
        *,
        record_event: Callable[[str, str, str, ContainerSpec | None], None],
        while_wanted: Callable[[Coroutine[Any, Any, PulledImage]], Awaitable[PulledImage | None]],
        may_start: Callable[[], bool],
    ) -> None:
        self.pod = pod
        self._node = node
        self._logs = logs
        self._running = running
        self._event = record_event
        self._while_wanted = while_wanted
        self._may_start = may_start

    async def start(
        self,
        spec: ContainerSpec,
        state: ContainerRecord,
        sandbox: Sandbox,
        make: Callable[..., Container],
    ) -> Container | None:
        """Create a container with ``make`` and start it; a failure is recorded in ``state``."""
        node = self._node
        pulled = await pull_image(node, self.pod, spec, state, self._event, self._while_wanted)
        if pulled is None:
            return None
        spec = as_run(spec, pulled)
        await node.role.gate.until_open()
        try:
            if pulled.refusal:
                raise ContainerConfigError(pulled.refusal)
            node.containers.check(self.pod, spec, pulled.image)
            if state.reason:  # it has exited, or could not be created
                await node.content.reread_variables(self.pod)
            prepared = await node.content.container(self.pod, spec, pulled.image, sandbox)
        except (ContainerConfigError, VolumeError, ApiError, ApiUnreachableError) as error:
            self._not_created(spec, state, "CreateContainerConfigError", error)
            return None
        if not self._may_start():
            return None
        container_id = f"{node.role.rng.getrandbits(256):064x}"
        try:
            await node.containers.check_creation(
                spec, pulled.image, prepared, sandbox, container_id
            )
        except ContainerCreateError as error:
            self._not_created(spec, state, "CreateContainerError", error)
            return None
        if not self._may_start():
            return None
        number = state.restart_count + (state.ended is not None)
        log = self._logs.create(spec.name, number)
        container = make(
            spec=spec,
            container_id=container_id,
            image=pulled.image,
            argv=prepared.argv,
            env=prepared.env,
            files=prepared.files,
            sandbox=sandbox,
            log=log,
            kernel=node.kernel,
            role=node.role,
            tools=node.config.tools,
            message_parsers=node.config.message_parsers,
            run_speaker=node.config.run_speaker if self.pod.host_network else None,
            api_accepts_plaintext=node.config.kubeconfig.server.startswith("http://"),
            node_shell=node.config.node_shell if self.pod.host_network else None,
            warn=lambda text: self._event("Warning", NOT_EMULATED, text, spec),
        )
        events = node.config.behavior.events
        created = texts.of_container(events.created, spec.name, container.container_id)
        self._event("Normal", "Created", created, spec)
        state.run(container.container_id, image_id(node, pulled), self._now())
        if (target := self._running.get(spec.target)) is not None:
            container.join(target)
        try:
            await container.start()
        except ContainerStartError as error:
            self._event("Warning", "Failed", f"Error: {error}", spec)
            state.end(EXIT_START_ERROR, "StartError", str(error), self._now())
            if self._running:
                await asyncio.sleep(START_ERROR_S)
            return None
        started = texts.of_container(events.started, spec.name, container.container_id)
        self._event("Normal", "Started", started, spec)
        if container.notice:
            self._event("Normal", "Limited", container.notice, spec)
        return container

    def _not_created(
        self, spec: ContainerSpec, state: ContainerRecord, reason: str, error: Exception
    ) -> None:
        """Leave the container waiting until the pod's next sync."""
        state.sync_failed(reason, str(error), self._now(), self._node.role.rng.random())
        self._event("Warning", "Failed", f"Error: {error}", spec)

    def _now(self) -> float:
        return self._node.role.clock.time()
