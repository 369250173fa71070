"""The proxy of the built-in Gateway; the control plane starts one for each Gateway."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.nginx.image_files import DEFAULT_FILES
from podwire.emulator.userland.permissions import directory
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.image import ETC_FILES, Image

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext


async def _proxy(ctx: ContainerContext) -> int:
    from podwire.emulator.userland.gateway.program import run_proxy

    return await run_proxy(ctx)


IMAGE: Final = Image(
    names=("podwire.dev/gateway",),
    size_bytes=20_000_000,
    entrypoint=("/gateway-proxy",),
    files={**ETC_FILES, "/etc/nginx/mime.types": DEFAULT_FILES["/etc/nginx/mime.types"]},
    permissions={"/etc/nginx": directory(0o777)},
    programs={"gateway-proxy": checked(_proxy, "gateway= health-port=")},
    summary="the proxy of a Gateway of the class podwire",
)
