"""Reports readiness to the health check of a container that runs a single component.

The component listens on the Unix socket ``$PODWIRE_HEALTH``, if set, and responds once it is ready.
``podwire/healthcheck.py`` is the client.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import os
from typing import TYPE_CHECKING, Any

from podwire.emulator.host.sockets.listener import UnixListener
from podwire.healthcheck import FIRST_RESPONSE, LATER_RESPONSE, VARIABLE

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from podwire.emulator.host.role import RoleEnv

    Role = Callable[[RoleEnv], Coroutine[Any, Any, None]]


def answering_health_checks(role: Role) -> Role:
    """The role, which also answers health checks if the environment asks for it."""
    path = os.environ.get(VARIABLE)
    return functools.partial(_run, role, path) if path else role


async def _run(role: Role, path: str, env: RoleEnv) -> None:
    is_ready = asyncio.Event()
    answers = 0

    def ready(info: str) -> None:
        is_ready.set()
        env.on_ready(info)

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal answers
        await is_ready.wait()
        if not reader.at_eof():  # else the check has given up
            answers += 1
            writer.write(FIRST_RESPONSE if answers == 1 else LATER_RESPONSE)
        writer.close()

    listener = UnixListener(path, 0o600)
    server = await asyncio.start_unix_server(answer, sock=listener.socket)
    try:
        await role(dataclasses.replace(env, on_ready=ready))
    finally:
        listener.unlink()
        server.close()
