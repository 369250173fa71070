"""Sends the requests of a node's kubectl through the run's proxy."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import shlex
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.aio.relay import Relays
from podwire.emulator.net.aio.remote_network import RemoteNetwork
from podwire.testing.attached.proxy import HOST

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence

    from podwire.testing.attached.proxy import Proxy

LOG: Final = logging.getLogger("podwire")


@contextlib.asynccontextmanager
async def through_proxy(
    proxy: Proxy, control: str, argv: Sequence[str]
) -> AsyncGenerator[Sequence[str]]:
    """Forward a loopback port of a node to the proxy, and yield a command that uses it."""

    async def find() -> str:
        return control

    async def dial(factory: Callable[[], asyncio.Protocol]) -> None:
        await asyncio.get_running_loop().create_connection(factory, HOST, proxy.port)

    relays = Relays(LOG, logging.DEBUG)
    accept = relays.factory(dial, "kubectl of a node")
    server = await RemoteNetwork(find, "").create_server(accept, HOST, 0)
    try:
        text = proxy.kubeconfig_text(server.address[1])
        file = f"/tmp/podwire-{os.urandom(4).hex()}.kubeconfig"
        script = (
            f"echo {shlex.quote(text)} > {file} || exit",
            f"KUBECONFIG={file} {shlex.join(argv)}",
            f"code=$?; rm {file}; exit $code",
        )
        yield "sh", "-c", "\n".join(script)
    finally:
        server.close()
        relays.cancel()
