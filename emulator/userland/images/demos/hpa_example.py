"""hpa-example, also called php-apache: responds OK after using CPU time, for autoscalers."""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.httpd import Response
from podwire.emulator.userland.workloads.image import ETC_FILES, KUBERNETES_REGISTRIES, Image

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

_HEADERS: Final = {
    "Server": "Apache/2.4.10 (Debian)",
    "X-Powered-By": "PHP/5.6.14",
    "Content-Type": "text/html; charset=UTF-8",
}


# The original adds a million square roots for each request; half of them is load enough.
# Between two slices of work, what else runs on the node has its turn.
_ROOTS: Final = 500_000
_BATCH: Final = 10_000


async def _work() -> float:
    x = 0.0001
    for _ in range(_ROOTS // _BATCH):
        for _ in range(_BATCH):
            x += math.sqrt(x)
        await asyncio.sleep(0)
    return x


async def apache(ctx: ContainerContext) -> int:
    """Answer every request on port 80."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        await _work()
        return Response(body=b"OK!", headers=_HEADERS)

    return await listen_and_serve(ctx, handle, 80)


IMAGE: Final = Image(
    names=tuple(f"{registry}/hpa-example" for registry in KUBERNETES_REGISTRIES),
    size_bytes=481_000_000,
    cmd=("apache2-foreground",),
    exposed_ports=("80/tcp",),
    working_dir="/var/www/html",
    style="gnu",
    programs={"apache2-foreground": checked(apache)},
    files=ETC_FILES,
    summary='php-apache: returns "OK!" after about 40 ms of work',
)
