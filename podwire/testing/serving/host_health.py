"""Whether a program of ``Cluster.run`` serves: at its start, and after faults and exits."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.client.meta import is_deleting
from podwire.emulator.kube.client.resource import PODS
from podwire.testing.instances.verdict import STABLE_S, Expected, Run
from podwire.testing.serving.calls import CallInterruptedError, call_in_pod
from podwire.testing.serving.host_programs import until_exit, until_listening
from podwire.testing.serving.supervision import ProgramRecord
from podwire.testing.watches import first_of, time_limit

if TYPE_CHECKING:
    from asyncio.subprocess import Process
    from collections.abc import AsyncGenerator, Awaitable, Callable
    from pathlib import Path

    from podwire.cluster.client.program_pods import Pod
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines
    from podwire.testing.known_exits import ObservedProcess
    from podwire.testing.serving.supervision import Supervision, Watch

# The pause between two calls of ``ready``, and the time after which a call is abandoned.
READY_EVERY_S: Final = 0.25
READY_CALL_S: Final = 5.0
# An assertion of ``ready`` only means that the program is not ready, also in a thread.  A rejected
# call is raised separately, because ``may_fail`` cannot permit it.
NOT_READY: Final = Expected((AssertionError, PodwireError))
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


def _rejections(watch: Watch) -> list[tuple[BaseException, str]]:
    """Return the rejected calls with their stacks, also those whose error was caught."""
    failures = (each for record in watch.records for each in [*record.errors.failures.values()])
    return [each for each in failures if isinstance(each[0], PodwireError)]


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
    # The keeper's list of the program's starts and ends.
    run_log: Path
    supervision: Supervision
    # The event loop's time when it was last found to serve after its start.
    confirmed_at: float = -math.inf

    @property
    def is_server(self) -> bool:
        """Whether it is expected to keep running, unlike a client or a setup command."""
        return self.port is not None or self.ready is not None

    async def until_serving(self, machines: Machines, client: RestClient) -> None:
        """Wait for what ``restart=`` and ``ready=`` promise, unless the program ends."""

        async def wait() -> None:
            async with showing_output(machines, client, self.pod.namespace, self.pod.name):
                if self.restarts:
                    await self.until_listening(machines, client)
                await self.until_check_passes(machines, client)
            self.confirmed_at = asyncio.get_running_loop().time()

        try:
            await first_of(wait(), until_exit(self.process))
        except PodwireError, TimeoutError:
            if self.process.returncode is None and await self._has_pod(client):
                raise

    async def _has_pod(self, client: RestClient) -> bool:
        """Return False after the deletion of its pod, which also ends the program."""
        pods = (await client.list(PODS, self.pod.namespace)).items
        return any(pod["metadata"]["uid"] == self.pod.uid and not is_deleting(pod) for pod in pods)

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

        async def poll(watch: Watch) -> None:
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
                if _rejections(watch):
                    return
                await asyncio.sleep(READY_EVERY_S)

        async def poll_across_restarts() -> None:
            pod = await client.get(PODS, self.pod.namespace, name)
            while True:
                with (
                    contextlib.suppress(CallInterruptedError),
                    self.supervision.watching("run", NOT_READY) as watch,
                ):
                    await call_in_pod(machines, client, pod, functools.partial(poll, watch), watch)
                    for error, context in _rejections(watch):
                        error.add_note(f"The ready= function of run() is served code.\n{context}")
                        raise error
                    return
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


class KeeperRecord(ProgramRecord):
    """The runs of a host program, as its keeper lists them."""

    def __init__(self, pod: Pod, run_log: Path) -> None:
        super().__init__(pod.namespace, pod.name, pod.uid)
        self._run_log = run_log
        self._read_bytes = 0

    @property
    def is_running(self) -> bool:
        """Whether its newest run has not ended."""
        return bool(self.runs) and self.runs[-1].ended_at == math.inf

    def refresh(self, *, is_in_block: bool) -> None:
        """Read the keeper's new lines."""
        # The file exists from the program's first start.
        with contextlib.suppress(FileNotFoundError), self._run_log.open("rb") as file:
            file.seek(self._read_bytes)
            for line in file:
                if line.endswith(b"\n"):
                    self._read_bytes += len(line)
                    self._add(**json.loads(line))

    def _add(self, at: float, *, is_start: bool, code: int | None) -> None:
        if is_start:
            self.runs.append(Run(at, self._ready_at(at)))
        else:
            self.runs[-1].ended_at, self.runs[-1].code = at, code

    def _ready_at(self, began_at: float) -> float:
        """Return when the start of a run counts as complete, if nothing shows that."""
        return began_at + STABLE_S


class HostRecord(KeeperRecord):
    """The runs of a program in a pod that was made for it, and whose block begins now."""

    def __init__(self, program: HostProgram, machines: Machines, client: RestClient) -> None:
        super().__init__(program.pod, program.run_log)
        self._program, self._machines, self._client = program, machines, client
        self._started_at = program.confirmed_at = asyncio.get_running_loop().time()
        self.will_restart = program.restarts

    def refresh(self, *, is_in_block: bool) -> None:
        """Also note the end of the keeper."""
        program = self._program
        has_ended = is_in_block and program.process.returncode is not None
        super().refresh(is_in_block=is_in_block)
        if has_ended and self.runs:
            self.will_restart = False
            # It was stopped, unless the keeper has passed on the code of its last exit.
            last = self.runs[-1]
            is_stopped = last.code != program.process.returncode or not last.has_failed
            if program.handle.is_awaited and not is_stopped:
                last.code = None
            self.is_removed = is_stopped or last.code is None

    def _ready_at(self, began_at: float) -> float:
        if self._program.is_server:
            return max(began_at, self._started_at)
        return super()._ready_at(began_at)

    async def confirm_recovery(self, expected: Expected) -> None:
        """Wait until a server that has failed unexpectedly listens and is ready again."""
        failed = [run for run in self.runs if run.has_failed and not expected.permits(run)]
        if self.will_restart and failed and failed[-1].ended_at > self._program.confirmed_at:
            await self._program.until_serving(self._machines, self._client)
