"""A machine's sshd: runs commands and shells for ``ssh`` on other machines.

Both sides begin with an SSH identification line, then switch to the control socket protocol
(``emulator/host/sockets/control.py``).  Only ``exec`` is served, to clients that have the key.
"""

from __future__ import annotations

import contextlib
import hashlib
import hmac
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.control_methods import NodeMethod
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.control import ControlServer
from podwire.emulator.userland.shell.commands.net.ssh import BANNER, PORT

if TYPE_CHECKING:
    import asyncio
    import logging
    from collections.abc import AsyncGenerator

    from podwire.agents.node.commands import NodeCommands
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.net.aio.stack import StackNetwork


def key_of(secret: str) -> str:
    """The key that opens all machines of a cluster with this secret."""
    return hashlib.sha256(f"ssh {secret}".encode()).hexdigest()


class SshServer:
    """Listens in the emulated network."""

    def __init__(
        self, commands: NodeCommands, secret: str, log: logging.Logger, user: str = "root"
    ) -> None:
        """``user`` is the only account that accepts the key."""
        self._user = user
        self._commands = commands
        self._key = key_of(secret)
        self._control = ControlServer({NodeMethod.EXEC: self._exec}, log)
        self._server: asyncio.AbstractServer | None = None

    async def start(self, network: StackNetwork, *, has_ipv6: bool = False) -> None:
        """Listen at port 22 of all addresses, unless another program has it."""
        with contextlib.suppress(OSError):
            host = None if has_ipv6 else "0.0.0.0"
            self._server = await network.start_server(self._accept, host, PORT)

    async def close(self) -> None:
        """End the sessions."""
        if self._server is not None:
            self._server.close()
        await self._control.close()

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(BANNER)
        try:
            first = await reader.readline()
        except ValueError, ConnectionError:
            first = b""
        if first.startswith(b"SSH-"):
            await self._control.accept(reader, writer)
            return
        if first:
            writer.write(b"Protocol mismatch.\r\n")
        writer.close()

    async def _exec(self, call: Call) -> AsyncGenerator[Any]:
        is_known = call.param("user", str, "") in ("", self._user)
        if not is_known or not hmac.compare_digest(call.param("key", str, ""), self._key):
            raise UsageError("Permission denied (publickey).")
        async with contextlib.aclosing(self._commands.exec(call)) as items:
            async for item in items:
                yield item
