"""flanneld's health server, which ``--healthz-port`` enables."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.net.addr import is_port, join_host_port
from podwire.emulator.userland.workloads.go_program import listen_host, text_response
from podwire.emulator.userland.workloads.httpd import HttpService

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Mapping, Sequence

    from aiohttp import web

    from podwire.emulator.host.gate import Gate
    from podwire.emulator.userland.workloads.context import ContainerContext

# A request to a hanging daemon is dropped after this time, long after a probe has timed out.
MAX_WAIT_S: Final = 60.0


def health_address(argv: Sequence[str], env: Mapping[str, str]) -> tuple[str, int] | None:
    """Return where the server listens, or None if it is disabled; raises UsageError."""
    host = flag_value(tuple(argv), "healthz-ip", env.get("FLANNELD_HEALTHZ_IP") or "0.0.0.0")
    port = flag_value(tuple(argv), "healthz-port", env.get("FLANNELD_HEALTHZ_PORT") or "0")
    if port == "0":
        return None
    if not is_port(port):
        raise UsageError(f'invalid value "{port}" for flag -healthz-port: expected 0 to 65535')
    try:
        ipaddress.ip_address(listen_host(host))
    except ValueError:
        raise UsageError(f'invalid value "{host}" for flag -healthz-ip: not an address') from None
    return host, int(port)


@contextlib.asynccontextmanager
async def health_server(
    ctx: ContainerContext, gate: Gate, is_ready: Callable[[], bool]
) -> AsyncGenerator[None]:
    """Serve the state of the daemon behind ``gate``; raises UsageError."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0 if gate.is_dead else MAX_WAIT_S):
                await gate.until_open()
        if not gate.is_open:
            return text_response("flanneld is not running", 503)
        if request.path == "/healthz":
            return text_response("flanneld is running")
        if request.path != "/readyz":
            return text_response("404 page not found\n", 404)
        if is_ready():
            return text_response("flanneld is ready")
        return text_response("flanneld is not ready yet", 503)

    async with contextlib.AsyncExitStack() as stack:
        if address := health_address(ctx.argv, ctx.env):
            service, shown = HttpService(ctx.network, handle), join_host_port(*address)
            stack.push_async_callback(service.close)
            ctx.print_error(f"Start healthz server on {shown}")
            try:
                await service.listen([(listen_host(address[0]), address[1])])
            except OSError as error:
                reason = (error.strerror or str(error)).lower()
                raise UsageError(f"listen tcp {shown}: bind: {reason}") from None
        yield
