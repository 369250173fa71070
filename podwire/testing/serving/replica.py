"""Keeps a served program in step with its pod's container: starts, freezes and kills it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import math
import signal
import socket
from collections import deque
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.cluster.client.container_watch import ContainerFollower
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.mounts import check_local
from podwire.emulator.net.aio.stack_tls import TlsAccepting
from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.instances.freezer import can_hold
from podwire.testing.instances.instance import Instance, State, outside_pods
from podwire.testing.instances.ownership import OlderObjects
from podwire.testing.known_exits import EXIT_KILLED
from podwire.testing.serving import signals
from podwire.testing.serving.failures import explain_failed_start
from podwire.testing.serving.file_guard import guard_files
from podwire.testing.serving.images.pods import (
    keeps_running,
    not_listening,
    restarts_after_error,
    rule_of,
)
from podwire.testing.serving.network.native_code import wait_for_background_threads
from podwire.testing.serving.network.ports import Port
from podwire.testing.serving.network.tcp_transport import (
    PodTransport,
    stop_waiting_for_peers,
)
from podwire.testing.serving.network.unhooked import explain_unhooked_accept
from podwire.testing.serving.process import Process
from podwire.testing.serving.supervision import ProgramRecord
from podwire.testing.serving.volumes import access_for, mounts_for

if TYPE_CHECKING:
    import ssl
    from collections.abc import Awaitable, Callable, Generator

    from podwire.emulator.host.control.node_messages import FollowedContainer
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines
    from podwire.testing.serving.programs import Program


# How often to try to reach a container that has restarted, while its node still boots.
RETRY_S: Final = 0.05
# The lifespans of this many exited instances stay stopped; older ones are cancelled.
MAX_KILLED: Final = 100
# The objects of this many crashed instances stay in memory; older ones are freed, with their files.
MAX_CRASHED: Final = 10
# A socket error waits at most this long for the report that it was caused by the container's exit.
EXIT_REPORT_S: Final = 5.0
# The kubelet takes this long to notice the exit of a terminating container.  The pod's network,
# which it then removes, sends the program's last data in the meantime.
EXIT_NOTICED_S: Final = 0.5
# A container outlives its program by at most this long, while the node reads the last data.
FLUSH_TIMEOUT_S: Final = 5.0
EXIT_FAILED: Final = 1


class Place(NamedTuple):
    """Where a replica runs; ``container`` is empty in a pod that was made for it."""

    namespace: str
    pod: str
    node: str
    container: str


class Replica:
    """A program in one container, from the pod's start to the end of the ``serve`` block."""

    def __init__(
        self,
        program: Program,
        listening: tuple[int | None, ssl.SSLContext | None],
        machines: Machines,
        api: RestClient,
        pod: Object,
        container: str = "",
        *,
        startup_timeout_s: float | None = None,
        allowed_programs: frozenset[str] | None = frozenset(),
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._startup_timeout_s = startup_timeout_s
        self._program, self._allowed_programs = program, allowed_programs
        self._port, self._tls = listening
        key = self._namespace, self._pod = pod["metadata"]["namespace"], pod["metadata"]["name"]
        machine, uid = machines.machine(pod["spec"]["nodeName"]), pod["metadata"]["uid"]
        self.place = Place(*key, machine["name"], container)
        self.keeps_running = not container or keeps_running(pod, container)
        self._network = machines.network(api, *self.place)
        self._outside = outside_pods()
        followed: FollowedContainer = {
            "pod": "/".join(key),
            "uid": uid,
            "container": container,
            "rule": rule_of(pod, container),
        }
        self._follower = ContainerFollower(
            machine["control"], machines.transport, followed, self._on_state, self._on_sigterm
        )
        # What existed before the ``serve`` block.
        self.older = OlderObjects()
        self.record = ProgramRecord(*key, uid)
        self.record.will_restart = not container or restarts_after_error(pod, container)
        self._errors = self.record.errors
        self._errors.listeners.append(self._check_exception)
        # The name under which the container's /etc/hosts has the pod's addresses.
        self._hostname = self._pod
        # Why the program cannot be served.
        self.unservable: Exception | None = None
        self._runs: deque[Process] = deque()
        self._following: asyncio.Task[None] | None = None
        self._serving: asyncio.Task[None] | None = None
        self._flushing: asyncio.Task[None] | None = None
        # Awaited by the test, unless a workload has created the pod later.
        self._first_start: asyncio.Future[None] | None = None
        self._is_closing = False
        # The program has ended, and the node has not reported the container's exit yet.
        self._is_exiting = False

    @property
    def has_port(self) -> bool:
        """Whether the program is a server, rather than a worker."""
        return self._port is not None

    async def start(self) -> None:
        """Return when the program has started; raise the error of its startup."""
        self._first_start = self._loop.create_future()
        self.follow()
        await self._first_start

    def follow(self) -> None:
        """Run the program whenever the pod's container runs."""
        self._following = asyncio.create_task(
            self._follow(), name="served.follow", context=self._outside.copy()
        )

    async def why_not_serving(self) -> str:
        """Return what a client would have to wait for, or ""."""
        self.check_servable()
        if (run := self._living()) is None:
            return "is not running"
        if run.record.ready_at == math.inf:
            return "is starting" if self._port is None else not_listening(self._port)
        return ""

    async def until_removed(self) -> None:
        """Wait until the program of a deleted pod has stopped; its node may learn of it late."""
        if (run := self._living()) is not None:
            await asyncio.wait({run.killed})

    async def close(self) -> None:
        """Shut the program down, and cancel the tasks that remain."""
        self._is_closing = True
        self._errors.settle()  # shutdown hooks cancel tasks, which discards their exceptions
        try:
            if self._serving is not None:
                self._serving.cancel()
                await asyncio.wait({self._serving})
            if self._runs:
                stop_waiting_for_peers(self._runs[-1].instance)
                await self._runs[-1].shut_down()
        finally:
            self._kill()
            if self._following is not None:
                self._following.cancel()
            if self._flushing is not None:
                self._flushing.cancel()
            while self._runs:
                await self._runs[-1].dispose()
                self._runs.pop()
            if self._following is not None:
                await asyncio.wait({self._following})
            await self.until_flushed()
            wait_for_background_threads()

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
        self._check_stoppable()
        run.instance.resets_connections = with_node
        if not with_node:
            self._on_exit(run)
        try:
            yield
        finally:
            run.instance.resets_connections = False
            self._report_exit(run, EXIT_KILLED)  # in case the injection was interrupted

    async def until_flushed(self) -> None:
        """Wait until the node has closed the connections of a program that has just died.

        In real time, their last data is still on its way to the node, and the container's exit
        would reset them.
        """
        if self._flushing is not None and not self._flushing.done():
            await asyncio.wait({self._flushing})

    def check_servable(self) -> None:
        """Raise the error that has made the program unservable since its start, if any."""
        if self.unservable is not None:
            raise self.unservable

    def _check_stoppable(self) -> None:
        """Fail the block if a fault cannot stop the program's tasks."""
        if not can_hold(self._loop):
            text = (
                f"a fault cannot stop the served code of pod/{self._pod} on the event loop of "
                f"{type(self._loop).__module__}, so its tasks kept running: use asyncio's loop"
            )
            self._errors.add_rejection(UsageError(text))

    def _check_exception(self, error: BaseException) -> None:
        """Give up the program if an exception shows that it cannot be served."""
        explained = explain_unhooked_accept(error, f"{self._namespace}/{self._pod}")
        if explained is not None:
            self._give_up(explained)

    def _explain_mistake(self, error: UsageError) -> None:
        """Let ``wait`` raise a mistake in the arguments, since no restart can correct it."""
        has_port = "" if self._port else ", which gives it no port"
        error.add_note(f"In container {self.place.container} of pod/{self._pod}{has_port}.")
        self.unservable = self.unservable or error

    def _give_up(self, error: Exception) -> None:
        """Report the first error that makes the program unservable; any thread may call this."""
        if self.unservable is not None:
            return
        self.unservable = error
        with contextlib.suppress(RuntimeError):  # a thread may outlive the loop
            self._loop.call_soon_threadsafe(self._on_given_up, error, context=self._outside.copy())

    def _on_given_up(self, error: Exception) -> None:
        """Fail the start, or later the block."""
        if not (self._fail_start(error) or self._has_failed_start()):
            self._errors.add_rejection(error)

    def _living(self) -> Process | None:
        return self._runs[-1] if self._runs and not self._runs[-1].killed.done() else None

    def _exit(self, run: Process, code: int) -> None:
        """End the container because its program has exited."""
        if run is self._living():
            run.note_end(None if self._is_awaited() else code)  # the first start raises by itself
            self._on_exit(run, has_crashed=False)
            text = f"the program of pod/{self._pod} exited with code {code} while it started"
            self._fail_start(PodwireError(text))
            # After the lines that wait for the log.
            delay_s = EXIT_NOTICED_S if self._follower.signals else 0
            self._loop.call_later(
                delay_s, self._report_exit, run, code, context=self._outside.copy()
            )

    def _on_sigterm(self) -> None:
        if (run := self._living()) is not None:
            run.is_asked_to_stop = True
            signals.deliver(run.instance, signal.SIGTERM)

    def _on_exit(self, run: Process, *, has_crashed: bool = True) -> None:
        if run is self._living():
            self._is_exiting = True
            is_frozen = run.instance.state is State.FROZEN  # then the node reads nothing
            self._kill(has_crashed=has_crashed)
            if not is_frozen and (flush := getattr(self._network, "flush_closed", None)):
                self._flushing = self._loop.create_task(
                    self._flush(flush), name="served.flush", context=self._outside.copy()
                )

    async def _flush(self, flush: Callable[[], Awaitable[None]]) -> None:
        with contextlib.suppress(OSError, PodwireError):  # the node may be down or stuck
            async with asyncio.timeout(FLUSH_TIMEOUT_S):
                await flush()

    async def _check_container(self, run: Process) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(EXIT_REPORT_S):
                try:
                    await self._network.getaddrinfo(self._hostname)  # needs a running container
                except OSError, PodwireError:
                    await asyncio.wait({run.killed})

    def _report_ready(self) -> None:
        self._follower.report_ready()

    def _report_exit(self, run: Process, code: int) -> None:
        if self._flushing is not None and not self._flushing.done():
            self._flushing.add_done_callback(lambda _: self._report_exit(run, code))
        elif self._is_exiting and self._runs and run is self._runs[-1]:
            self._follower.report_exit(code)

    async def _follow(self) -> None:
        try:
            await self._follower.run()
            self.record.is_removed = True
            self._fail_start(PodwireError(f"pod/{self._pod} was deleted while its program started"))
        except Exception as error:
            if not self._fail_start(error):
                raise
        finally:
            self._kill()

    def _is_awaited(self) -> bool:
        return self._first_start is not None and not self._first_start.done()

    def _has_failed_start(self) -> bool:
        first = self._first_start
        return (
            first is not None and first.done() and not first.cancelled() and bool(first.exception())
        )

    def _end_start(self) -> None:
        """Let the test continue if it still waits for the first start."""
        if self._first_start is not None and not self._first_start.done():
            self._first_start.set_result(None)

    def _fail_start(self, error: BaseException) -> bool:
        """Raise ``error`` in the test if it still waits for the first start."""
        if self._first_start is None or self._first_start.done():
            return False
        self._first_start.set_exception(self.unservable or error)
        return True

    async def _on_state(self, state: str) -> None:
        run = self._living()
        if state == "exited" or (state == "frozen" and self._is_closing):
            self._is_exiting = False
            self._kill()
        elif state == "frozen":
            if run is not None:
                self._check_stoppable()
                run.instance.freeze()
        elif run is not None:
            run.instance.resume()
        elif not self._is_closing and not self._is_exiting:
            self._launch()

    def _launch(self) -> None:
        instance = Instance(self._namespace, self._pod, self._network, log=self._log)
        run = self._outside.copy().run(
            Process, instance, self._program, self._port, self._exit, self._startup_timeout_s
        )
        instance.give_up, instance.allowed_programs = self._give_up, self._allowed_programs
        instance.errors, instance.remains.older = self._errors, self.older
        self._provide_environment(instance)
        if not isinstance(self._loop, SimLoop):
            instance.check_container = functools.partial(self._check_container, run)
        self.record.runs.append(run.record)
        self._runs.append(run)
        self._serving = self._loop.create_task(
            self._serve(run), name="served.serve", context=self._outside.copy()
        )

    def _provide_environment(self, instance: Instance) -> None:
        environment = self._follower.environment
        assert environment is not None, "the first report of each run has it"
        self._hostname = environment["hostname"]
        instance.variables, instance.account = environment["variables"], environment["account"]
        instance.resolver_files = environment["resolver_files"]
        instance.mounts = mounts_for(environment["mounts"])
        instance.access = access_for(environment["access"])
        if instance.mounts:
            guard_files()
        try:
            check_local(instance.mounts)
        except UsageError as error:
            self._give_up(error)

    def _kill(self, *, has_crashed: bool = True) -> None:
        if run := self._living():
            self._errors.settle()
            run.instance.has_crashed = has_crashed and not self._is_closing
            run.kill()
        if self._serving is not None:
            self._serving.cancel()

    def _log(self, text: str) -> None:
        with contextlib.suppress(RuntimeError):  # a thread may outlive the loop
            self._loop.call_soon_threadsafe(
                self._follower.write_log, text, context=self._outside.copy()
            )

    async def _serve(self, run: Process) -> None:
        """Start an instance and listen for it, until cancelled."""
        await self._unwind_killed()
        with contextlib.ExitStack() as stack:
            try:
                await self._retrying(functools.partial(self._enter, run, stack))
                await run.start()
                if run.protocol is not None:
                    server = await self._listen(run, run.protocol)
                    run.stop_listening = stack.callback(server.close)
                    if run.instance.is_terminating:
                        server.close()
                elif self._tls is not None:
                    raise UsageError("tls= does not apply to a main function: set up TLS in it")
            except asyncio.CancelledError, GeneratorExit, KeyboardInterrupt, SystemExit:
                raise
            except BaseException as error:  # pytest's outcomes are not of the class Exception
                explain_failed_start(error, self._pod)
                self._check_exception(error)
                if isinstance(error, UsageError) and self.place.container:
                    self._explain_mistake(error)
                if not self._fail_start(error):
                    run.instance.fatal_error = error
                    run.instance.fail(error)
                    self._exit(run, EXIT_FAILED)
                return
            if not run.killed.done():
                run.record.ready_at = self._loop.time()
                self._report_ready()
            self._end_start()
            await self._loop.create_future()

    async def _enter(self, run: Process, stack: contextlib.ExitStack) -> None:
        run.instance.addresses = (*await self._network.getaddrinfo(self._hostname),)
        # In virtual time, this is earlier than the node's report.
        if watch := getattr(self._network, "watch_exit", None):
            on_exit = functools.partial(self._outside.copy().run, self._on_exit, run)
            stack.callback(await watch(on_exit))

    async def _retrying[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Call a function of the container's network, whose node may still boot."""
        while True:
            try:
                return await call()
            except ConnectionError, PodwireError:
                if self._is_awaited():
                    raise
                await asyncio.sleep(RETRY_S)

    async def _unwind_killed(self) -> None:
        """Release the locks of earlier instances, without running their shutdown hooks."""
        if len(self._runs) > MAX_KILLED:
            await self._runs[0].dispose()
            self._runs.popleft()
        crashed = [run for run in list(self._runs)[:-1] if run.instance.has_crashed]
        for run in crashed[:-MAX_CRASHED]:
            await run.dispose()
            self._runs.remove(run)
        for run in list(self._runs)[:-1]:
            await run.make_way()

    async def _listen(
        self, run: Process, factory: Callable[[], asyncio.Protocol]
    ) -> asyncio.AbstractServer:
        if self._tls is not None:
            factory = functools.partial(TlsAccepting, factory, self._tls, self._loop)

        def start(transport: PodTransport) -> None:
            if run.instance.state is not State.DEAD:
                transport.start(factory())

        def accept() -> Any:
            return PodTransport(run.instance, run.context.copy(), start)

        host = None if any(":" in each for each in run.instance.addresses) else "0.0.0.0"
        listen = functools.partial(self._network.create_server, accept, host, self._port or 0)
        server: asyncio.AbstractServer = await self._retrying(listen)
        run.instance.sockets[Port(socket.SOCK_STREAM, host or "::", self._port or 0)] = lambda: None
        return server
