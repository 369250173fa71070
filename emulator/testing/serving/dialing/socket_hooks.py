"""The methods of plain sockets, for sockets that represent a connection in a pod."""

from __future__ import annotations

import functools
import socket
from typing import TYPE_CHECKING, Any

from podwire.emulator.testing.serving.dialing.raw import RAW

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.testing.serving.dialing.patches import Patches

    Original = Callable[..., Any]


def hook_sockets(patches: Patches) -> None:
    """Make the socket module depend on who calls it."""
    patches.wrap(socket.socket, "close", _close)
    for name in ("sockname", "peername"):
        patches.wrap(socket.socket, f"get{name}", functools.partial(_address, name))


def _close(original: Original, sock: socket.socket) -> None:
    if RAW and (raw := RAW.pop(sock, None)) is not None:
        raw.transport.close()
    original(sock)


def _address(name: str, original: Original, sock: socket.socket) -> Any:
    if RAW and (raw := RAW.get(sock)) is not None:
        return raw.transport.get_extra_info(name)
    return original(sock)
