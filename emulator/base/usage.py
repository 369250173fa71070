"""Measures the CPU time of programs that share a thread, and freezes them.

A program consists of a coroutine, the tasks that it starts, and its connections.  Each of their
steps is measured, including packet processing, which a kernel also charges to the program.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Coroutine
from contextvars import Context, ContextVar, copy_context
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.browser_mode import IN_BROWSER
from podwire.emulator.base.clock import thread_time

if TYPE_CHECKING:
    from collections.abc import Callable, Generator


# For hosts where ``resident_bytes`` returns 0.  In a browser, CPU time is not measured either.
UNMEASURED: Final = "resource usage is measured only when Podwire runs on Linux"


def resident_bytes() -> int:
    """Return the memory of this process, including what it shares; 0 where that is unknown."""
    if IN_BROWSER:
        return 0
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    except OSError, ValueError:
        return 0


class Usage:
    """What one program has used."""

    __slots__ = ("_held", "_is_running", "cpu_s", "is_frozen")

    def __init__(self) -> None:
        self.cpu_s = 0.0
        self._is_running = False
        self.is_frozen = False
        self._held: list[Callable[[], object]] = []

    def set_frozen(self, is_frozen: bool) -> None:
        """Stop the program's tasks and connections before their next step, or resume them."""
        self.is_frozen = is_frozen
        if not is_frozen:
            held, self._held = self._held, []
            for call in held:
                asyncio.get_running_loop().call_soon(call)

    def hold(self, call: Callable[[], object]) -> None:
        """Make a call when the frozen program resumes; each task or socket holds at most one."""
        self._held.append(call)

    def counting[T](self, work: Coroutine[Any, Any, T]) -> Counted[T]:
        """The same work, counted here with all tasks that it starts."""
        return Counted(work, self)

    def call[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a function, and count its time, unless that of its caller is counted."""
        if self._is_running:
            return function(*arguments)
        self._is_running, began_s = True, thread_time()
        try:
            return function(*arguments)
        finally:
            self._is_running = False
            self.cpu_s += thread_time() - began_s


# The usage of the program to which the running code belongs.
_current: ContextVar[Usage | None] = ContextVar("usage", default=None)


def current_usage() -> Usage | None:
    """Where the running code is counted, if it belongs to a program."""
    return _current.get()


class Counted[T](Coroutine[Any, Any, T]):
    """A coroutine whose steps are measured."""

    __slots__ = ("_error", "_is_timed", "_usage", "_work")

    def __init__(self, work: Coroutine[Any, Any, T], usage: Usage, is_timed: bool = True) -> None:
        self._is_timed = is_timed
        # The exception that arrived while the program was frozen.
        self._error: tuple[Any, ...] = ()
        self._work = work
        self._usage = usage

    def send(self, value: Any) -> Any:
        """Take one step."""
        if self._usage.is_frozen:
            return self._until_resumed()
        if self._error:
            return self.throw(*self._error)
        _current.set(self._usage)
        if self._is_timed:
            return self._usage.call(self._work.send, value)
        return self._work.send(value)

    def throw(self, *error: Any) -> Any:
        """Take one step with an exception."""
        if self._usage.is_frozen:
            self._error = error
            return self._until_resumed()
        self._error = ()
        _current.set(self._usage)
        return self._usage.call(self._work.throw, *error)

    def _until_resumed(self) -> object:
        """Return what a task expects from a coroutine that awaits a future."""
        resumed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._usage.hold(lambda: None if resumed.done() else resumed.set_result(None))
        return next(resumed.__await__())

    def close(self) -> None:
        """End it."""
        self._work.close()

    def __await__(self) -> Generator[Any, Any, T]:
        """Count the steps where it is awaited."""
        return self

    def __iter__(self) -> Counted[T]:
        return self

    def __next__(self) -> Any:
        return self.send(None)


def count_tasks(loop: asyncio.AbstractEventLoop) -> None:
    """Attribute the tasks that programs start to these programs.

    With a custom task factory they are not timed.  Simulated worlds have such loops: there, CPU
    time would make runs nondeterministic.
    """
    factory = loop.get_task_factory()
    if not isinstance(factory, _TaskFactory):
        loop.set_task_factory(_TaskFactory(factory))


class _TaskFactory:
    def __init__(self, inner: Callable[..., Any] | None) -> None:
        self._inner = inner

    def __call__(self, loop: asyncio.AbstractEventLoop, work: Any, **options: Any) -> Any:
        context = options.get("context")
        usage = _current.get() if context is None else context.get(_current)
        if usage is not None and not isinstance(work, Counted):
            work = Counted(work, usage, self._inner is None)
        if self._inner is not None:
            return self._inner(loop, work, **options)
        return asyncio.Task(work, loop=loop, **options)


def outside_programs() -> Context:
    """Return a copy of the current context, for a task that belongs to no program."""
    context = copy_context()
    context.run(_current.set, None)
    return context
