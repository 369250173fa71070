"""kubernetes-bootcamp, the application of the tutorial "Learn Kubernetes Basics"."""

from __future__ import annotations

import datetime
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.httpd import Response
from podwire.emulator.userland.workloads.image import DEFAULT_ENV, ETC_FILES, Image, version_of

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext, Program

PORT: Final = 8080


def _date(epoch_s: float) -> str:
    """A JavaScript Date, as its console prints it."""
    moment = datetime.datetime.fromtimestamp(epoch_s, datetime.UTC).replace(tzinfo=None)
    return moment.isoformat(timespec="milliseconds") + "Z"


def _program(version: str) -> Program:
    async def node(ctx: ContainerContext) -> int:
        """Respond with the pod's name on port 8080."""
        began = ctx.clock.time()
        requests = 0

        async def handle(request: web.BaseRequest) -> web.StreamResponse:
            nonlocal requests
            requests += 1
            now = ctx.clock.time()
            ctx.print(
                f"Running On: {ctx.hostname} | Total Requests: {requests} | "
                f"App Uptime: {round(now - began, 3):g} seconds | Log Time: {_date(now)}"
            )
            message = f"Hello Kubernetes bootcamp! | Running on: {ctx.hostname} | v={version}\n"
            return Response(body=message.encode(), headers={"Content-Type": "text/plain"})

        ctx.print(
            f"Kubernetes Bootcamp App Started At: {_date(began)} | Running On:  {ctx.hostname} \n"
        )
        return await listen_and_serve(ctx, handle, PORT)

    return node


def _at_tag(image: Image, tag: str) -> Image:
    return replace(
        image, programs={"node": checked(_program(version_of(tag) or "1"), script="server.js")}
    )


IMAGE: Final = Image(
    names=(
        "gcr.io/google-samples/kubernetes-bootcamp",
        "jocatalin/kubernetes-bootcamp",
        "gcr.io/k8s-minikube/kubernetes-bootcamp",
    ),
    tags=("v1", "v2", "latest"),
    size_bytes=83_600_000,
    cmd=("node", "server.js"),
    env={**DEFAULT_ENV, "NPM_CONFIG_LOGLEVEL": "info", "NODE_VERSION": "6.3.1"},
    exposed_ports=("8080/tcp",),
    style="gnu",
    files=ETC_FILES,
    at_tag=_at_tag,
    summary="reports which pod responded, and its version",
)
