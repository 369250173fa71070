"""httpd of busybox: a server of files; no CGI, passwords or proxies."""

from __future__ import annotations

import asyncio
import email.utils
import posixpath
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.net.addr import unbracketed
from podwire.emulator.userland.workloads.httpd import Response, serve_until_stopped
from podwire.emulator.userland.workloads.web_site import path_of, type_of

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

USAGE: Final = "Usage: httpd [-ifv[v]] [-c CONFFILE] [-p [IP:]PORT] [-u USER[:GRP]] [-h HOME]"
_PAGE: Final = (
    "<HTML><HEAD><TITLE>{0} {1}</TITLE></HEAD>\n<BODY><H1>{0} {1}</H1>\n{2}\n</BODY></HTML>\n"
)
# Servers in the background, which end with their containers.
_background: set[asyncio.Task[int]] = set()


async def httpd(ctx: ContainerContext) -> int:
    """Serve ``-h HOME`` on ``-p PORT``; without ``-f`` in the background."""
    options, words = {"p": "80", "h": ctx.cwd}, list(ctx.argv[1:])
    while words:
        word = words.pop(0)
        letters = word[1:] if word.startswith("-") else ""
        while letters[:1] and letters[0] in "ifv":
            options[letters[0]], letters = "", letters[1:]
        if letters[:1] and letters[0] in "cpurh":
            if not letters[1:] and not words:
                letters = "?"
            else:
                options[letters[0]], letters = letters[1:] or words.pop(0), ""
        if letters or not word.startswith("-"):
            ctx.print_error(USAGE)
            return 1
    if missing := sorted(options.keys() & {"c", "i"}):
        ctx.print_error(f"httpd: -{missing[0]} is not emulated")
        return 1
    if "f" in options:
        for letter in sorted(options.keys() & {"r", "u", "v"}):
            ctx.print_error(f"httpd: warning: -{letter} is not emulated and has no effect")
    host, _, text = options["p"].rpartition(":")
    home = posixpath.join(ctx.cwd, options["h"])
    if not (text.isdecimal() and len(text) < 6 and int(text)):
        ctx.print_error(f"httpd: bad port spec '{options['p']}'")
        return 1
    if not ctx.files.is_dir(home):
        ctx.print_error(f"httpd: can't change directory to '{home}': No such file or directory")
        return 1
    if "f" not in options:
        argv = [ctx.argv[0], "-f", *ctx.argv[1:]]
        running = asyncio.create_task(
            ctx.run(
                argv,
                stdin=None,
                stdout=ctx.stdout,
                stderr=ctx.stderr,
                interrupt=asyncio.Event(),
            ),
            name="httpd.background",
        )
        _background.add(running)
        running.add_done_callback(_background.discard)
        return 0

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        response = _respond(ctx, home, request)
        response.headers["Date"] = email.utils.formatdate(ctx.clock.time(), usegmt=True)
        response.headers["Connection"] = "close"
        response.force_close()
        return response

    try:
        await serve_until_stopped(ctx, handle, int(text), host=unbracketed(host) or "::")
    except OSError as error:
        ctx.print_error(f"httpd: bind: {error.strerror or error}")
        return 1
    return 0


def _respond(ctx: ContainerContext, home: str, request: web.BaseRequest) -> web.Response:
    path = path_of(request.raw_path)
    if request.method not in ("GET", "HEAD"):
        return _error(501, "Not Implemented", "The requested method is not recognized")
    if path is None:
        return _error(400, "Bad Request", "Unsupported method")
    place = home.rstrip("/") + path
    if ctx.files.is_dir(place):
        if not path.endswith("/"):
            return Response(status=302, headers={"Location": f"{path}/"})
        place += "index.html"
    if not ctx.files.exists(place):
        return _error(404, "Not Found", "The requested URL was not found")
    modified = email.utils.formatdate(ctx.files.mtime(place), usegmt=True)
    headers = {"Content-type": type_of(place), "Last-Modified": modified}
    return Response(body=ctx.files.read(place), headers=headers)


def _error(status: int, name: str, text: str) -> web.Response:
    page = _PAGE.format(status, name, text)
    return Response(status=status, body=to_bytes(page), headers={"Content-type": "text/html"})
