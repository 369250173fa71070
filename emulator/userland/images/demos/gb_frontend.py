"""The Guestbook's frontend: Apache with PHP, a page, and a script that talks to Redis."""

from __future__ import annotations

import asyncio
import email.utils
import html
import socket
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qs

from aiohttp import web

from podwire.emulator.base import linux
from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.httpd import peer_of
from podwire.emulator.userland.workloads.image import ETC_FILES, File, Image
from podwire.emulator.userland.workloads.redis_client import PORT, RedisClient, RedisError
from podwire.emulator.userland.workloads.web_site import log_time, path_of, type_of

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext

PAGES: Final = Path(__file__).parents[1] / "pages"
DOCUMENT_ROOT: Final = "/var/www/html"
# Predis' own default.
CONNECT_TIMEOUT_S: Final = 5.0
# PHP's default_socket_timeout.
ANSWER_TIMEOUT_S: Final = 60.0
_SOFTWARE: Final = "Apache/2.4.10 (Debian) PHP/5.6.20"
_HTML: Final = "text/html; charset=UTF-8"

# The Services for writing and reading; version 5 has other names.
ROLES: Final = ("master", "slave")
NEW_ROLES: Final = ("leader", "follower")
NEW_TAGS: Final = ("v5", "v6", "latest")


def redis_host(env: dict[str, str], role: str) -> str:
    """The host of a role, by name or from the variable of its Service."""
    if env.get("GET_HOSTS_FROM") == "env":
        return env.get(f"REDIS_{role.upper()}_SERVICE_HOST", "")
    return f"redis-{role}"


def _fatal(kind: str, text: str) -> tuple[str, str]:
    """PHP's page for an exception that nothing catches; its status is 200."""
    return _HTML, (
        f"<br />\n<b>Fatal error</b>:  Uncaught exception 'Predis\\{kind}' with message "
        f"'{html.escape(text, quote=False)}' in {DOCUMENT_ROOT}/guestbook.php<br />\n"
    )


async def _run_script(ctx: ContainerContext, query: str, roles: tuple[str, str]) -> tuple[str, str]:
    """guestbook.php: the type and the text of its answer."""
    fields = {name: values[-1] for name, values in parse_qs(query, True).items()}
    if "cmd" not in fields:
        return _HTML, _info(ctx)
    key, writes = fields.get("key", ""), fields["cmd"] == "set"
    host = redis_host(ctx.env, roles[not writes])
    client = None
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            client = await RedisClient.connect(ctx.network, host)
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            if writes:
                await client.call("SET", key, fields.get("value", ""))
                return "application/json", '{"message": "Updated"}'
            value = await client.call("GET", key)
        text = value.decode("utf-8", "replace") if isinstance(value, bytes) else ""
        # As in the original, a quote in the value is not escaped.
        return "application/json", f'{{"data": "{text}"}}'
    except RedisError as error:
        return _fatal("Response\\ServerException", str(error))
    except OSError as error:
        if isinstance(error, socket.gaierror):
            cause = f"php_network_getaddresses: getaddrinfo failed: {error.strerror}"
        else:
            cause = linux.reason(error) if linux.errno_of(error) else "Connection timed out"
        return _fatal("Connection\\ConnectionException", f"{cause} [tcp://{host}:{PORT}]")
    finally:
        if client is not None:
            client.close()


def _info(ctx: ContainerContext) -> str:
    """What PHP's info page is read for here: the version and the environment."""
    rows = "".join(
        f"<tr><td>{html.escape(name)}</td><td>{html.escape(value)}</td></tr>\n"
        for name, value in sorted(ctx.env.items())
    )
    return (
        "<!DOCTYPE html>\n<title>phpinfo()</title>\n<h1>PHP Version 5.6.20</h1>\n"
        f"<p>System: Linux {html.escape(ctx.hostname)}</p>\n<h2>Environment</h2>\n"
        f"<table>\n{rows}</table>\n"
    )


async def apache(ctx: ContainerContext, roles: tuple[str, str]) -> int:
    """Serve port 80 until SIGTERM."""

    async def answer(request: web.BaseRequest) -> web.Response:
        path = path_of(request.raw_path)
        if path == "/guestbook.php":
            kind, text = await _run_script(ctx, request.raw_path.partition("?")[2], roles)
            headers = {"X-Powered-By": "PHP/5.6.20", "Content-Type": kind}
            return web.Response(headers=headers, body=to_bytes(text))
        target = DOCUMENT_ROOT + ("/index.html" if path == "/" else path or "/")
        if path is not None and ctx.files.exists(target) and not ctx.files.is_dir(target):
            return web.Response(
                headers={"Content-Type": type_of(target)}, body=ctx.files.read(target)
            )
        page = (
            '<!DOCTYPE HTML PUBLIC "-//IETF//DTD HTML 2.0//EN">\n<html><head>\n'
            "<title>404 Not Found</title>\n</head><body>\n<h1>Not Found</h1>\n<p>The requested URL "
            f"{html.escape(path or '/')} was not found on this server.</p>\n</body></html>\n"
        )
        kind = "text/html; charset=iso-8859-1"
        return web.Response(status=404, headers={"Content-Type": kind}, body=to_bytes(page))

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        response = await answer(request)
        response.headers["Server"] = "Apache/2.4.10 (Debian)"
        response.headers["Date"] = email.utils.formatdate(ctx.clock.time(), usegmt=True)
        size = len(response.body) if isinstance(response.body, bytes) else 0
        version, request_headers = request.version, request.headers
        ctx.print(
            f"{peer_of(request)[0]} - - [{log_time(ctx.clock.time())}] "
            f'"{request.method} {request.raw_path} HTTP/{version.major}.{version.minor}" '
            f'{response.status} {size} "{request_headers.get("Referer", "-")}" '
            f'"{request_headers.get("User-Agent", "-")}"'
        )
        return response

    unnamed = (
        "AH00558: apache2: Could not reliably determine the server's fully qualified domain name, "
        f"using {ctx.address}. Set the 'ServerName' directive globally to suppress this "
        "message"
    )
    for line in (
        unnamed,
        unnamed,
        f"AH00163: {_SOFTWARE} configured -- resuming normal operations",
        "AH00094: Command line: 'apache2 -D FOREGROUND'",
    ):
        ctx.print_error(line)
    return await listen_and_serve(ctx, handle, 80)


def _at_tag(image: Image, tag: str) -> Image:
    roles = NEW_ROLES if tag in NEW_TAGS else ROLES

    async def run(ctx: ContainerContext) -> int:
        return await apache(ctx, roles)

    return replace(image, programs={"apache2-foreground": checked(run)})


IMAGE: Final = Image(
    names=(
        "gcr.io/google-samples/gb-frontend",
        "gcr.io/google_samples/gb-frontend",
        "us-docker.pkg.dev/google-samples/containers/gke/gb-frontend",
    ),
    size_bytes=512_161_546,
    cmd=("apache2-foreground",),
    exposed_ports=("80/tcp",),
    working_dir=DOCUMENT_ROOT,
    style="gnu",
    at_tag=_at_tag,
    files={
        **ETC_FILES,
        f"{DOCUMENT_ROOT}/index.html": File((PAGES / "guestbook.html").read_bytes()),
        f"{DOCUMENT_ROOT}/controllers.js": File((PAGES / "guestbook.js").read_bytes()),
    },
    summary="the Guestbook frontend, which stores entries in redis",
)
