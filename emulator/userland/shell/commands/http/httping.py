"""httping: measures a web server's response time once per second."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.tls.webhooks import trusting
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    parse_seconds,
    whole_number,
)
from podwire.emulator.userland.shell.http import BadReplyError, EmptyReplyError, Exchange, Url
from podwire.emulator.userland.shell.names import ResolveError, resolve
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from podwire.emulator.base.http_head import Head

INTERVAL_S: Final = 1.0
TIMEOUT_S: Final = 30.0
# The exit status if no request was answered.
NO_ANSWER: Final = 127
_SYNTAX: Final = Syntax(
    "c|count= i|interval= g|url= h|hostname= p|port= t|timeout= f|flood G|get-request "
    "s|show-statuscodes 6|ipv6",
    warned="a S v Y",
    missing="B b I K l m n o Q q R r x",
    most=1,
)


class _Wanted(NamedTuple):
    url: Url
    limit: int | None
    interval_s: float
    timeout_s: float
    method: str
    shows_status: bool
    version: int


async def httping(ctx: ShellContext, argv: list[str]) -> int:
    """Ask until the count is reached, or until Ctrl-C; returns 127 if nothing was answered."""
    wanted = _parse(ctx, argv)
    if wanted is None:
        ctx.err(COMMAND.usage)
        return 1
    url = wanted.url
    ctx.out(f"PING {url.host}:{url.port} ({url.target}):\n")
    began, sent, times = ctx.clock.monotonic(), 0, list[float]()
    while sent != wanted.limit and not ctx.interrupt.is_set():
        try:
            address = await resolve(ctx, url.host, version=wanted.version)
        except ResolveError:
            ctx.out(f"No valid IPv4 or IPv6 address found for {url.host}\n")
            ctx.err(f"Resolving {url.host} failed: Name or service not known\n")
            return 1
        took = await _request(ctx, wanted, address, sent)
        sent += 1
        if took is not None:
            times.append(took)
        await ctx.stdout.drain()
        await wait_for_event(ctx.interrupt, wanted.interval_s)
    shown = f"{url.scheme}://{url.authority}{url.target}"
    elapsed = round((ctx.clock.monotonic() - began) * 1000)
    ctx.out(
        f"--- {shown} ping statistics ---\n{sent} connects, {len(times)} ok, "
        f"{100 * (sent - len(times)) / max(sent, 1):.2f}% failed, time {elapsed}ms\n"
    )
    if not times:
        return NO_ANSWER
    mean = sum(times) / len(times)
    ctx.out(f"round-trip min/avg/max = {min(times):.1f}/{mean:.1f}/{max(times):.1f} ms\n")
    return 0


def _parse(ctx: ShellContext, argv: list[str]) -> _Wanted | None:
    """The command line, None if it is wrong."""
    args = _SYNTAX.parse(argv, ctx.err)
    letters = dict(args.options)
    hosts = [*args.values("g"), *args.values("h"), *args.operands]
    host = hosts[0] if len(hosts) == 1 else ""
    count = whole_number(letters["c"]) if "c" in letters else None
    seconds = [parse_seconds(letters.get(letter, str(default)))
               for letter, default in (("i", INTERVAL_S), ("t", TIMEOUT_S))]  # fmt: skip
    if not host or count == 0 or ("c" in letters and count is None) or None in seconds:
        return None
    try:
        url = Url.parse(host)
        if "p" in letters:
            url = url._replace(port=int(letters["p"]))
    except ValueError:
        return None
    return _Wanted(
        url,
        count,
        0.0 if "f" in letters else seconds[0] or 0.0,
        seconds[1] or TIMEOUT_S,
        "GET" if "G" in letters else "HEAD",
        "s" in letters,
        6 if "6" in letters else 4,
    )


async def _request(ctx: ShellContext, wanted: _Wanted, address: str, number: int) -> float | None:
    """Send a request and print what became of it; its time in milliseconds, None for no answer."""
    url, began = wanted.url, ctx.clock.monotonic()
    try:
        async with asyncio.timeout(wanted.timeout_s):
            head = await _head(ctx, wanted, address)
    except TimeoutError:
        ctx.err("timeout while receiving reply-headers from host\n\n")
        return None
    except EmptyReplyError, BadReplyError:
        ctx.err("error receiving reply-headers from host\n\n")
        return None
    except OSError as error:
        ctx.err(f"could not connect ({os_error_text(error)})\n\n")
        return None
    took = (ctx.clock.monotonic() - began) * 1000
    size = sum(len(line) + 2 for line in head.lines) + 2
    status = f"{head.status} {head.reason}" if wanted.shows_status else ""
    ctx.out(
        f"connected to {join_host_port(address, url.port)} ({size} bytes), "
        f"seq={number} time={took:6.2f} ms "
        f"{status}\n"
    )
    return took


async def _head(ctx: ShellContext, wanted: _Wanted, address: str) -> Head:
    url = wanted.url
    tls = trusting(b"", checks=False) if url.scheme == "https" else None
    async with Exchange(ctx.network, address, url.port, tls=tls, server_name=url.host) as exchange:
        await exchange.connect()
        headers = [("Host", url.authority), ("User-Agent", "HTTPing v2.5")]
        await exchange.send(wanted.method, url.target, headers, version="1.0")
        return await exchange.head()


COMMAND: Final = Command(
    httping,
    usage="usage: httping [-fGs] [-c count] [-i interval] [-p port] [-t timeout] "
    "(host | [-g] url)\n",
    in_images=("netshoot", "network-multitool"),
)
