"""Intercepts the exits, unhandled exceptions and rejected calls of served code on an event loop."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import sys
import traceback
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError
from podwire.testing.instances import activity
from podwire.testing.instances.errors import has_users_assertion, is_installed
from podwire.testing.instances.instance import (
    CURRENT,
    Instance,
    reporting_rejection,
)
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.network.errors import RUN
from podwire.testing.serving.programs import LIFESPAN_TASK
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from types import FrameType

MAIN_TASK: Final = "served.main"


def explain_failed_start(error: BaseException, pod: str) -> None:
    """Add notes to the error of a startup, such as that of Twisted's reactor on its second run."""
    error.add_note(f"The program of pod/{pod} failed to start.")
    frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
    files = [frame.f_code.co_filename for frame in frames if not _is_runtime(frame)]
    is_explained = isinstance(error, PodwireError | OSError) or not isinstance(error, Exception)
    if files and is_installed(files[-1]) and not is_explained:
        error.add_note(
            "Served code shares libraries with the test, other pods and earlier starts. If this "
            f"library needs the main thread, or needs a new process each time, {RUN}."
        )


def _is_runtime(frame: FrameType) -> bool:
    """Return whether a frame is Podwire's or the standard library's, which raise for a caller."""
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    return package == "podwire" or package in sys.stdlib_module_names


def _run_once(original: Hook) -> None:
    """End the container whose task or callback raises SystemExit, instead of the loop."""
    try:
        original()
    except SystemExit as error:
        frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
        step = next((each for each in frames if each.f_code is asyncio.Handle._run.__code__), None)
        if step is None or (instance := step.f_locals["self"]._context.get(CURRENT)) is None:
            raise
        instance.fatal_error = error
        if isinstance(error.code, int | None):
            instance.exit((error.code or 0) & 0xFF)
        else:
            instance.log(f"{error.code}\n")
            instance.exit(1)
    finally:
        if THREAD.simulation is None:  # threads run while the loop waits
            activity.switch_to(None)


def _create_task(original: Hook, *args: Any, **options: Any) -> Any:
    task, context = original(*args, **options), options.get("context")
    if (instance := CURRENT.get() if context is None else context.get(CURRENT)) is not None:
        task.add_done_callback(functools.partial(_ended, instance), context=contextvars.Context())
    return task


def _ended(instance: Instance, task: Any) -> None:
    if (error := task._exception) is None:  # ``exception()`` marks it as retrieved
        return
    if isinstance(error, SystemExit) or instance.is_unwinding:
        task.exception()
    elif has_users_assertion(error) and task.get_name() not in (MAIN_TASK, LIFESPAN_TASK):
        instance.record(error)  # even if it is awaited, as ``gather`` can hide it
    else:
        instance.errors.add_failed_task(task)


def _call_exception_handler(original: Hook, context: dict[str, Any]) -> None:
    if "future" in context and isinstance(context.get("exception"), SystemExit):
        return  # it has ended the container; aiohttp starts its tasks without ``create_task``
    own = getattr(context.get("handle"), "_context", None)
    instance = CURRENT.get() if own is None else own.get(CURRENT)
    # The garbage collector reports futures, in the context of whatever code happens to run.
    if instance is not None and context.get("exception") and "future" not in context:
        instance.record(context["exception"])
    original(context)


EXITS: Final = PatchSet({"asyncio.BaseEventLoop: _run_once": _run_once})
ERRORS: Final = PatchSet(
    {
        "asyncio.BaseEventLoop: create_task": _create_task,
        "asyncio.BaseEventLoop: call_exception_handler": _call_exception_handler,
        "asyncio.BaseEventLoop: subprocess_exec subprocess_shell connect_read_pipe "
        "connect_write_pipe sock_recvfrom sock_sendto": reporting_rejection,
    }
)
