"""kodekloud/webapp-color: a page in the colour of $APP_COLOR or ``--color``."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.image import DEFAULT_ENV, ETC_FILES, Image
from podwire.emulator.userland.workloads.python_http import flask_response, flask_starts

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext, Program

_CODES: Final = {
    "red": "#e74c3c",
    "green": "#16a085",
    "blue": "#2980b9",
    "blue2": "#30336b",
    "pink": "#be2edd",
    "darkblue": "#130f40",
    "yellow": "#fff380",
}


def _program(version: str) -> Program:
    async def python(ctx: ContainerContext) -> int:
        """Serve port 8080."""
        given, chosen = ctx.env.get("APP_COLOR", ""), flag_value(ctx.argv, "color", "")
        if chosen:
            ctx.print(f"Color from command line argument ={chosen}")
        elif given:
            ctx.print(f"No Command line argument. Color from environment variable ={given}")
        name = chosen or given or ctx.rng.choice(list(_CODES))
        if name not in _CODES:
            ctx.print(f"Color not supported. Received '{name}' expected one of {','.join(_CODES)}")
            return 1
        page = (
            f'<!doctype html>\n<title>Hello from Flask</title>\n<body style="background: '
            f'{_CODES[name]};"></body>\n<div style="color: #e4e4e4; text-align: center;">\n'
            f"  <h1>Hello from {ctx.hostname}!</h1>\n"
        )
        if version:
            page += f"  <h2>Application Version: {version}</h2>\n"

        async def handle(request: web.BaseRequest) -> web.StreamResponse:
            if request.path != "/":
                return flask_response(ctx, request, 404)
            if request.method not in ("GET", "HEAD"):
                return flask_response(ctx, request, 405)
            return flask_response(ctx, request, 200, f"{page}</div>".encode())

        flask_starts(ctx, "app", 8080)
        return await listen_and_serve(ctx, handle, 8080, is_dual=False)

    return python


def _at_tag(image: Image, tag: str) -> Image:
    return replace(
        image,
        programs={
            "python": checked(_program("" if tag == "latest" else tag), "color=", script="app.py")
        },
    )


IMAGE: Final = Image(
    names=("kodekloud/webapp-color",),
    size_bytes=31_800_000,
    entrypoint=("python", "app.py"),
    env={**DEFAULT_ENV, "PYTHON_VERSION": "3.6.6"},
    exposed_ports=("8080/tcp",),
    style="busybox",
    libc="musl",
    files=ETC_FILES,
    at_tag=_at_tag,
    summary="a page in the color of $APP_COLOR or --color",
)
