"""Measures the CPU time of programs that share a thread.

A program consists of a coroutine, the tasks that it starts, and its connections.  Each of their
steps is measured, including packet processing, which a kernel also charges to the program.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Coroutine
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

_T = TypeVar("_T")


class Usage:
    """What one program has used."""

    __slots__ = ("_is_running", "cpu_s")

    def __init__(self) -> None:
        self.cpu_s = 0.0
        self._is_running = False

    def counting(self, work: Coroutine[Any, Any, _T]) -> Counted[_T]:
        """The same work, counted here with all tasks that it starts."""
        return Counted(work, self)

    def call(self, function: Callable[..., _T], *arguments: Any) -> _T:
        """Call a function, and count its time, unless that of its caller is counted."""
        if self._is_running:
            return function(*arguments)
        self._is_running, began_s = True, time.thread_time()
        try:
            return function(*arguments)
        finally:
            self._is_running = False
            self.cpu_s += time.thread_time() - began_s


# The usage of the program to which the running code belongs.
_current: ContextVar[Usage | None] = ContextVar("usage", default=None)


def current_usage() -> Usage | None:
    """Where the running code is counted, if it belongs to a program."""
    return _current.get()


class Counted(Coroutine[Any, Any, _T]):
    """A coroutine whose steps are measured."""

    __slots__ = ("_usage", "_work")

    def __init__(self, work: Coroutine[Any, Any, _T], usage: Usage) -> None:
        self._work = work
        self._usage = usage

    def send(self, value: Any) -> Any:
        """Take one step."""
        _current.set(self._usage)
        return self._usage.call(self._work.send, value)

    def throw(self, *error: Any) -> Any:
        """Take one step with an exception."""
        _current.set(self._usage)
        return self._usage.call(self._work.throw, *error)

    def close(self) -> None:
        """End it."""
        self._work.close()

    def __await__(self) -> Generator[Any, Any, _T]:
        """Count the steps where it is awaited."""
        return self

    def __iter__(self) -> Counted[_T]:
        return self

    def __next__(self) -> Any:
        return self.send(None)


def count_tasks(loop: asyncio.AbstractEventLoop) -> None:
    """Account for the tasks that programs start, unless the loop has a custom task factory.

    Simulated worlds have such loops: there, CPU time would make runs nondeterministic.
    """
    if loop.get_task_factory() is None:
        loop.set_task_factory(_make_task)


def _make_task(loop: asyncio.AbstractEventLoop, work: Any, **options: Any) -> asyncio.Task[Any]:
    context = options.get("context")
    usage = _current.get() if context is None else context.get(_current)
    if usage is not None and not isinstance(work, Counted):
        work = usage.counting(work)
    return asyncio.Task(work, loop=loop, **options)
