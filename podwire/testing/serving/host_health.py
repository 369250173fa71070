"""Whether a program of ``Cluster.run`` serves: at its start, and after ``chaos()``."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.client.resource import PODS
from podwire.testing.serving.calls import CallInterruptedError, call_in_pod
from podwire.testing.serving.host_programs import until_exit, until_listening
from podwire.testing.watches import first_of, time_limit

if TYPE_CHECKING:
    from asyncio.subprocess import Process
    from collections.abc import AsyncGenerator, Awaitable, Callable
    from pathlib import Path

    from podwire.cluster.client.program_pods import Pod
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines
    from podwire.testing.known_exits import ObservedProcess

# The pause between two calls of ``ready``, and the time after which a call is abandoned.
READY_EVERY_S: Final = 0.25
READY_CALL_S: Final = 5.0
# How much of a log an error shows, and how long its node may take to send it.
MAX_LINES: Final = 20
MAX_CHARACTERS: Final = 4000
LOG_WITHIN_S: Final = 5.0


async def last_output(
    machines: Machines, client: RestClient, namespace: str, pod: str, container: str = ""
) -> str:
    """Describe the end of a container's log, or of the previous one if it is still empty."""
    for previous in (False, True):
        with contextlib.suppress(PodwireError, OSError):
            async with asyncio.timeout(LOG_WITHIN_S):
                log = await machines.logs(client, namespace, pod, container, previous)
            if lines := log[-MAX_CHARACTERS:].splitlines()[-MAX_LINES:]:
                when = " before its restart" if previous else ""
                return "\n    ".join([f"The last output of pod/{pod}{when}:", *lines])
    return f"No output of pod/{pod} is available."


@contextlib.asynccontextmanager
async def showing_output(
    machines: Machines, client: RestClient, namespace: str, pod: str
) -> AsyncGenerator[None]:
    """Add a pod's last output to the error of a block that waits for that pod."""
    try:
        yield
    except (PodwireError, TimeoutError) as error:
        error.add_note(await last_output(machines, client, namespace, pod))
        raise


@dataclass(eq=False)
class HostProgram:
    """A command in one pod, with the arguments of ``run`` that define when it serves."""

    pod: Pod
    command: str
    process: Process
    # The same process, as the test receives it.
    handle: ObservedProcess
    port: int | None
    ready: Callable[[], Awaitable[object]] | None
    restarts: bool
    limit_s: float
    # The keeper creates this file if a signal from the test has ended the program.
    stop_marker: Path

    @property
    def is_server(self) -> bool:
        """Whether it is expected to keep running, unlike a client or a setup command."""
        return self.port is not None or self.ready is not None

    async def until_listening(self, machines: Machines, client: RestClient) -> None:
        """Wait until its port is open, if it has one; raises PodwireError or TimeoutError."""
        if self.port is None:
            return
        name = self.pod.name
        missing = f"{self.command} runs as pod/{name}, but did not listen on port {self.port}"
        advice = "make it listen on that port at 0.0.0.0, or pass the port that it uses"
        async with time_limit(self.limit_s, missing, advice):
            network = machines.network(client, self.pod.namespace, name)
            await until_listening(self.process, network, self.port)

    async def until_check_passes(self, machines: Machines, client: RestClient) -> None:
        """Call ``ready`` in the pod until it is true; raises PodwireError or TimeoutError."""
        ready, name = self.ready, self.pod.name
        if ready is None:
            return
        last_call = "did not finish"

        async def poll() -> None:
            nonlocal last_call
            while True:
                call = ready()  # wrong arguments are not worth a retry
                try:
                    async with asyncio.timeout(READY_CALL_S):
                        if result := await call:
                            return
                    last_call = f"returned {result!r}"
                except Exception as error:
                    last_call = f"raised {error!r}"
                await asyncio.sleep(READY_EVERY_S)

        async def poll_across_restarts() -> None:
            pod = await client.get(PODS, self.pod.namespace, name)
            while True:
                with contextlib.suppress(CallInterruptedError):
                    return await call_in_pod(machines, client, pod, poll)
                await asyncio.sleep(READY_EVERY_S)

        try:
            async with asyncio.timeout(self.limit_s):
                await first_of(poll_across_restarts(), until_exit(self.process))
        except TimeoutError:
            raise TimeoutError(
                f"pod/{name} was not ready within {self.limit_s:g} s: the last call of ready= "
                f"{last_call}; raise startup_timeout= if it needs more time"
            ) from None
        if (code := self.process.returncode) is not None:
            raise PodwireError(f"pod/{name} exited with code {code} before it was ready")
