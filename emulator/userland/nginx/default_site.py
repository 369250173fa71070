"""nginx with its default configuration: the welcome page, error pages, the access log.

Most nginx pods have no configuration of their own, so this needs none of the code for it.
Response headers, pages and log lines were compared with nginx 1.22 and with 1.7.9 of the official
image.
"""

from __future__ import annotations

import email.utils
import functools
import posixpath
from typing import TYPE_CHECKING, Final

from aiohttp import web

from podwire.emulator.userland.nginx.pages import TITLES, error_body, error_time
from podwire.emulator.userland.workloads.httpd import peer_of
from podwire.emulator.userland.workloads.plain_gets import MAX_BODY_BYTES
from podwire.emulator.userland.workloads.web_site import (
    PART_BYTES,
    byte_range,
    log_time,
    path_of,
    type_of,
)

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping

    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.emulator.userland.workloads.plain_gets import PlainGet

DOCUMENT_ROOT: Final = "/usr/share/nginx/html"


class DefaultSite:
    """The site of the image's own configuration."""

    __slots__ = ("_ctx", "_version")

    def __init__(self, ctx: ContainerContext, version: str) -> None:
        self._ctx = ctx
        self._version = version

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        path = path_of(request.raw_path)
        response = self._page(request, 400) if path is None else self._answer(request, path)
        self._log(request, response)
        return response

    def answer_plain(self, request: PlainGet, client: str) -> bytes | None:
        """The response that ``handle`` would give, if that is a small file."""
        path = path_of(request.target)
        if path is None:
            return None
        files = self._ctx.files
        target = f"{DOCUMENT_ROOT}{path}index.html" if path[-1] == "/" else DOCUMENT_ROOT + path
        try:
            body = files.read_part(target, 0, MAX_BODY_BYTES + 1)
            modified = int(files.mtime(target))
        except OSError:
            return None
        size = len(body)
        if size > MAX_BODY_BYTES:
            return None
        line = f"GET {request.target} {request.version}"
        self._log_access(client, line, 200, size, request.headers)
        head = (
            f"{request.version} 200 OK\r\n"
            f"Server: nginx/{self._version}\r\n"
            f"Date: {_http_date(int(self._ctx.clock.time()))}\r\n"
            f"Content-Type: {type_of(target)}\r\n"
            f"Content-Length: {size}\r\n"
            f"Last-Modified: {_http_date(modified)}\r\n"
            f"Connection: {'keep-alive' if request.keep_alive else 'close'}\r\n"
            f"ETag: {_etag(modified, size)}\r\n"
            "Accept-Ranges: bytes\r\n\r\n"
        )
        return head.encode() + body

    def _answer(self, request: web.BaseRequest, path: str) -> web.Response:
        if request.method not in ("GET", "HEAD", "POST"):
            return self._page(request, 405)
        files, target = self._ctx.files, DOCUMENT_ROOT + path
        if target.endswith("/"):
            target += "index.html"
        elif files.is_dir(target):
            location = f"http://{request.headers.get('Host', 'localhost')}{path}/"
            return self._page(request, 301, {"Location": location})
        if not files.exists(target):
            if target.endswith("/index.html") and files.is_dir(posixpath.dirname(target)):
                self._log_error(
                    request,
                    f'directory index of "{posixpath.dirname(target)}/" is forbidden',
                )
                return self._page(request, 403)
            what = f'"{target}" is not found' if path[-1:] == "/" else f'open() "{target}" failed'
            self._log_error(request, f"{what} (2: No such file or directory)")
            return self._page(request, 404)
        if request.method == "POST":
            return self._page(request, 405)
        return self._file(request, target)

    def _file(self, request: web.BaseRequest, target: str) -> web.Response:
        size, modified = self._ctx.files.size(target), self._ctx.files.mtime(target)
        kind = type_of(target)
        etag = _etag(int(modified), size)
        since = request.headers.get("If-Modified-Since", "")
        last_modified = _http_date(int(modified))
        tail = {"Last-Modified": last_modified, "Connection": self._connection(request)}
        if request.headers.get("If-None-Match") == etag or since == last_modified:
            return web.Response(status=304, headers={**self._head(), **tail, "ETag": etag})
        span = byte_range(request.headers.get("Range", ""), size)
        begin, end = (0, size) if span is None else (span[0], span[1] + 1)
        body = self._content(target, begin, end)
        headers = {**self._head(), "Content-Type": kind, "Content-Length": str(end - begin)}
        headers |= tail | {"ETag": etag}
        if span is None:
            return web.Response(body=body, headers=headers | {"Accept-Ranges": "bytes"})
        headers["Content-Range"] = f"bytes {span[0]}-{span[1]}/{size}"
        return web.Response(status=206, body=body, headers=headers)

    def _content(self, target: str, begin: int, end: int) -> bytes | AsyncIterator[bytes]:
        """A part of a file; a large one is read while it is sent."""
        files = self._ctx.files
        if end - begin <= PART_BYTES:
            return files.read_part(target, begin, end - begin)

        async def parts() -> AsyncIterator[bytes]:
            for offset in range(begin, end, PART_BYTES):
                yield files.read_part(target, offset, min(PART_BYTES, end - offset))

        return parts()

    def page(self, request: web.BaseRequest, status: int) -> web.StreamResponse:
        """The error page for a request that could not be parsed; it is logged like any other."""
        response = self._page(request, status, close=True)
        self._log(request, response)
        return response

    def _page(
        self,
        request: web.BaseRequest,
        status: int,
        extra: Mapping[str, str] | None = None,
        *,
        close: bool = False,
    ) -> web.Response:
        body = error_body(status, self._version)
        headers = {
            **self._head(),
            "Content-Type": "text/html",
            "Content-Length": str(len(body)),
            **(extra or {}),
            "Connection": "close" if close else self._connection(request),
        }
        reason = TITLES.get(status)
        return web.Response(status=status, reason=reason, body=body, headers=headers)

    def _head(self) -> dict[str, str]:
        date = _http_date(int(self._ctx.clock.time()))
        return {"Server": f"nginx/{self._version}", "Date": date}

    def _connection(self, request: web.BaseRequest) -> str:
        return "keep-alive" if request.keep_alive else "close"

    def _log(self, request: web.BaseRequest, response: web.Response) -> None:
        without_body = response.body is None or request.method == "HEAD"
        sent = 0 if without_body else int(response.headers.get("Content-Length", 0))
        line = _request_line(request)
        self._log_access(peer_of(request)[0], line, response.status, sent, request.headers)

    def _log_access(
        self, client: str, line: str, status: int, sent: int, headers: Mapping[str, str]
    ) -> None:
        self._ctx.print(
            f'{client} - - [{log_time(self._ctx.clock.time())}] "{line}" {status} {sent} '
            f'"{headers.get("Referer", "-")}" "{headers.get("User-Agent", "-")}" '
            f'"{headers.get("X-Forwarded-For", "-")}"'
        )

    def _log_error(self, request: web.BaseRequest, what: str) -> None:
        self._ctx.print_error(
            f"{error_time(self._ctx.clock.time())} [error] 7#7: *1 {what}, "
            f"client: {peer_of(request)[0]}, "
            f'server: localhost, request: "{_request_line(request)}", '
            f'host: "{request.headers.get("Host", "")}"'
        )


def _etag(modified: int, size: int) -> str:
    return f'"{modified:x}-{size:x}"'


def _request_line(request: web.BaseRequest) -> str:
    version = request.version
    return f"{request.method} {request.raw_path} HTTP/{version.major}.{version.minor}"


@functools.lru_cache(maxsize=8)  # now, and the times of a few files
def _http_date(unix_s: int) -> str:
    return email.utils.formatdate(unix_s, usegmt=True)
