"""Keeps a served program in step with its pod's container: starts, freezes and kills it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import traceback
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.container_watch import ContainerFollower
from podwire.emulator.net.aio.stack_tls import TlsAccepting
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.testing.instances.errors import ErrorLog
from podwire.emulator.testing.instances.instance import Instance, State, outside_pods
from podwire.emulator.testing.serving.asgi import LIFESPAN_TASK
from podwire.emulator.testing.serving.failures import MAIN_TASK
from podwire.emulator.testing.serving.network.transports import PodTransport
from podwire.emulator.testing.serving.programs import started
from podwire.emulator.testing.serving.teardown import unwind

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Generator

    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.emulator.testing.serving.programs import Program

# How often to try to listen in a container that has restarted, while its node still boots.
RETRY_S: Final = 0.05
# The lifespans of this many killed instances stay stopped; older ones are cancelled.
MAX_KILLED: Final = 100
# A socket error waits at most this long for the report that it was caused by the container's exit.
EXIT_REPORT_S: Final = 5.0
EXIT_FAILED: Final = 1
EXIT_KILLED: Final = 137


class _Run:
    """One instance of the program, and the task that runs its startup and shutdown hooks."""

    def __init__(self, instance: Instance, program: Program) -> None:
        loop = asyncio.get_running_loop()
        self.instance = instance
        self.context = instance.context()
        self.protocol: asyncio.Future[Callable[[], asyncio.Protocol]] = loop.create_future()
        self.killed: asyncio.Future[None] = loop.create_future()
        self.is_unwound = False
        self.main: asyncio.Task[None] | None = None
        self._program = program
        self._stopping = asyncio.Event()

    async def start(self) -> Callable[[], asyncio.Protocol]:
        """Run the startup hooks, and raise their error."""
        self.main = asyncio.create_task(self._main(), name=MAIN_TASK, context=self.context.copy())
        either: set[asyncio.Future[Any]] = {self.main, self.protocol}
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        if self.main.cancelled():
            raise PodwireError("the application's startup was cancelled")
        if self.main.done():
            self.main.result()
        return self.protocol.result()

    async def _main(self) -> None:
        async with started(self._program) as protocol:
            self.protocol.set_result(protocol)
            await self._stopping.wait()

    async def shut_down(self) -> None:
        """Run the shutdown hooks unless the program is stopped, and raise their error."""
        if self.main is not None and self.protocol.done() and self.instance.state is State.RUNNING:
            self._stopping.set()
            await asyncio.wait({self.main, self.killed}, return_when=asyncio.FIRST_COMPLETED)
            if not self.killed.done() and not self.main.cancelled():
                self.main.result()

    def kill(self) -> None:
        """Stop the program for good."""
        if not self.killed.done():
            self.killed.set_result(None)
            self.instance.kill()


class Replica:
    """A program in one pod, from the pod's start to the end of the ``serve`` block."""

    def __init__(
        self,
        program: Program,
        pod: tuple[str, str],
        network: AsyncioNetwork,
        node: tuple[str, Connector],
        listening: tuple[int, ssl.SSLContext | None],
    ) -> None:
        """``pod`` is a namespace and a name; ``node`` is the way to its node's control address."""
        self._loop = asyncio.get_running_loop()
        self._program = program
        self._namespace, self._pod = pod
        self._network = network
        self._addresses: tuple[str, ...] = ()
        self._port, self._tls = listening
        self._outside = outside_pods()
        self._follower = ContainerFollower(*node, *pod, self._on_state)
        self._errors = ErrorLog("/".join(pod))
        self._runs: deque[_Run] = deque()
        self._following: asyncio.Task[None] | None = None
        self._serving: asyncio.Task[None] | None = None
        self._first_start: asyncio.Future[None] = self._loop.create_future()
        self._is_closing = False
        # The program has ended, and the node has not reported the container's exit yet.
        self._is_exiting = False

    async def start(self) -> None:
        """Return when the program listens; raise the error of its startup."""
        self._addresses = (*await self._network.getaddrinfo(self._pod),)  # from its /etc/hosts
        self._following = asyncio.create_task(
            self._follow(), name="served.follow", context=self._outside.copy()
        )
        await self._first_start

    async def close(self) -> None:
        """Shut the program down, and cancel the tasks that remain."""
        self._is_closing = True
        self._errors.settle()  # shutdown hooks cancel tasks, which discards their exceptions
        try:
            if self._serving is not None:
                self._serving.cancel()
                await asyncio.wait({self._serving})
            if self._runs:
                await self._runs[-1].shut_down()
        finally:
            self._kill()
            if self._following is not None:
                self._following.cancel()
            while self._runs:
                await unwind(self._runs.pop().instance)
            if self._following is not None:
                await asyncio.wait({self._following})
            self._errors.report()

    @contextlib.contextmanager
    def crashing(self, *, with_node: bool) -> Generator[None]:
        """Prepare the program for a crash, which the block injects.

        The kubelet resets a pod's connections before it reports the exit.  The program therefore
        dies first: it must not see these errors, and only it knows whether input is unread.
        """
        run = self._living()
        if run is None or asyncio.get_running_loop() is not self._loop:
            yield
            return
        run.instance.resets_connections = with_node
        if not with_node:
            self._on_exit(run)
        try:
            yield
        finally:
            run.instance.resets_connections = False
            self._report_exit(run, EXIT_KILLED)  # in case the injection was interrupted

    def _living(self) -> _Run | None:
        return self._runs[-1] if self._runs and not self._runs[-1].killed.done() else None

    def _exit(self, run: _Run, code: int) -> None:
        """End the container because its program has exited."""
        if run is self._living():
            self._on_exit(run)
            run.instance.has_crashed = False
            text = f"the program of pod/{self._pod} exited with code {code} while it started"
            self._fail_start(PodwireError(text))
            # After the lines that wait for the log.
            self._loop.call_soon(self._report_exit, run, code, context=self._outside.copy())

    def _on_exit(self, run: _Run) -> None:
        if run is self._living():
            self._is_exiting = True
            self._kill()

    async def _check_container(self, run: _Run) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(EXIT_REPORT_S):
                try:
                    await self._network.getaddrinfo(self._pod)  # needs a running container
                except (OSError, PodwireError):
                    await asyncio.wait({run.killed})

    def _report_exit(self, run: _Run, code: int) -> None:
        if self._is_exiting and self._runs and run is self._runs[-1]:
            self._follower.report_exit(code)

    async def _follow(self) -> None:
        try:
            await self._follower.run()
            self._fail_start(PodwireError(f"pod/{self._pod} was deleted while its program started"))
        except Exception as error:
            if not self._fail_start(error):
                raise
        finally:
            self._kill()

    def _fail_start(self, error: Exception) -> bool:
        """Raise ``error`` in the test if it still waits for the first start."""
        if self._first_start.done():
            return False
        self._first_start.set_exception(error)
        return True

    async def _on_state(self, state: str) -> None:
        run = self._living()
        if state == "exited" or (state == "frozen" and self._is_closing):
            self._is_exiting = False
            self._kill()
        elif state == "frozen":
            if run is not None:
                run.instance.freeze()
        elif run is not None:
            run.instance.resume()
        elif not self._is_closing and not self._is_exiting:
            instance = Instance(
                self._namespace, self._pod, self._network, log=self._log, addresses=self._addresses
            )
            run = self._outside.copy().run(_Run, instance, self._program)
            instance.errors = self._errors
            instance.exit = functools.partial(self._exit, run)
            if not isinstance(self._loop, SimLoop):
                instance.check_container = functools.partial(self._check_container, run)
            self._runs.append(run)
            self._serving = asyncio.create_task(
                self._serve(run), name="served.serve", context=self._outside.copy()
            )

    def _kill(self) -> None:
        if run := self._living():
            self._errors.settle()
            run.instance.has_crashed = not self._is_closing
            run.kill()
        if self._serving is not None:
            self._serving.cancel()

    def _log(self, text: str) -> None:
        with contextlib.suppress(RuntimeError):  # a thread may outlive the loop
            self._loop.call_soon_threadsafe(
                self._follower.write_log, text, context=self._outside.copy()
            )

    async def _serve(self, run: _Run) -> None:
        """Start an instance and listen for it, until cancelled."""
        await self._unwind_killed()
        try:
            server = await self._listen(run, await run.start())
        except Exception as error:
            error.add_note(f"The program of pod/{self._pod} failed to start.")
            if not self._fail_start(error):
                run.instance.record(error)
                self._log("".join(traceback.format_exception(error)))
                self._exit(run, EXIT_FAILED)
            return
        if hasattr(server, "on_exit"):  # in virtual time, this is earlier than the node's report
            server.on_exit = functools.partial(self._outside.copy().run, self._on_exit, run)
        try:
            self._follower.report_ready()
            if not self._first_start.done():
                self._first_start.set_result(None)
            await self._loop.create_future()
        finally:
            server.close()

    async def _unwind_killed(self) -> None:
        """Release the locks of earlier instances, without running their shutdown hooks."""
        if len(self._runs) > MAX_KILLED:
            await unwind(self._runs[0].instance)
            self._runs.popleft()
        for run in list(self._runs)[:-1]:
            if not run.is_unwound:
                await unwind(
                    run.instance, (MAIN_TASK, LIFESPAN_TASK) if run.protocol.done() else ()
                )
                run.is_unwound = True

    async def _listen(
        self, run: _Run, factory: Callable[[], asyncio.Protocol]
    ) -> asyncio.AbstractServer:
        if self._tls is not None:
            factory = functools.partial(TlsAccepting, factory, self._tls, self._loop)

        def start(transport: PodTransport) -> None:
            if run.instance.state is not State.DEAD:
                transport.start(factory())

        def accept() -> Any:
            return PodTransport(run.instance, run.context.copy(), start)

        host = None if any(":" in each for each in self._addresses) else "0.0.0.0"
        while True:
            try:
                server: asyncio.AbstractServer
                server = await self._network.create_server(accept, host, self._port)
            except (ConnectionError, PodwireError):
                if not self._first_start.done():
                    raise
                await asyncio.sleep(RETRY_S)
            else:
                return server
