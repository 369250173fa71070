"""inclusterclient: checks the API server's health with the pod's service account."""

from __future__ import annotations

import asyncio
import base64
import hashlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.server_base import fatal, log, until_stopped
from podwire.emulator.userland.workloads.in_cluster import (
    ACCOUNT,
    NotInClusterError,
    in_cluster_client,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (Flag("poll-interval", 30, "poll interval of call to /healthz in seconds"),)


async def run(ctx: ContainerContext, options: Options) -> int:
    """Ask at each interval; the log has a hash of the token, so that its rotation shows."""
    log(ctx, "started")
    return await until_stopped(ctx, _poll(ctx, max(1, options.number("poll-interval"))))


async def _poll(ctx: ContainerContext, interval_s: int) -> int:
    while True:
        try:
            client = in_cluster_client(ctx, "agnhost")
        except NotInClusterError as error:
            return fatal(ctx, f"err: {error}")
        async with client:
            await asyncio.sleep(interval_s)
            log(ctx, "calling /healthz")
            token = ctx.files.read(f"{ACCOUNT}/token").decode("utf-8", "replace").strip()
            salted = hashlib.sha256(f"salt|Bearer {token}".encode()).digest()
            shown = base64.urlsafe_b64encode(salted).decode().rstrip("=")
            log(ctx, f"authz_header={shown}")
            try:
                response = await client.raw("GET", "/healthz")
                problem = "" if response.status == 200 else f"status {response.status}"
            except PodwireError as error:
                problem = str(error)
            if problem:
                log(ctx, "status=failed")
                log(ctx, f"error checking /healthz: {problem}")
