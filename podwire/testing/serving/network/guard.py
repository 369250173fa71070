"""Rejects what served code would otherwise do on the host's network.

The interpreter's audit events also report calls through references that were taken before any
function was replaced, such as ``from socket import gethostbyname``.
"""

from __future__ import annotations

import functools
import socket
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import CURRENT
from podwire.testing.patches.replacements import is_displaced
from podwire.testing.serving import audit
from podwire.testing.serving.files import native
from podwire.testing.serving.network import processes
from podwire.testing.serving.network.entrances import check_entrance, is_cluster_request
from podwire.testing.serving.network.errors import rejected
from podwire.testing.serving.network.pod import host_text, known_addresses
from podwire.testing.serving.network.unhooked import watch_rejected_lookup

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

DNS_PORT: Final = 53
SOCKET_EVENTS: Final = {"socket.connect", "socket.bind", "socket.sendto", "socket.sendmsg"}
LOOKUP_EVENTS: Final = {"socket.getaddrinfo", "socket.gethostbyname"}
REVERSE_EVENTS: Final = {"socket.gethostbyaddr", "socket.getnameinfo"}
EVENTS: Final = (
    native.OPENING_EVENTS | SOCKET_EVENTS | LOOKUP_EVENTS | REVERSE_EVENTS | processes.EVENTS
)


def is_internet(sock: Any) -> bool:
    """Whether a socket belongs to a network; Unix sockets are files, which pods share."""
    return sock.family in (socket.AF_INET, socket.AF_INET6)


@functools.cache
def install_guard() -> None:
    """Add the audit hook.  Python cannot remove it, but it affects only served code."""
    audit.listen(EVENTS, _audit)


def _audit(event: str, args: tuple[Any, ...]) -> None:
    # Python clears the module's variables when it exits.
    if CURRENT is None or (instance := CURRENT.get()) is None:  # type: ignore[redundant-expr]
        return
    if event in native.OPENING_EVENTS:
        native.note_event(event, args[0])
    elif event in SOCKET_EVENTS:
        sock, address = args
        if is_internet(sock) and address is not None and not is_cluster_request(address):
            check_entrance(instance, address)
            _check_hook(instance, socket.socket, event)
            what = f"{event}() for {address!r} on a plain socket"
            if sock.type == socket.SOCK_DGRAM and address[1] == DNS_PORT:
                raise rejected(instance, what, "send DNS queries over TCP, use an asyncio resolver")
            raise rejected(instance, what)
    elif event in LOOKUP_EVENTS:
        if not known_addresses(host_text(args[0])):
            _check_hook(instance, socket, event)
            what = f"the host's resolver for {args[0]!r}"
            error = rejected(instance, what, "use loop.getaddrinfo")
            watch_rejected_lookup(instance, error)
            raise error
    elif event in REVERSE_EVENTS:
        raise rejected(instance, f"a reverse name lookup of {args[0]!r}", "")
    else:
        processes.check_event(instance, event)


def _check_hook(instance: Instance, owner: object, event: str) -> None:
    """Raise an error that names the cause if a call has missed its hook because that is gone."""
    name = event.partition(".")[2]
    if is_displaced(owner, name):
        attribute = event if owner is socket else f"socket.{event}"
        raise rejected(
            instance,
            f"{attribute}, because other code has replaced Podwire's hook there",
            "turn off the mock or the plugin that sets it (for pytest-socket: -p no:socket)",
        )
