"""Runs a served program as the first process of its container, from its start to its exit."""

from __future__ import annotations

import asyncio
import inspect
import ipaddress
import logging
import math
import signal
import threading
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.backends.chosen_network import ChosenNetwork
from podwire.testing.instances import freezer
from podwire.testing.instances.holdings import LOOP_HOLDINGS, THREAD_HOLDINGS
from podwire.testing.instances.instance import CURRENT, State, outside_pods, rejection
from podwire.testing.instances.verdict import Run
from podwire.testing.serving import crash, exit_handlers, files, signals, stragglers, volumes
from podwire.testing.serving.blocked_loop import LoopCall
from podwire.testing.serving.failures import MAIN_TASK
from podwire.testing.serving.modules import separation
from podwire.testing.serving.modules.import_string import IMPORT_ADVICE, ImportString
from podwire.testing.serving.network.errors import RUN, owner_name
from podwire.testing.serving.network.pod import kernel_task
from podwire.testing.serving.programs import (
    LIFESPAN_TASK,
    check_program,
    is_application,
    is_function,
    started,
)
from podwire.testing.serving.teardown import unwind

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.testing.instances.instance import Instance
    from podwire.testing.serving.programs import Program

LOG: Final = logging.getLogger("podwire")
# A main function that exits this soon after it begins, or listens, has failed to start.
START_S: Final = 0.1
# When a function that has neither returned an application nor listened draws a warning, in real and
# virtual time.
SLOW_START_S: Final = 60.0
SLOW_START_VIRTUAL_S: Final = 300.0
# When it fails by default.  A factory may wait for its dependencies, even through an eviction.  A
# small idle cluster needs about half a minute of CPU time for these virtual hours.
STARTUP_TIMEOUT_S: Final = 900.0
STARTUP_TIMEOUT_VIRTUAL_S: Final = 3 * 3600.0
# How long a main function has to handle SIGTERM when the test has left it.
LAST_GRACE_S: Final = 5.0


def check_startup_timeout(seconds: float | None) -> None:
    """Raise UsageError unless the argument of ``serve`` is None or a positive number."""
    is_number = isinstance(seconds, int | float) and not isinstance(seconds, bool)
    if seconds is not None and not (is_number and seconds > 0):
        raise UsageError(f"startup_timeout must be a positive number of seconds, got {seconds!r}")


class _WatchedNetwork(ChosenNetwork):
    """Reports each address at which a program starts to listen."""

    def __init__(self, network: AsyncioNetwork, on_listen: Callable[[str, int], None]) -> None:
        super().__init__(lambda: asyncio.sleep(0, network))
        self._on_listen = on_listen

    async def create_server(self, *arguments: Any, **options: Any) -> Any:
        server = await super().create_server(*arguments, **options)
        self._on_listen(*server.address[:2])
        return server


class Process:
    """One instance of a program: an application with its hooks, or a main function."""

    def __init__(
        self,
        instance: Instance,
        program: Program,
        port: int | None,
        on_exit: Callable[[Process, int], None],
        startup_timeout_s: float | None = None,
    ) -> None:
        self.instance = instance
        self.context = instance.context()
        self.record = Run(instance.loop.time())
        self.killed: asyncio.Future[None] = instance.loop.create_future()
        self._is_unwound = False
        # After a crash: done when its threads have ended and its locks are free.
        self._abandoned: asyncio.Future[None] | None = None
        # Set when an application has started; a main function listens by itself.
        self.protocol: Callable[[], asyncio.Protocol] | None = None
        self.stop_listening: Callable[[], None] = lambda: None
        self._program, self._port, self._on_exit = program, port, on_exit
        self._main: asyncio.Task[None] | None = None
        self._ready: asyncio.Future[None] = instance.loop.create_future()
        # The address at which the program has listened on each port.
        self._addresses: dict[int, str] = {}
        # Set when native code has tried to listen on the port, so that waiting cannot help.
        self._unservable: UsageError | None = None
        self._is_application = not (isinstance(program, str) or is_function(program))
        is_virtual = isinstance(instance.loop, SimLoop)
        default_s = STARTUP_TIMEOUT_VIRTUAL_S if is_virtual else STARTUP_TIMEOUT_S
        self._limit_s = startup_timeout_s or default_s
        self._slow_s = min(self._limit_s, SLOW_START_VIRTUAL_S if is_virtual else SLOW_START_S)
        self._has_started = False
        self._is_exiting = False
        # Whether it has received SIGTERM, after which any exit is a requested one.
        self.is_asked_to_stop = False
        self._stopping = asyncio.Event()
        instance.exit = self._exit
        instance.on_native_server = self._on_native_server
        instance.network = _WatchedNetwork(instance.network, self._on_listen)

    async def start(self) -> None:
        """Return when the program can receive traffic; raise the error of its startup."""
        main = asyncio.create_task(self._run(), name=MAIN_TASK, context=self.context.copy())
        self._main = main
        if self._port is not None:
            await self._until_ready(main)
        if not self._is_application:
            await asyncio.wait({main}, timeout=START_S)
        if self._unservable is not None:
            # The library's own error only says that it could not listen.
            has_failed = main.done() and not main.cancelled()
            raise self._unservable from (main.exception() if has_failed else None)
        if main.cancelled():
            raise PodwireError("the application's startup was cancelled")
        if main.done():
            main.result()
            self._on_exit(self, 0)
        self._has_started = True
        main.add_done_callback(self._on_end)

    async def _until_ready(self, main: asyncio.Task[None]) -> None:
        either: set[asyncio.Future[None]] = {main, self._ready}

        async def is_starting_after(seconds: float) -> bool:
            timeout = None if math.isinf(seconds) else seconds
            done, _ = await asyncio.wait(
                either, timeout=timeout, return_when=asyncio.FIRST_COMPLETED
            )
            return not done and not self._is_application

        if await is_starting_after(self._slow_s):
            # Waiting cannot help a function that has bound its port to a loopback address.
            if self._port in self._addresses or self._slow_s == self._limit_s:
                raise TimeoutError(self._describe_slow_start(self._slow_s))
            problem = self._describe_slow_start(self._slow_s)
            LOG.warning("%s. It fails after %g s.", problem, self._limit_s)
            if await is_starting_after(self._limit_s - self._slow_s):
                raise TimeoutError(self._describe_slow_start(self._limit_s))
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)

    def _describe_slow_start(self, waited_s: float) -> str:
        found = ", ".join(f"port {port} at {host}" for port, host in self._addresses.items())
        return (
            f"{self._program!r} neither returned an application nor listened on port {self._port} "
            f"within {waited_s:g} s (it listens on {found or 'no port'}): listen at 0.0.0.0, omit "
            "port= if it is a worker, or raise startup_timeout= if it needs more time"
        )

    def _on_listen(self, host: str, port: int) -> None:
        self._addresses[port] = host
        is_reachable = port == self._port and not ipaddress.ip_address(host).is_loopback
        if is_reachable and not self._is_application:
            self._stop_waiting()

    def _on_native_server(self, library: str, port: int) -> None:
        """Fail the startup if native code takes the awaited port; any thread may call this."""
        if port != self._port or self._is_application or self._ready.done():
            return
        self._unservable = UsageError(
            f"served code in {owner_name(self.instance)} cannot listen on port {port} in native "
            f"code ({library}), which uses the host's network instead of the pod's: {RUN}"
        )
        self.instance.loop.call_soon_threadsafe(self._stop_waiting, context=outside_pods())

    def _stop_waiting(self) -> None:
        if not self._ready.done():
            self._ready.set_result(None)

    async def _run(self) -> None:
        if isinstance(self._program, str):
            self._import(ImportString(self._program))
        result: Any = self._program
        if not self._is_application:
            is_blocking = self._port is None and not inspect.iscoroutinefunction(result)
            if is_blocking:
                result = await asyncio.to_thread(self._call_blocking, result)
            else:
                result = self._call()
            if inspect.isawaitable(result):
                result = await result
            if self._port is None or self._ready.done():
                if is_application(result):
                    text = "returns an application: pass port=, on which it must not listen itself"
                    raise rejection(UsageError(f"{self._program!r} {text}"))
                return
            self._is_application = True
        self.instance.signal_handlers.setdefault(signal.SIGTERM, self._terminate)
        async with started(result) as self.protocol:
            self._ready.set_result(None)
            await self._stopping.wait()

    def _import(self, source: ImportString) -> None:
        """Replace an import string with the program in this instance's copy of its module."""
        self.instance.modules = separation.new_table()
        limits = self._slow_s, self._limit_s
        program = LoopCall(self.instance, source, self._port, *limits, IMPORT_ADVICE).run()
        if isinstance(program, str):
            raise UsageError(f"{self._program!r} names a string: name an application or a function")
        check_program(program, self._port, overlaps=False)
        self._program, self._is_application = program, not is_function(program)

    def _call(self) -> Any:
        return LoopCall(self.instance, self._program, self._port, self._slow_s, self._limit_s).run()

    def _call_blocking(self, function: Callable[[], Any]) -> Any:
        self.instance.main_thread = threading.current_thread()
        result = None
        try:
            result = signals.call_in_process(function)
            return result
        finally:
            if not inspect.isawaitable(result):  # in this thread, where they may block
                exit_handlers.run(self.instance)
            self.instance.main_thread = None

    def _terminate(self, *_: object) -> None:
        self.instance.is_terminating = True
        outside_pods().run(self.stop_listening)
        self._stopping.set()

    def _on_end(self, main: asyncio.Task[None]) -> None:
        if not self.killed.done():
            self._report_error(main)
        if not self._is_exiting:
            self._finish(int(main.cancelled() or main.exception() is not None))

    def _report_error(self, main: asyncio.Task[None]) -> None:
        try:
            error = main.exception()
        except asyncio.CancelledError as cancellation:
            if main.cancelling() or self._is_exiting or not self._has_started:
                return
            # Nothing has cancelled the program: the error has escaped from what it awaited.
            self.instance.errors.add_exception(cancellation)
            error = cancellation
        if error is not None:
            self.instance.fatal_error = error
            self.instance.fail(error)

    def _exit(self, code: int) -> None:
        if self._is_application or self._is_exiting or not self._has_started:
            outside_pods().run(self._on_exit, self, code)
        else:
            outside_pods().run(self._finish, code)

    def _finish(self, code: int) -> None:
        """Cancel the remaining tasks and wait for them, as ``asyncio.run`` does, and then exit."""

        async def finish() -> None:
            if tasks:
                await asyncio.wait(tasks)
            self._on_exit(self, code)

        self._is_exiting = True
        self.note_end(code)
        if not self.killed.done():
            tasks = freezer.tasks(self.instance.loop, CURRENT, self.instance)
            for task in tasks:
                task.cancel()
            kernel_task(self.instance, finish())

    def note_end(self, code: int | None) -> None:
        """Record the first end of the program; it has no code if something else has stopped it."""
        if self.record.ended_at == math.inf:
            code = None if self.is_asked_to_stop else code
            self.record.ended_at, self.record.code = self.instance.loop.time(), code
            self.record.error = None if code is None else self.instance.fatal_error

    async def shut_down(self) -> None:
        """Run the shutdown hooks or the SIGTERM handler of a running program; raise its error."""
        if self._main is None or not self._has_started or self.instance.state is not State.RUNNING:
            return
        if self._is_application:
            self._main.remove_done_callback(self._on_end)
            self._stopping.set()
            await asyncio.wait({self._main, self.killed}, return_when=asyncio.FIRST_COMPLETED)
            if not self.killed.done() and not self._main.cancelled():
                self._main.result()
        elif callable(self.instance.signal_handlers.get(signal.SIGTERM)):
            signals.deliver(self.instance, signal.SIGTERM)
            await asyncio.wait({self.killed}, timeout=LAST_GRACE_S)

    def kill(self) -> None:
        """Stop the program for good."""
        if not self.killed.done():
            self.killed.set_result(None)
            self.note_end(None)
            self.context.copy().run(exit_handlers.run, self.instance)
            sockets = list(self.instance.sockets)
            self.instance.kill()
            files.release(self.instance)
            if self.instance.has_crashed and freezer.can_hold(self.instance.loop):
                self._abandoned = crash.abandon(self.instance, self._program, sockets)

    async def make_way(self) -> None:
        """Release the locks of the dead program for its successor; no shutdown hook runs."""
        if self._abandoned is not None:
            await _until_done(self._abandoned)
        elif not self._is_unwound:
            await unwind(self.instance, (MAIN_TASK, LIFESPAN_TASK) if self.protocol else ())
            self._is_unwound = True
            await stragglers.stop_after_exit(self.instance)

    async def dispose(self) -> None:
        """Free all that remains of the dead program."""
        if self._abandoned is not None:
            await _until_done(self._abandoned)
            crash.free(self.instance)
        else:
            await unwind(self.instance)
            await stragglers.stop_after_exit(self.instance)
        volumes.remove_layer(self.instance)
        if not self.instance.threads:
            THREAD_HOLDINGS.forget(self.instance)
        LOOP_HOLDINGS.forget(self.instance)


async def _until_done(work: asyncio.Future[None]) -> None:
    if not work.done():
        await asyncio.wait({work})  # cancelling the caller must not cancel the work
    work.result()
