"""Gives each instance its own signal handlers, which never affect the test process.

Served code is process 1 of its container, so Linux discards a signal that it does not handle.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import os
import signal
import sys
import threading
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances import freezer
from podwire.testing.instances.instance import CURRENT, in_pods, outside_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.network.errors import rejected

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance

EXIT_INTERRUPTED: Final = 128 + signal.SIGINT
# How long a blocking main function has to receive the exception of a handler.
INTERRUPT_WITHIN_S: Final = 1.0
# What each instance has passed to ``signal.set_wakeup_fd``.
_WAKEUP_DESCRIPTORS: Final[weakref.WeakKeyDictionary[Instance, int]] = weakref.WeakKeyDictionary()


def deliver(instance: Instance, number: int) -> None:
    """Run the handler of a signal in the pod; a frozen instance runs it when it resumes."""

    async def handle() -> None:
        try:
            if instance.main_thread is None:
                _raise_signal(instance, None, number)
            else:  # the handler of a blocking program may block too
                await asyncio.to_thread(_handle_for_thread, instance, number)
                await asyncio.sleep(INTERRUPT_WITHIN_S)
                if error := instance.interruption:
                    instance.interruption = None
                    call_in_process(_raise, error)
        except Exception as error:
            instance.fail(error)
            instance.exit(1)

    instance.loop.call_soon(lambda: asyncio.create_task(handle()), context=instance.context())


def _handle_for_thread(instance: Instance, number: int) -> None:
    try:
        if callable(handler := _getsignal(instance, None, number)):
            _write_wakeup_byte(instance, number)
            handler(int(number), None)
    except (Exception, KeyboardInterrupt, SystemExit) as error:
        instance.interruption = error


def _raise(error: BaseException) -> None:
    raise error


def call_in_process(function: Callable[..., Any], *args: Any) -> Any:
    """Call a main function or a signal handler."""
    try:
        return function(*args)
    except KeyboardInterrupt:  # it would end the test run
        sys.exit(EXIT_INTERRUPTED)


def _getsignal(instance: Instance, _: object, number: int) -> Any:
    if number not in signal.valid_signals():
        raise ValueError("signal number out of range")
    default = signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL
    return instance.signal_handlers.get(number, default)


def _check_main_thread(instance: Instance, function: str) -> None:
    is_on_loop = asyncio._get_running_loop() is instance.loop
    if not is_on_loop and threading.current_thread() is not instance.main_thread:
        raise ValueError(f"{function} only works in main thread of the main interpreter")


def _signal(instance: Instance, _: object, number: int, handler: Any) -> Any:
    _check_main_thread(instance, "signal")
    if not callable(handler) and handler not in (signal.SIG_DFL, signal.SIG_IGN):
        raise TypeError("signal handler must be signal.SIG_IGN, signal.SIG_DFL, or a callable")
    previous = _getsignal(instance, None, number)
    instance.signal_handlers[number] = handler
    return previous


def _raise_signal(instance: Instance, _: object, number: int) -> None:
    if number and callable(handler := _getsignal(instance, None, number)):
        _write_wakeup_byte(instance, number)
        call_in_process(handler, int(number), None)


def _set_wakeup_fd(instance: Instance, _: Hook, descriptor: int, /, **__: object) -> int:
    _check_main_thread(instance, "set_wakeup_fd")
    if descriptor != -1 and os.get_blocking(descriptor):
        raise ValueError(f"the fd {descriptor} must be in non-blocking mode")
    previous = _WAKEUP_DESCRIPTORS.get(instance, -1)
    _WAKEUP_DESCRIPTORS[instance] = descriptor
    return previous


def _write_wakeup_byte(instance: Instance, number: int) -> None:
    """Wake the event loop of a blocking main function, which reads the signal's number."""
    descriptor = _WAKEUP_DESCRIPTORS.get(instance, -1)
    if descriptor != -1:
        with contextlib.suppress(OSError):  # it is full or closed
            os.write(descriptor, bytes([number]))


def _kill(instance: Instance, original: Hook, pid: int, number: int) -> None:
    if pid in (0, os.getpid()):
        _raise_signal(instance, None, number)
    else:
        original(pid, number)


def _reject_timer(instance: Instance, *_: object) -> None:
    raise rejected(instance, "a timer that sends SIGALRM", "use asyncio.timeout")


def _add_handler(instance: Instance, _: Hook, sig: int, callback: Any, *args: Any) -> None:
    if asyncio.iscoroutine(callback) or inspect.iscoroutinefunction(callback):
        raise TypeError("coroutines cannot be used with add_signal_handler()")
    context, call_soon = contextvars.copy_context(), instance.loop.call_soon_threadsafe
    _signal(
        instance, None, sig, lambda *_: call_soon(call_in_process, callback, *args, context=context)
    )


def _all_tasks(instance: Instance, original: Hook, loop: Any = None) -> Any:
    """Return only the pod's tasks, because signal handlers often cancel all that they get."""
    if (loop or asyncio.get_running_loop()) is not instance.loop:
        return original(loop)
    own = outside_pods().run(freezer.tasks, instance.loop, CURRENT, instance)
    return {*own, asyncio.current_task(instance.loop)} - {None}


SIGNALS: Final = PatchSet(
    {
        "_signal: signal": in_pods(_signal),
        "_signal: getsignal": in_pods(_getsignal),
        "signal: raise_signal": in_pods(_raise_signal),
        "signal: pthread_kill": in_pods(lambda own, _, __, number: _raise_signal(own, _, number)),
        "signal: alarm setitimer": in_pods(_reject_timer),
        "signal: set_wakeup_fd": in_pods(_set_wakeup_fd),
        # The signals of served code never interrupt a system call.
        "signal: siginterrupt": in_pods(lambda *_: None),
        "os: kill": in_pods(_kill),
        "asyncio: all_tasks": in_pods(_all_tasks),
    },
    redirect_builtins=True,
)
LOOP_SIGNALS: Final = PatchSet(
    {
        "asyncio.BaseEventLoop: add_signal_handler": in_pods(_add_handler),
        "asyncio.BaseEventLoop: remove_signal_handler": in_pods(
            lambda instance, _, sig: instance.signal_handlers.pop(sig, None) is not None
        ),
        "asyncio.BaseEventLoop: stop": in_pods(lambda instance, _: instance.exit(0)),
    }
)
