"""Detects a program that cannot be served, because it calls socket functions without their hooks.

A reference that was taken before the hooks were installed, usually during an import, still refers
to the original.  Those of ``send`` and ``recv`` work in a pod, unlike ``accept`` and lookups.
"""

from __future__ import annotations

import contextlib
import socket
import sys
import threading
import traceback
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.testing.instances.errors import causes_of, is_installed, is_users
from podwire.testing.instances.instance import State, outside_pods
from podwire.testing.serving.network.errors import RUN

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

# How long the error of a lookup may take from a library's thread to the code under test.
DELIVERY_S: Final = 2.0
EARLY_REFERENCE: Final = "through a reference that was taken outside the pod, as during an import"


def explain_unhooked_accept(error: BaseException, pod: str) -> UsageError | None:
    """Return the error for the test, if the original ``accept`` has led to an exception."""
    if not any(map(_is_from_unhooked_accept, causes_of(error))):
        return None
    text = (
        f"served code in pod {pod} cannot accept connections, because it calls socket.accept "
        f"{EARLY_REFERENCE}: {RUN}"
    )
    return _caused_by(error, text)


def check_closing_listener(instance: Instance) -> None:
    """Give up the program if such an exception closes a listener; it may never be reported."""
    pod = f"{instance.namespace}/{instance.pod}"
    if (error := sys.exception()) and (explained := explain_unhooked_accept(error, pod)):
        instance.give_up(explained)


def _caused_by(cause: BaseException, text: str) -> UsageError:
    try:
        raise UsageError(text) from cause
    except UsageError as error:
        return error


def _is_from_unhooked_accept(error: BaseException) -> bool:
    """In a pod, the hook calls the original only for other families, such as Unix sockets."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if not (frames and isinstance(error, OSError) and linux.errno_of(error) == linux.EINVAL):
        return False
    frame = frames[-1]
    is_accept = frame.f_globals is vars(socket) and frame.f_code.co_name == "accept"
    family = getattr(frame.f_locals.get("self"), "family", None) if is_accept else None
    return family in (socket.AF_INET, socket.AF_INET6)


def watch_rejected_lookup(instance: Instance, error: Exception) -> None:
    """Give up the program if a library's own thread gets this error and does not pass it on.

    The library expects only network errors, so its caller would wait for the address forever.
    """

    def check() -> None:
        frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
        has_arrived = any(is_users(frame.f_code.co_filename) for frame in frames)
        if not has_arrived and instance.state is not State.DEAD:
            text = (
                f"served code in pod {instance.namespace}/{instance.pod} cannot look up names, "
                f"because a library calls the host's resolver {EARLY_REFERENCE}, and hides the "
                f"error: {RUN}"
            )
            instance.give_up(_caused_by(error, text))

    files = [frame.f_code.co_filename for frame, _ in traceback.walk_stack(sys._getframe())]
    is_on_loop = threading.get_ident() == instance.loop_thread
    if not is_on_loop and any(map(is_installed, files)) and not any(map(is_users, files)):
        loop = instance.loop
        with contextlib.suppress(RuntimeError):  # a thread may outlive the loop
            loop.call_soon_threadsafe(loop.call_later, DELIVERY_S, check, context=outside_pods())
