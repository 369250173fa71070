"""Closes the Unix sockets of a crashed instance; they do not pass through its pod's network."""

from __future__ import annotations

import contextlib
import os
import socket
import sys
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import in_pods
from podwire.testing.patches.installer import Hook, PatchSet

if TYPE_CHECKING:
    from collections.abc import Container

    from podwire.testing.instances.instance import Instance

# The frames between the code that creates a socket and the hook.
_PASSING: Final = ("socket", PatchSet.__module__, in_pods.__module__, __name__)


def _create(instance: Instance, original: Hook, sock: Any, /, *args: Any, **options: Any) -> None:
    original(sock, *args, **options)
    if sock.family == getattr(socket, "AF_UNIX", None) and _is_for_program():
        instance.unix_sockets.add(sock)


def _is_for_program() -> bool:
    """Return whether the program creates the socket; Podwire and event loops close their own."""
    frame: Any = sys._getframe()
    while frame.f_back is not None and frame.f_globals.get("__name__") in _PASSING:
        if frame.f_code.co_name == "accept":
            return True
        frame = frame.f_back
    is_podwires = str(frame.f_globals.get("__name__")).startswith("podwire.")
    return not is_podwires and frame.f_code.co_name != "_make_self_pipe"


def close(instance: Instance, among: Container[object] | None = None) -> None:
    """Let the peers read end of file.  Each number stays in use while its object exists."""
    for sock in list(instance.unix_sockets):
        if sock.fileno() >= 0 and (among is None or sock in among):
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)
            weakref.finalize(sock, os.close, sock.detach())


PATCHES: Final = PatchSet({"socket.socket: __init__": in_pods(_create)})
