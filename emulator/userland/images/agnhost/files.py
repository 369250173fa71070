"""test-webserver: serves the files of its container."""

from __future__ import annotations

import html
import mimetypes
import posixpath
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, unquote

from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.server_base import error_response, not_found, serve
from podwire.emulator.userland.workloads.httpd import Response

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (Flag("port", 80, "Port number."),)
_HEADERS: Final = {
    "Cache-Control": "private",
    "Access-Control-Allow-Origin": "*",
    "Access-Control-Allow-Credentials": "true",
    "Access-Control-Allow-Methods": "GET, POST, OPTIONS",
    "Access-Control-Allow-Headers": (
        "DNT,X-Mx-ReqToken,Keep-Alive,User-Agent,X-Requested-With,Cache-Control,Content-Type"
    ),
}


async def run(ctx: ContainerContext, options: Options) -> int:
    """Serve until SIGTERM."""

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        response = file_response(ctx, unquote(request.path))
        response.headers.update(_HEADERS)
        return response

    return await serve(ctx, handle, options.number("port"))


def file_response(ctx: ContainerContext, url_path: str) -> web.Response:
    """The answer of Go's ``http.FileServer`` with the container's root."""
    path = posixpath.normpath(f"/{url_path.lstrip('/')}")
    if ctx.files.is_dir(path):
        if not url_path.endswith("/"):
            return Response(status=301, headers={"Location": f"{posixpath.basename(path)}/"})
        index = posixpath.join(path, "index.html")
        if not ctx.files.exists(index):
            return Response(text=_listing(ctx, path), content_type="text/html", charset="utf-8")
        path = index
    try:
        data = ctx.files.read(path)
    except FileNotFoundError:
        return not_found()
    except OSError:
        return error_response("500 Internal Server Error", 500)
    return Response(body=data, headers={"Content-Type": _content_type(path, data)})


def _listing(ctx: ContainerContext, path: str) -> str:
    names = sorted(
        f"{name}/" if ctx.files.is_dir(posixpath.join(path, name)) else name
        for name in ctx.files.listdir(path)
    )
    links = (f'<a href="{quote(name)}">{html.escape(name)}</a>\n' for name in names)
    return f"<pre>\n{''.join(links)}</pre>\n"


def _content_type(path: str, data: bytes) -> str:
    found = mimetypes.guess_type(path)[0]
    if found is None:
        found = "application/octet-stream" if b"\0" in data[:512] else "text/plain"
    return f"{found}; charset=utf-8" if found.startswith("text/") else found
