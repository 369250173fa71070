"""Identifies the pod to which the running Python code belongs.

Served code shares the test's process and event loop.  A context variable tells the two apart:
tasks and callbacks inherit it from the code that created them.
"""

from __future__ import annotations

import asyncio
import contextvars
import enum
import re
import sys
import threading
import traceback
import weakref
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.warning_filters import IN_CLUSTER
from podwire.emulator.host.file_access import FileAccess
from podwire.emulator.net.sim.loop import NotSimulatedError
from podwire.testing.instances import freezer
from podwire.testing.instances.errors import ErrorLog, has_users_assertion
from podwire.testing.instances.remains import Remains
from podwire.testing.instances.retry_loops import RetryLimit

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine
    from concurrent.futures import ThreadPoolExecutor

    from podwire.emulator.host.mounts import Mount
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.testing.instances.imports import Modules

# What a StatefulSet or a ReplicaSet appends to the names of its pods.
_REPLICA_SUFFIX: Final = re.compile(r"-(\d+|[bcdfghjklmnpqrstvwxz2456789]{5})$")
# These close a connection while they handle the exception of its handler.
SERVERS: Final = ("aiohttp", "uvicorn")


class State(enum.Enum):
    """Whether an instance's code runs."""

    RUNNING = "running"
    FROZEN = "frozen"
    # Killed or shut down.  Its sockets are closed, and it must not open new ones.
    DEAD = "dead"


class Killed(asyncio.CancelledError):
    """Ends a thread or a task of a dead instance."""


@dataclass
class Crash:
    """Whether an instance was killed, rather than exiting or being shut down."""

    has_happened: bool = False


@dataclass(eq=False)
class Instance:
    """One run of a served program in one pod, from the container's start to its exit."""

    namespace: str
    pod: str
    network: AsyncioNetwork
    loop: asyncio.AbstractEventLoop = field(default_factory=asyncio.get_running_loop, kw_only=True)
    # The pod's IP addresses, in the order of its resolver.
    addresses: tuple[str, ...] = field(default=(), kw_only=True)
    state: State = State.RUNNING
    # Its open sockets and temporary files, each with the function that ``kill`` calls to close it.
    sockets: dict[object, Callable[[], object]] = field(default_factory=dict, repr=False)
    unix_sockets: weakref.WeakSet[Any] = field(default_factory=weakref.WeakSet, repr=False)
    # The task that opens or closes its most recent listener.
    last_change: asyncio.Task[None] | None = field(default=None, repr=False)
    # Appends text to the container's log; any thread may call it.
    log: Callable[[str], None] = field(default=lambda text: None, repr=False)
    errors: ErrorLog = field(default_factory=ErrorLog, repr=False)
    # Ends the container with an exit code; only the event loop's thread may call it.
    exit: Callable[[int], None] = field(default=lambda code: None, repr=False)
    # Fails its start or its call, because it cannot be served; any thread may call it.
    give_up: Callable[[Exception], None] = field(
        default=lambda error: None, repr=False, kw_only=True
    )
    # Called with a library's name and the host's port on which that native code is about to
    # listen; any thread may call it.
    on_native_server: Callable[[str, int], None] = field(
        default=lambda library, port: None, repr=False, kw_only=True
    )
    # The programs of the host that it may start; None where ``allow_programs=`` does not exist.
    allowed_programs: frozenset[str] | None = field(default=frozenset(), kw_only=True)
    # Set while its function runs on the event loop, where no timer can end a wait.  It gets one
    # attempt, which takes a timeout, and the whole timeout, and returns whether the wait succeeded.
    wait_on_loop: Callable[[Callable[[float], object], float | None], bool] | None = field(
        default=None, repr=False, kw_only=True
    )
    retry_limit: RetryLimit = field(default_factory=RetryLimit, repr=False, kw_only=True)
    # In real time, socket errors may precede the report of the container's exit.  This returns
    # when the instance is dead, or the container is known to run.
    check_container: Callable[[], Coroutine[Any, Any, None]] | None = None
    # Whether its node is about to crash, which resets connections instead of closing them.
    resets_connections: bool = False
    # Whether closing a connection waits for its unsent data; not when its ``serve`` block ends.
    waits_for_peers: bool = True
    crash: Crash = field(default_factory=Crash)
    # After a crash, the objects that its code could reach.
    remains: Remains = field(default_factory=Remains, repr=False)
    # The identifiers of the event loop's thread, and of the others that run its code right now.
    loop_thread: int = field(default_factory=threading.get_ident, repr=False)
    threads: set[int] = field(default_factory=set, repr=False)
    # Those of them that are already leaving its code.
    ending_threads: set[int] = field(default_factory=set, repr=False)
    # Whether it is dead, and its tasks and threads are being ended or have ended.
    is_unwinding: bool = False
    # Whether some of its threads have not ended in time after an exit or a shutdown.
    has_overdue_threads: bool = False
    # Its private copy of each thread pool that it has used.
    pools: weakref.WeakKeyDictionary[ThreadPoolExecutor, ThreadPoolExecutor] = field(
        default_factory=weakref.WeakKeyDictionary, repr=False
    )
    # What it has passed to ``loop.set_default_executor``.
    default_executor: ThreadPoolExecutor | None = field(default=None, repr=False)
    # What anyio stores for each event loop, such as its thread limiter and its workers.
    anyio_state: dict[Any, Any] = field(default_factory=dict, repr=False)
    signal_handlers: dict[int, Any] = field(default_factory=dict, repr=False)
    # The thread in which a blocking main function runs.
    main_thread: threading.Thread | None = field(default=None, repr=False)
    # What a signal handler has raised, until that thread has received it.
    interruption: BaseException | None = field(default=None, repr=False)
    # The exception that ends the program, which may be SystemExit.
    fatal_error: BaseException | None = field(default=None, repr=False)
    # Whether its application shuts down because of SIGTERM.
    is_terminating: bool = False
    # The container's variables that hide the host's, and the files of its service account.
    variables: dict[str, str] = field(default_factory=dict, repr=False)
    account: dict[str, str] = field(default_factory=dict, repr=False)
    # The text of its /etc/resolv.conf and /etc/hosts at its start, by path.
    resolver_files: dict[str, str] = field(default_factory=dict, repr=False)
    # The mounts of its container, parents first; none unless it replaces an image.
    mounts: list[Mount] = field(default_factory=list, repr=False)
    access: FileAccess = field(default_factory=FileAccess, repr=False)
    # A temporary file for each of the container's files that it has used, by path, and the
    # temporary directory of its writable layer as "/".
    file_copies: dict[str, Any] = field(default_factory=dict, repr=False)
    # Its private subclass of each library class that stores a global setting.
    subclasses: dict[type, type] = field(default_factory=dict, repr=False)
    # Its default kr8s client on each event loop, by that loop's dispatcher.
    kr8s_clients: dict[object, Any] = field(default_factory=dict, repr=False)
    # Its copies of the project's modules, if an import string names its program.
    modules: Modules | None = field(default=None, repr=False, kw_only=True)
    # The variables that it has set in ``os.environ``; None for those that it has deleted.
    changed_variables: dict[str, str | None] = field(default_factory=dict, repr=False)
    # Its attributes of each ``threading.local`` on the event loop's thread, by the object's ID.
    thread_locals: dict[int, tuple[weakref.ref[Any], dict[str, Any]]] = field(
        default_factory=dict, repr=False
    )
    # Each function that it has passed to ``atexit.register``, and the call with its arguments.
    exit_handlers: list[tuple[object, Callable[[], object]]] = field(
        default_factory=list, repr=False
    )

    @property
    def workload(self) -> str:
        """The namespace and the part of the pod's name that its replicas have in common."""
        return f"{self.namespace}/{_REPLICA_SUFFIX.sub('', self.pod)}"

    @property
    def has_crashed(self) -> bool:
        """Whether it was killed, rather than exiting or being shut down."""
        return self.crash.has_happened

    @has_crashed.setter
    def has_crashed(self, value: bool) -> None:
        self.crash.has_happened = value

    @property
    def kills_threads(self) -> bool:
        """Whether its threads must end without any cleanup."""
        return self.has_crashed or self.has_overdue_threads

    def context(self) -> contextvars.Context:
        """Return a copy of the current context in which code belongs to this instance."""
        context = contextvars.copy_context()
        context.run(CURRENT.set, self)
        context.run(IN_CLUSTER.set, False)
        return context

    def record(self, error: BaseException) -> None:
        """Report an exception to the test, unless it is a cancellation or the program is dead."""
        if not (self.is_unwinding or isinstance(error, asyncio.CancelledError | SystemExit)):
            self.errors.add_exception(error)

    def record_handled_assertion(self) -> None:
        """Report the assertion because of which a server closes a connection; it may not log it."""
        error = sys.exception()
        if error is None or error.__traceback__ is None or CURRENT.get() is not self:
            return
        handler = error.__traceback__.tb_frame
        package = str(handler.f_globals.get("__name__")).partition(".")[0]
        if package in SERVERS and has_users_assertion(error):
            self.record(error)

    def fail(self, error: BaseException) -> None:
        """Report an exception that ends the program to the test, and to the container's log."""
        self.record(error)
        if not isinstance(error, SystemExit):
            self.log("".join(traceback.format_exception(error)))

    def check_interruption(self) -> None:
        """In the thread of a blocking main function, raise what a signal handler has raised."""
        if (error := self.interruption) and threading.current_thread() is self.main_thread:
            self.interruption = None
            raise error

    def freeze(self) -> None:
        """Hold back all tasks, timers and callbacks until ``resume``."""
        if self.state is State.RUNNING:
            self.state = State.FROZEN
            freezer.hold(asyncio.get_running_loop(), CURRENT, self)

    def resume(self) -> None:
        """Continue after ``freeze``; timers that expired in between fire now."""
        if self.state is State.FROZEN:
            self.state = State.RUNNING
            freezer.release(asyncio.get_running_loop(), self)

    def kill(self) -> None:
        """Hold back all code for good, and close the sockets, as the kernel does."""
        self.freeze()
        self.state = State.DEAD
        for close in list(self.sockets.values()):
            close()


CURRENT: Final[contextvars.ContextVar[Instance | None]] = contextvars.ContextVar(
    "podwire_instance", default=None
)


def current_pod() -> str | None:
    """Return the name of the pod in which the calling code is served, or None outside pods.

    It works in the hooks, handlers, tasks and factory of a program passed to ``Cluster.serve``.
    """
    instance = CURRENT.get()
    return None if instance is None else instance.pod


def instance_on(loop: object) -> Instance | None:
    """Return the instance of the calling code, if ``loop`` is its event loop."""
    instance = CURRENT.get()
    return instance if instance is not None and instance.loop is loop else None


def rejection(error: Exception) -> Exception:
    """Report to the test that a call is rejected, if served code makes it; return the error."""
    if (instance := CURRENT.get()) is not None and not instance.is_unwinding:
        instance.errors.add_rejection(error)
    return error


def reporting_rejection(call: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
    """Call a method of the event loop, which virtual time may reject."""
    try:
        return call(*args, **options)
    except NotSimulatedError as error:
        raise rejection(error) from None


def in_pods(hook: Callable[..., Any]) -> Callable[..., Any]:
    """Limit a patch to served code; ``hook`` receives the instance before the original."""

    def dispatch(original: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        if (instance := CURRENT.get()) is None:
            return original(*args, **options)
        return hook(instance, original, *args, **options)

    return dispatch


def is_dead() -> bool:
    """Return whether the calling code belongs to an instance that has been killed."""
    instance = CURRENT.get()
    return instance is not None and instance.state is State.DEAD


def is_terminating() -> bool:
    """Return whether the calling code belongs to an application that has received SIGTERM."""
    instance = CURRENT.get()
    return instance is not None and instance.is_terminating


def outside_pods() -> contextvars.Context:
    """Return a copy of the current context for Podwire's own work on behalf of served code."""
    context = contextvars.copy_context()
    context.run(CURRENT.set, None)
    return context
