"""The replacement for every container of ``podwire reach`` and ``podwire up --from``."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import is_port
from podwire.emulator.userland.images.agnhost.datagrams import DatagramResponder
from podwire.emulator.userland.workloads.httpd import HttpService, Response
from podwire.emulator.userland.workloads.image import ETC_FILES, Image

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

NAME: Final = "podwire/stand-in"


async def stand_in(ctx: ContainerContext) -> int:
    """Arguments: ``80/tcp``, where it responds to HTTP, and ``53/udp``, where it echoes."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        return Response(text=f"stand-in for {ctx.hostname}\n")

    async with contextlib.AsyncExitStack() as servers:
        for word in ctx.argv[1:]:
            port, _, protocol = word.partition("/")
            if not is_port(port) or protocol not in ("tcp", "udp"):
                ctx.print_error(f"{word!r}: expected PORT/tcp or PORT/udp")
                return 2
            try:
                if protocol == "tcp":
                    service = HttpService(ctx.network, handle)
                    servers.push_async_callback(service.close)
                    await service.listen([("::", int(port))])
                else:
                    transport, _ = await ctx.network.create_datagram_endpoint(
                        partial(DatagramResponder, lambda data, _: data),
                        local_addr=("::", int(port)),
                    )
                    servers.callback(transport.close)
            # On the host network, the daemon that the container stands for may have the port.
            except OSError as error:
                ctx.print_error(f"cannot listen on {word}: {error.strerror}")
            else:
                ctx.print(f"listening on {word}")
        await ctx.stop.wait()
    return 0


IMAGE: Final = Image(
    names=(NAME,),
    size_bytes=0,
    entrypoint=("/stand-in",),
    style="busybox",
    programs={"stand-in": stand_in},
    files=ETC_FILES,
    summary="listens on the ports in its arguments, such as 80/tcp 53/udp",
)
