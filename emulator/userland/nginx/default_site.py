"""nginx with its default configuration: the welcome page, error pages, the access log.

Most nginx pods run the image unchanged, and this site spares them the configuration engine.
Response headers, pages and log lines were compared with nginx 1.22 and with 1.7.9 of the official
image.
"""

from __future__ import annotations

import email.utils
import functools
import posixpath
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.nginx import connections
from podwire.emulator.userland.nginx.core.conditions import CONDITIONS, select
from podwire.emulator.userland.nginx.core.request_head import BAD_HOST
from podwire.emulator.userland.nginx.core.response import FilePart, Response
from podwire.emulator.userland.nginx.pages import TITLES, error_body, error_time
from podwire.emulator.userland.nginx.runtime_files import as_worker
from podwire.emulator.userland.permissions import READ
from podwire.emulator.userland.workloads.httpd import peer_of
from podwire.emulator.userland.workloads.web_site import log_time, path_of, type_of

if TYPE_CHECKING:
    import asyncio

    from aiohttp import web

    from podwire.emulator.userland.nginx.core.request_head import RequestHead
    from podwire.emulator.userland.nginx.core.response import Headers
    from podwire.emulator.userland.workloads.context import ContainerContext

DOCUMENT_ROOT: Final = "/usr/share/nginx/html"
_REASONS: Final = {**TITLES, 200: "OK", 206: "Partial Content", 304: "Not Modified"}


class DefaultSite:
    """The site of the image's configuration."""

    __slots__ = ("_as_worker", "_ctx", "_version")

    def __init__(self, ctx: ContainerContext, version: str) -> None:
        self._ctx = ctx
        self._as_worker = as_worker(ctx.files)
        self._version = version

    def serve(self, head: RequestHead, transport: asyncio.Transport) -> bool:
        """Respond to a request; return False if that needs streaming."""
        answer, error = self._respond(head)
        encoded = connections.encode(head.method, answer, self._ctx.files)
        if encoded is None:
            return False
        self._log(head, transport.get_extra_info("peername")[0], answer, error)
        connections.write(transport, encoded, answer)
        return True

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Stream the response to a request."""
        head = connections.head_of(request)
        if BAD_HOST.search(head.values.get("host", "")):
            answer, error = self._page(head._replace(keep_alive=False), 400), ""
        else:
            answer, error = self._respond(head)
        self._log(head, peer_of(request)[0], answer, error)
        return await connections.stream(
            request, answer, connections.content(answer, self._ctx.files)
        )

    def page(self, request: web.BaseRequest, status: int) -> web.StreamResponse:
        """Log a request that could not be parsed and return its error page."""
        head = connections.head_of(request)._replace(keep_alive=False)
        answer = self._page(head, status)
        self._log(head, peer_of(request)[0], answer, "")
        return connections.error_response(answer)

    def _respond(self, head: RequestHead) -> tuple[Response, str]:
        """Return the response and, if there is one, the message for the error log."""
        path = path_of(head.target)
        if path is None:
            return self._page(head, 400), ""
        if head.method not in ("GET", "HEAD", "POST"):
            return self._page(head, 405), ""
        files, is_index = self._ctx.files, path.endswith("/")
        target = DOCUMENT_ROOT + path + "index.html" * is_index
        if not is_index and files.is_dir(target):
            location = f"http://{head.values.get('host', 'localhost')}{path}/"
            return self._page(head, 301, ("Location", location)), ""
        try:
            self._as_worker.check_access(target, READ)
            size, modified = files.size(target), int(files.mtime(target))
        except PermissionError:
            return self._page(head, 403), f'open() "{target}" failed (13: Permission denied)'
        except OSError:
            directory, name = posixpath.split(target)
            if name == "index.html" and files.is_dir(directory):
                return self._page(head, 403), f'directory index of "{directory}/" is forbidden'
            what = f'"{target}" is not found' if is_index else f'open() "{target}" failed'
            return self._page(head, 404), f"{what} (2: No such file or directory)"
        if head.method == "POST":
            return self._page(head, 405), ""
        return self._file(head, target, size, modified), ""

    def _file(self, head: RequestHead, target: str, size: int, modified: int) -> Response:
        etag, date, values = _etag(modified, size), _http_date(modified), head.values
        validators = (("Last-Modified", date), _connection(head), ("ETag", etag))
        status, begin, end, last = 200, 0, size, ("Accept-Ranges", "bytes")
        if not CONDITIONS.isdisjoint(values):
            status, begin, end = select(values, etag, modified, size)
            if status == 304:
                return self._response(head, 304, validators, b"")
            if status == 412:
                return self._page(head, 412)
            if status == 416:
                return self._page(head, 416, tail=(("Content-Range", f"bytes */{size}"),))
            if status == 206:
                last = ("Content-Range", f"bytes {begin}-{end - 1}/{size}")
        described = (("Content-Type", type_of(target)), ("Content-Length", str(end - begin)))
        body = FilePart(target, begin, end)
        return self._response(head, status, (*described, *validators, last), body)

    def _page(
        self, head: RequestHead, status: int, *extra: tuple[str, str], tail: Headers = ()
    ) -> Response:
        body = error_body(status, self._version)
        described = (("Content-Type", "text/html"), ("Content-Length", str(len(body))))
        return self._response(head, status, (*described, *extra, _connection(head), *tail), body)

    def _response(
        self, head: RequestHead, status: int, headers: Headers, body: bytes | FilePart
    ) -> Response:
        date = _http_date(int(self._ctx.clock.time()))
        headers = (("Server", f"nginx/{self._version}"), ("Date", date), *headers)
        return Response(status, _REASONS[status], headers, body, head.keep_alive)

    def _log(self, head: RequestHead, client: str, answer: Response, error: str) -> None:
        now, values = self._ctx.clock.time(), head.values
        if error:
            self._ctx.print_error(
                f"{error_time(now)} [error] 7#7: *1 {error}, client: {client}, "
                f'server: localhost, request: "{head.line}", host: "{values.get("host", "")}"'
            )
        body = (answer.body or b"") if head.method != "HEAD" else b""
        sent = body.end - body.begin if isinstance(body, FilePart) else len(body)
        self._ctx.print(
            f'{client} - - [{log_time(now)}] "{head.line}" {answer.status} {sent} '
            f'"{values.get("referer", "-")}" "{values.get("user-agent", "-")}" '
            f'"{values.get("x-forwarded-for", "-")}"'
        )


def _connection(head: RequestHead) -> tuple[str, str]:
    return "Connection", "keep-alive" if head.keep_alive else "close"


@functools.lru_cache(maxsize=8)
def _etag(modified: int, size: int) -> str:
    return f'"{modified:x}-{size:x}"'


@functools.lru_cache(maxsize=8)  # now, and the times of a few files
def _http_date(unix_s: int) -> str:
    return email.utils.formatdate(unix_s, usegmt=True)
