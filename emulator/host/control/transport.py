"""How control clients reach control servers: the interface, and Unix sockets."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, Protocol

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.listener import BACKLOG, UnixListener

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
    Accept = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Coroutine[None, None, None]]


class Connector(Protocol):
    """The client's side of a transport."""

    async def connect(self, address: str) -> Streams:
        """Open a byte stream to a server; raise UsageError if none listens at the address."""


class ControlTransport(Connector, Protocol):
    """Carries byte streams between clients and servers.  An address is a control socket's path."""

    async def listen(self, address: str, accept: Accept) -> Callable[[], None]:
        """Run ``accept`` for each connection, and return the function that stops listening.

        Raises UsageError if the address is in use or invalid, and OSError.
        """


def not_listening(address: str) -> UsageError:
    """Return the error for an address without a server."""
    return UsageError(
        f"nothing is listening on {address}; is the process running? ({suggest('status')})"
    )


class UnixSockets:
    """Socket files that only the current user may open."""

    async def connect(self, address: str) -> Streams:
        """See ``Connector``."""
        try:
            return await asyncio.open_unix_connection(address)
        except FileNotFoundError, ConnectionError:
            raise not_listening(address) from None
        except OSError as error:
            raise UsageError(f"{address}: {error.strerror or error}") from None

    async def listen(self, address: str, accept: Accept) -> Callable[[], None]:
        """See ``ControlTransport``."""
        listener = UnixListener(address, 0o600)
        server = await asyncio.start_unix_server(accept, sock=listener.socket, backlog=BACKLOG)

        def stop() -> None:
            listener.unlink()
            server.close()

        return stop


UNIX_SOCKETS: Final[ControlTransport] = UnixSockets()
