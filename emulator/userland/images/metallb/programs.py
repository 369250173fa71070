"""The programs of MetalLB's images, which let its installation become ready.

Podwire's control plane and nodes allocate and announce addresses, with or without these pods.
"""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import SECRETS
from podwire.emulator.net.addr import is_port
from podwire.emulator.userland.workloads.go_program import flag_value, text_response
from podwire.emulator.userland.workloads.httpd import serve_until_stopped
from podwire.emulator.userland.workloads.in_cluster import (
    ACCOUNT,
    NotInClusterError,
    in_cluster_client,
)

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

_WEBHOOK_PORT: Final = "9443"
FLAGS: Final = "port= health-probe-port="


async def _respond(request: web.BaseRequest) -> web.StreamResponse:
    if request.path == "/metrics":
        return text_response("# MetalLB's metrics are not emulated.\n")
    if request.path in ("/healthz", "/readyz"):
        return text_response("ok")
    return text_response("404 page not found\n", 404)


async def serve_probes(ctx: ContainerContext, *more_ports: str) -> int:
    """Respond to the probes: at the metrics port up to release 0.15, and later at their own."""
    ports = (
        flag_value(ctx.argv, "port", "7472"),
        flag_value(ctx.argv, "health-probe-port", "17472"),
        *more_ports,
    )
    if not all(map(is_port, ports)):
        ctx.print_error(f"invalid port in {' '.join(ctx.argv[1:])}")
        return 2
    ctx.print("MetalLB is built into Podwire and needs no installation; this pod only responds to")
    ctx.print("probes. For allocations and announcements, see: kubectl describe service NAME")
    try:
        await serve_until_stopped(ctx, _respond, int(ports[0]), extra_ports=(*map(int, ports[1:]),))
    except OSError as error:
        ctx.print_error(f"listen tcp: bind: {(error.strerror or str(error)).lower()}")
        return 1
    return 0


async def run_controller(ctx: ContainerContext) -> int:
    """Create the Secret that the speakers mount, and respond to probes."""
    if name := flag_value(ctx.argv, "ml-secret-name", ctx.env.get("METALLB_ML_SECRET_NAME", "")):
        try:
            async with in_cluster_client(ctx, "controller") as client:
                namespace = ctx.files.read(f"{ACCOUNT}/namespace").decode()
                secret = {
                    "metadata": {"name": name, "namespace": namespace},
                    "data": {"secretkey": base64.b64encode(ctx.rng.randbytes(32)).decode()},
                }
                await client.create(SECRETS, secret)
        except (ApiError, ApiUnreachableError, NotInClusterError) as error:
            if not (isinstance(error, ApiError) and error.is_already_exists):
                ctx.print_error(f"failed to create memberlist secret: {error}")
                return 1
    # The API server validates MetalLB's objects itself, but the webhook's Service needs a listener.
    is_disabled = flag_value(ctx.argv, "webhook-mode", "enabled") == "disabled"
    return await serve_probes(ctx, *(() if is_disabled else (_WEBHOOK_PORT,)))
