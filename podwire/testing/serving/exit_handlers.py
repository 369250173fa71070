"""Runs the ``atexit`` handlers of served code when its pod exits, instead of the interpreter."""

from __future__ import annotations

import functools
import sys
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.errors import is_users
from podwire.testing.instances.imports import shared_module_being_imported
from podwire.testing.instances.instance import State, in_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.callers import calling_module

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance


def _is_for_process() -> bool:
    """Return whether a library registers a handler for state that all pods and the test share."""
    if calling_module().partition(".")[0] in sys.stdlib_module_names:
        return True  # such as that of weakref.finalize, which is registered on first use
    imported = shared_module_being_imported()
    return imported is not None and not is_users(imported)


def _register(
    instance: Instance, original: Hook, handler: Any, /, *args: Any, **options: Any
) -> Any:
    if not callable(handler) or _is_for_process():
        return original(handler, *args, **options)
    instance.exit_handlers.append((handler, functools.partial(handler, *args, **options)))
    return handler


def _unregister(instance: Instance, original: Hook, handler: object, /) -> None:
    kept = [each for each in instance.exit_handlers if each[0] != handler]
    if len(kept) == len(instance.exit_handlers):
        original(handler)
    instance.exit_handlers[:] = kept


def run(instance: Instance) -> None:
    """Call the handlers in reverse order, in the pod's context, unless it has crashed or hangs."""
    pending, instance.exit_handlers = instance.exit_handlers, []
    for _, call in reversed(pending):
        if instance.has_crashed or instance.state is not State.RUNNING:
            return
        try:
            call()
        except (Exception, SystemExit) as error:  # Python reports it, and keeps the exit code
            instance.fail(error)


EXIT_HANDLERS: Final = PatchSet(
    {"atexit: register": in_pods(_register), "atexit: unregister": in_pods(_unregister)},
    redirect_builtins=True,
)
