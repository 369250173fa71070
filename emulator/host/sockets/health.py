"""Reports readiness to the health check of a container that runs a component or a machine.

The process listens on the Unix socket ``$PODWIRE_HEALTH``, if set, and responds once it is ready.
``podwire/healthcheck.py`` is the client.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import os
from typing import TYPE_CHECKING, Any

from podwire.emulator.host.sockets.listener import UnixListener
from podwire.healthcheck import FIRST_RESPONSE, LATER_RESPONSE, VARIABLE

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Coroutine

    from podwire.emulator.host.role import RoleEnv

    Role = Callable[[RoleEnv], Coroutine[Any, Any, None]]


def answering_health_checks(role: Role) -> Role:
    """The role, which also answers health checks if the environment asks for it."""
    path = os.environ.get(VARIABLE)
    return functools.partial(_run, role, path) if path else role


async def _run(role: Role, path: str, env: RoleEnv) -> None:
    async with health_server(path) as is_ready:

        def ready(info: str) -> None:
            is_ready.set()
            env.on_ready(info)

        await role(dataclasses.replace(env, on_ready=ready))


@contextlib.asynccontextmanager
async def health_server(path: str, later: bytes = LATER_RESPONSE) -> AsyncIterator[asyncio.Event]:
    """Respond to health checks while the event is set; all but the first one get ``later``."""
    is_ready = asyncio.Event()
    answers = 0

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal answers
        # A check sends nothing, so the read ends when it gives up.
        waits = [asyncio.ensure_future(each) for each in (is_ready.wait(), _until_closed(reader))]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
            if is_ready.is_set() and not reader.at_eof():
                answers += 1
                writer.write(FIRST_RESPONSE if answers == 1 else later)
        finally:
            for wait in waits:
                wait.cancel()
            writer.close()

    listener = UnixListener(path, 0o600)
    server = await asyncio.start_unix_server(answer, sock=listener.socket)
    try:
        yield is_ready
    finally:
        listener.unlink()
        server.close()


async def _until_closed(reader: asyncio.StreamReader) -> None:
    with contextlib.suppress(OSError):
        await reader.read(1)
