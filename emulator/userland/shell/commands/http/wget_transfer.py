"""Shared by both versions of wget: the request, the response's body, the file."""

from __future__ import annotations

import asyncio
import posixpath
from typing import TYPE_CHECKING

from podwire.emulator.base.http_head import WHITESPACE, head_lines, to_bytes
from podwire.emulator.base.http_urls import split_url
from podwire.emulator.base.tls.support import HAS_TLS, NO_TLS
from podwire.emulator.userland.shell.commands.http.credentials import basic_authorization
from podwire.emulator.userland.shell.commands.http.targets import gnu_wget_target
from podwire.emulator.userland.shell.context import os_error_text
from podwire.emulator.userland.shell.http import (
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
    Url,
)
from podwire.emulator.userland.shell.options import not_emulated

if TYPE_CHECKING:
    from podwire.emulator.base.http_head import Head
    from podwire.emulator.userland.shell.commands.http.wget_options import Options
    from podwire.emulator.userland.shell.context import ShellContext

MAX_REDIRECTS = 20
GNU_TIMEOUT_S = 900.0


class FailureError(Exception):
    """The retrieval failed; ``retry`` is True if another attempt may succeed."""

    def __init__(self, code: int, text: str, *, retry: bool = False) -> None:
        super().__init__(text)
        self.code = code
        self.retry = retry


def parse_url(ctx: ShellContext, text: str) -> Url:
    """Parse a URL; raises FailureError if it is invalid or its scheme is not http."""
    try:
        # BusyBox sends the rest of the URL unchanged.
        url = Url.parse(text, str if ctx.style == "busybox" else gnu_wget_target)
    except ValueError:
        raise FailureError(1, f"{text}: Invalid host name.") from None
    if url.scheme == "https" and not HAS_TLS:
        raise FailureError(1, f"{text}: {NO_TLS}.")
    if url.scheme != "http":
        raise FailureError(1, f"{text}: Unsupported scheme ‘{url.scheme}’.")
    # BusyBox prints and sends the port as it was written.
    return url._replace(keeps_port=ctx.style == "busybox" and split_url(text)[1].endswith(":80"))


def proxy_for(ctx: ShellContext, options: Options, url: Url) -> Url | None:
    """Return the proxy in $http_proxy, unless GNU wget finds the host's domain in $no_proxy."""
    exceptions = "" if ctx.style == "busybox" else ctx.env.get("no_proxy", "")
    domains = exceptions.lower().replace(",", " ").split()
    is_exempt = url.host in domains or url.host.endswith(
        tuple(f".{each.removeprefix('.')}" for each in domains)
    )
    proxy = ctx.env.get("http_proxy")
    return parse_url(ctx, proxy) if proxy and options.uses_proxy and not is_exempt else None


async def send_request(
    ctx: ShellContext, options: Options, exchange: Exchange, url: Url, userinfo: str | None
) -> tuple[str, Head]:
    """Send the request, authorized by any ``userinfo``; returns its method and the response."""
    busybox = ctx.style == "busybox"
    method = "POST" if options.post else "HEAD" if options.spider else "GET"
    agent = options.agent or ("Wget" if busybox else "Wget/1.21.3")
    headers = [("Host", url.authority), ("User-Agent", agent)]
    if not busybox:
        headers += [("Accept", "*/*"), ("Accept-Encoding", "identity")]
    headers.append(("Connection", "close" if busybox else "Keep-Alive"))
    if userinfo is not None:
        headers.append(("Authorization", basic_authorization(userinfo)))
    target = url.target
    if proxy := proxy_for(ctx, options, url):
        target = f"http://{url.authority}{target}"
        if proxy.userinfo:
            headers.append(("Proxy-Authorization", basic_authorization(proxy.userinfo)))
        headers += [] if busybox else [("Proxy-Connection", "Keep-Alive")]
    body = to_bytes(options.post)
    if body:
        headers.append(("Content-Type", "application/x-www-form-urlencoded"))
        headers.append(("Content-Length", str(len(body))))
    with_given = _busybox_lines if busybox else _gnu_lines
    lines = with_given(
        f"{method} {target} HTTP/1.1", headers, [each for each in options.headers if each]
    )
    try:
        async with asyncio.timeout(options.timeout_s or GNU_TIMEOUT_S):
            await exchange.send_lines(lines, body)
            return method, await exchange.head()
    except TimeoutError:
        text = "download timed out" if busybox else "Read error (Connection timed out) in headers."
        raise FailureError(1 if busybox else 4, text, retry=not busybox) from None
    except EmptyReplyError:
        text = "error getting response" if busybox else "No data received."
        raise FailureError(1 if busybox else 4, text, retry=not busybox) from None
    except BadReplyError as error:
        raise FailureError(1 if busybox else 8, f"bad response: {error}") from None
    except OSError as error:
        text = (
            "error getting response"
            if busybox
            else f"Read error ({os_error_text(error)}) in headers."
        )
        raise FailureError(1 if busybox else 4, text, retry=not busybox) from None


def _gnu_lines(start: str, own: list[tuple[str, str]], given: list[str]) -> list[str]:
    """Return the lines of the head; each ``--header`` replaces an earlier header of its name."""
    by_name = {name.lower(): (name, value) for name, value in own}
    for header in given:
        name, _, value = header.partition(":")
        by_name[name.lower()] = name, value.lstrip(WHITESPACE)
    return head_lines(start, by_name.values())


def _busybox_lines(start: str, own: list[tuple[str, str]], given: list[str]) -> list[str]:
    """Return the lines of the head; each ``--header`` is sent as written, also if it repeats."""
    names = {header.partition(":")[0].lower() for header in given}
    replaced = names - {"connection", "content-length"}
    return [*head_lines(start, [each for each in own if each[0].lower() not in replaced]), *given]


async def save(
    ctx: ShellContext, options: Options, exchange: Exchange, method: str, head: Head, name: str
) -> int:
    """Write the body to a file, or to standard output if the name is ``-``; returns its size."""
    if name != "-":
        _write(ctx, name, b"", append=False)
    size = 0
    try:
        parts = exchange.body(method, head)
        timeout_s = options.timeout_s or GNU_TIMEOUT_S
        while part := await asyncio.wait_for(anext(parts, b""), timeout_s):
            size += len(part)
            if name == "-":
                ctx.stdout.write(part)
                await ctx.stdout.drain()
            else:
                _write(ctx, name, part, append=True)
    except TimeoutError:
        if ctx.style == "busybox":
            raise FailureError(1, "download timed out") from None
        raise FailureError(4, f"Read error at byte {size} (Connection timed out).") from None
    except ShortBodyError as error:
        raise FailureError(4, f"connection closed with {error.missing} bytes missing") from None
    except BrokenPipeError:
        raise
    except OSError as error:
        raise FailureError(4, f"Read error ({os_error_text(error)}).") from None
    return size


def file_name(url: Url, options: Options) -> str:
    """The name of the file without -O."""
    name = url.target.partition("?")[0].rpartition("/")[2] or "index.html"
    return posixpath.join(options.directory, name) if options.directory else name


def check_resume(ctx: ShellContext, options: Options, name: str) -> None:
    """Reject -c if there is a partial file; without one it changes nothing."""
    if options.resumes and name != "-" and ctx.files.exists(ctx.path(name)):
        raise not_emulated("continuing a download")


def _write(ctx: ShellContext, name: str, data: bytes, *, append: bool) -> None:
    try:
        ctx.files.write(ctx.path(name), data, append=append)
    except OSError as error:
        raise FailureError(3, f"{name}: {os_error_text(error)}") from None
