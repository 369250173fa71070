"""busybox's wget."""

from __future__ import annotations

import asyncio
import posixpath
from typing import TYPE_CHECKING

from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.shell.commands.http.wget_transfer import (
    MAX_REDIRECTS,
    FailureError,
    check_resume,
    file_name,
    parse_url,
    proxy_for,
    save,
    send_request,
)
from podwire.emulator.userland.shell.context import os_error_text
from podwire.emulator.userland.shell.http import Exchange, Url
from podwire.emulator.userland.shell.names import (
    ResolveError,
    busybox_connect_error,
    busybox_resolve,
)

if TYPE_CHECKING:
    from podwire.emulator.base.http_head import Head
    from podwire.emulator.userland.shell.commands.http.wget_options import Options
    from podwire.emulator.userland.shell.context import ShellContext


async def busybox_wget(ctx: ShellContext, options: Options, text: str) -> int:
    """Retrieve a URL and return the exit status."""
    log = (lambda line: None) if options.quiet else ctx.err
    try:
        url = parse_url(ctx, text)
        userinfo = None
        for _ in range(MAX_REDIRECTS):
            # busybox keeps the credentials after a redirect, even for another host.
            if url.userinfo is not None:
                userinfo = url.userinfo
            server = proxy_for(ctx, options, url) or url
            try:
                address = await busybox_resolve(ctx, server.host, version=options.version)
            except ResolveError:
                raise FailureError(1, f"bad address '{server.host}'") from None
            log(f"Connecting to {server.authority} ({join_host_port(address, server.port)})\n")
            async with Exchange(ctx.network, address, server.port) as exchange:
                await _busybox_connect(exchange, options, address)
                method, head = await send_request(ctx, options, exchange, url, userinfo)
                if options.server_response:
                    log("".join(f"  {line}\n" for line in head.lines))
                location = head.get("Location")
                if 300 <= head.status < 400 and location:
                    # busybox has no relative paths: a location without "/" begins with a host.
                    same = location.startswith("/")
                    url = parse_url(ctx, f"{url.authority}{location}" if same else location)
                    continue
                if head.status >= 400:
                    raise FailureError(1, f"server returned error: {head.lines[0]}")
                await _busybox_save(ctx, options, exchange, method, head, url)
                return 0
        raise FailureError(1, "too many redirections")
    except FailureError as error:
        ctx.err(f"wget: {error}\n")
        return 1


async def _busybox_connect(exchange: Exchange, options: Options, address: str) -> None:
    try:
        async with asyncio.timeout(options.connect_timeout_s or None) as limit:
            await exchange.connect()
    except OSError as error:
        if isinstance(error, TimeoutError) and limit.expired():
            raise FailureError(1, "download timed out") from None
        raise FailureError(1, busybox_connect_error(address, os_error_text(error))) from None


async def _busybox_save(
    ctx: ShellContext,
    options: Options,
    exchange: Exchange,
    method: str,
    head: Head,
    url: Url,
) -> None:
    log = (lambda line: None) if options.quiet else ctx.err
    if options.spider:
        log("remote file exists\n")
        return
    name = options.output or file_name(url, options)
    check_resume(ctx, options, name)
    if name != "-" and not options.output and ctx.files.exists(ctx.path(name)):
        raise FailureError(1, f"can't open '{name}': File exists")
    log("writing to stdout\n" if name == "-" else f"saving to '{name}'\n")
    size = await save(ctx, options, exchange, method, head, name)
    shown = posixpath.basename(name) or name
    log(f"{shown:<20} 100% |{'*' * 32}| {size:5d}  0:00:00 ETA\n")
    log("written to stdout\n" if name == "-" else f"'{name}' saved\n")
