"""ab, ApacheBench: sends concurrent requests and reports their latency."""

from __future__ import annotations

import asyncio
import base64
import math
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base import linux
from podwire.emulator.base.http_head import WHITESPACE, to_bytes
from podwire.emulator.base.http_urls import split_url
from podwire.emulator.base.tls.webhooks import trusting
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    parse_seconds,
    whole_number,
)
from podwire.emulator.userland.shell.http import (
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
    Url,
)
from podwire.emulator.userland.shell.names import ResolveError, resolve
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from collections.abc import Sequence

VERSION: Final = "2.3"
TIMEOUT_S: Final = 30.0
# With -t and no -n, as the real one.
MAX_TIMED: Final = 50_000
# Each request keeps its times until the end: some 150 bytes.  The real one takes any number.
MAX_REQUESTS: Final = 200_000
# Each of them is a task and a connection.
MAX_CONCURRENCY: Final = 1_000
SHARES: Final = (50, 66, 75, 80, 90, 95, 98, 99, 100)
HEADER: Final = f"""\
This is ApacheBench, Version {VERSION}
Copyright 1996 Adam Twiss, Zeus Technology Ltd, http://web.archive.org/web/20000304112933/http://www.zeustech.net/
Licensed to The Apache Software Foundation, http://www.apache.org/

"""
USAGE: Final = """\
Usage: ab [options] [http://]hostname[:port]/path
Options are:
    -n requests     Number of requests to perform
    -c concurrency  Number of multiple requests to make at a time
    -t timelimit    Seconds to max. to spend on benchmarking
    -s timeout      Seconds to max. wait for each response
    -p postfile     File containing data to POST. Remember also to set -T
    -T content-type Content-type header to use for POST data
    -H attribute    Add Arbitrary header line, eg. 'Accept-Encoding: gzip'
    -C attribute    Add cookie, eg. 'Apache=1234'. (repeatable)
    -i              Use HEAD instead of GET
    -k              Use HTTP KeepAlive feature
    -m method       Method name
    -q              Do not show progress when doing more than 150 requests
    -l              Accept variable document length (use this for dynamic pages)
    -r              Don't exit on socket receive errors.
"""
_SYNTAX: Final = Syntax(
    "n= c= t= s= p= T= H= C= A= m= i k q l r",
    inert="b= f= Z= x= y= z=",
    warned="d S v=",
    missing="B E e g P u V w X",
    status=22,
)


class _Times(NamedTuple):
    """Of one request, in milliseconds: to connect, to the first byte, and in all."""

    connect: float
    first: float
    total: float


@dataclass(slots=True)
class _Run:
    """The options of one benchmark and, from ``started`` on, its results."""

    url: Url
    address: str
    requests: int
    concurrency: int
    until: float  # the monotonic time at which -t ends the run
    timeout_s: float
    method: str
    headers: list[tuple[str, str]]
    body: bytes
    flags: set[str]
    started: int = 0
    times: list[_Times] = field(default_factory=list)
    server: str = ""
    length: int | None = None  # of the first body; without -l, any other length is a failure
    received: int = 0  # bytes of heads and bodies
    html: int = 0  # bytes of bodies
    kept: int = 0  # responses that kept the connection open
    failed: Counter[str] = field(default_factory=Counter)
    error: OSError | None = None


async def ab(ctx: ShellContext, argv: list[str]) -> int:
    """Send the requests; returns the number of the error that ended it, else 0."""
    try:
        run = await _parse(ctx, argv)
    except (ValueError, OSError) as error:
        ctx.err(f"ab: {error}\n{COMMAND.usage}")
        return 22
    except ResolveError as error:
        ctx.out(f"{HEADER}Benchmarking {error} (be patient)...")
        ctx.err(f"apr_sockaddr_info_get() for {error}: Name or service not known (670002)\n")
        return 2
    many = run.requests > 150 and "q" not in run.flags
    ctx.out(f"{HEADER}Benchmarking {run.url.host} (be patient)" + ("\n" if many else "..."))
    began = ctx.clock.monotonic()
    workers = min(run.concurrency, run.requests)
    async with asyncio.TaskGroup() as group:
        for number in range(workers):
            group.create_task(_work(ctx, run, shows=many), name=f"ab.{number}")
    took_s = ctx.clock.monotonic() - began
    if run.error is not None:
        ctx.err(f"apr_socket_recv: {run.error.strerror} ({linux.errno_of(run.error)})\n")
        if run.times:
            ctx.out(f"Total of {len(run.times)} requests completed\n")
        return linux.errno_of(run.error) or 1
    if many:
        ctx.err(f"Finished {len(run.times)} requests\n")
    else:
        ctx.out("..done\n")
    ctx.out("\n\n")
    ctx.out(report(run, took_s))
    return 0


async def _parse(ctx: ShellContext, argv: list[str]) -> _Run:
    """The command line; raises ValueError, OSError for the file of -p, or ResolveError."""
    letters: dict[str, str] = {}
    headers: list[tuple[str, str]] = []
    args = _SYNTAX.parse(argv, ctx.err)
    operands = args.operands
    for letter, value in args.options:
        if letter in "HC":
            name, _, text = value.partition(":") if letter == "H" else ("Cookie", "", value)
            headers.append((name.strip(), text.strip(WHITESPACE)))
        else:
            letters[letter] = value
    if len(operands) != 1:
        raise ValueError("wrong number of arguments")
    address = operands[0]
    if "/" not in split_url(address)[2]:
        raise ValueError("invalid URL")
    url = Url.parse(address)
    timed = parse_seconds(letters["t"]) if "t" in letters else float("inf")
    requests = whole_number(letters.get("n", str(MAX_TIMED if "t" in letters else 1)))
    concurrency = whole_number(letters.get("c", "1"))
    if not requests or requests > MAX_REQUESTS:
        raise ValueError(f"Invalid number of requests (1 to {MAX_REQUESTS})")
    if not concurrency or concurrency > MAX_CONCURRENCY:
        raise ValueError(f"Invalid Concurrency [Range 1..{MAX_CONCURRENCY}]")
    if concurrency > requests:
        raise ValueError("Cannot use concurrency level greater than total number of requests")
    timeout_s = parse_seconds(letters.get("s", str(TIMEOUT_S)))
    if timed is None or timeout_s is None:
        raise ValueError("invalid number of seconds")
    body = ctx.files.read(ctx.path(letters["p"])) if "p" in letters else b""
    sent = [("Host", url.authority), ("User-Agent", f"ApacheBench/{VERSION}"), ("Accept", "*/*")]
    if "k" in letters:
        sent.insert(0, ("Connection", "Keep-Alive"))
    if "A" in letters:
        login = base64.b64encode(to_bytes(letters["A"])).decode()
        sent.append(("Authorization", f"Basic {login}"))
    if "p" in letters:
        sent.append(("Content-Length", str(len(body))))
        sent.append(("Content-Type", letters.get("T", "text/plain")))
    own = {name.lower() for name, _ in headers}
    usual = "POST" if "p" in letters else "HEAD" if "i" in letters else "GET"
    return _Run(
        url=url,
        address=await resolve(ctx, url.host),
        requests=requests,
        concurrency=concurrency,
        until=ctx.clock.monotonic() + timed,
        timeout_s=timeout_s,
        method=letters.get("m", usual),
        headers=[each for each in sent if each[0].lower() not in own] + headers,
        body=body,
        flags=set(letters),
    )


async def _work(ctx: ShellContext, run: _Run, *, shows: bool) -> None:
    """Send one request after the other, until all are sent or the time is over."""
    exchange: Exchange | None = None
    step = max(run.requests // 10, 100)
    try:
        while run.started < run.requests and ctx.clock.monotonic() < run.until:
            if run.error is not None:
                return
            run.started += 1
            try:
                async with asyncio.timeout(run.timeout_s):
                    exchange = await _request(ctx, run, exchange)
            except EmptyReplyError, BadReplyError, ShortBodyError:
                run.failed["Receive"] += 1
                exchange = None
                run.times.append(_Times(0, 0, 0))
            except OSError as error:  # a TimeoutError is one, too
                exchange = None
                if "r" not in run.flags:
                    number = linux.errno_of(error)
                    text = os_error_text(error)
                    if not number and isinstance(error, TimeoutError):
                        text = "The timeout specified has expired"
                    run.error = linux.error(number or 70007, text)
                    return
                run.failed["Receive"] += 1
                run.times.append(_Times(0, 0, 0))
            if shows and len(run.times) % step == 0:
                ctx.err(f"Completed {len(run.times)} requests\n")
    finally:
        if exchange is not None:
            await exchange.__aexit__()


async def _request(ctx: ShellContext, run: _Run, kept: Exchange | None) -> Exchange | None:
    """Send a request and read the answer; returns the connection if it is still open."""
    now, url = ctx.clock.monotonic, run.url
    began = now()
    tls = None
    if url.scheme == "https":
        tls = trusting(b"", checks=False)
    exchange = kept or Exchange(
        ctx.network, run.address, url.port, tls=tls, server_name=url.host if tls else ""
    )
    is_open = False
    try:
        if kept is None:
            await exchange.connect()
        connected = now()
        await exchange.send(run.method, url.target, run.headers, run.body, version="1.0")
        head = await exchange.head()
        first = now()
        size = 0
        async for part in exchange.body(run.method, head):
            size += len(part)
        is_open = "k" in run.flags and head.get("Connection").lower() == "keep-alive"
    finally:
        if not is_open:
            await exchange.__aexit__()
    run.server = run.server or head.get("Server")
    if run.length is None:
        run.length = size
    elif run.length != size and "l" not in run.flags:
        run.failed["Length"] += 1
    if not 200 <= head.status < 300:
        run.failed["status"] += 1
    run.kept += is_open
    run.html += size
    run.received += size + sum(len(line) + 2 for line in head.lines) + 2
    ended = now()
    run.times.append(_Times(*(1000 * (at - began) for at in (connected, first, ended))))
    return exchange if is_open else None


def report(run: _Run, took_s: float) -> str:
    """The figures at the end."""
    done, url = len(run.times), run.url
    took_s = max(took_s, 1e-6)
    failed = {name: run.failed[name] for name in ("Connect", "Receive", "Length", "Exceptions")}
    length = f"{run.length or 0} bytes" if "l" not in run.flags else "Variable"
    lines = [
        f"Server Software:        {run.server}",
        f"Server Hostname:        {url.host}",
        f"Server Port:            {url.port}",
        "",
        f"Document Path:          {url.target}",
        f"Document Length:        {length}",
        "",
        f"Concurrency Level:      {run.concurrency}",
        f"Time taken for tests:   {took_s:.3f} seconds",
        f"Complete requests:      {done}",
        f"Failed requests:        {sum(failed.values())}",
    ]
    if sum(failed.values()):
        lines.append(f"   ({', '.join(f'{name}: {count}' for name, count in failed.items())})")
    if run.failed["status"]:
        lines.append(f"Non-2xx responses:      {run.failed['status']}")
    if "k" in run.flags:
        lines.append(f"Keep-Alive requests:    {run.kept}")
    lines.append(f"Total transferred:      {run.received} bytes")
    if run.body:
        lines.append(f"Total body sent:        {len(run.body) * done}")
    lines.append(f"HTML transferred:       {run.html} bytes")
    if done:
        one = 1000 * took_s / done
        lines += [
            f"Requests per second:    {done / took_s:.2f} [#/sec] (mean)",
            f"Time per request:       {one * run.concurrency:.3f} [ms] (mean)",
            f"Time per request:       {one:.3f} [ms] (mean, across all concurrent requests)",
            f"Transfer rate:          {run.received / 1024 / took_s:.2f} [Kbytes/sec] received",
            *_distribution(run.times),
        ]
    return "\n".join(lines) + "\n"


def _distribution(times: Sequence[_Times]) -> list[str]:
    rows = {
        "Connect:": [each.connect for each in times],
        "Processing:": [each.total - each.connect for each in times],
        "Waiting:": [each.first - each.connect for each in times],
        "Total:": [each.total for each in times],
    }
    lines = ["", "Connection Times (ms)", "              min  mean[+/-sd] median   max"]
    for name, values in rows.items():
        values.sort()
        mean = sum(values) / len(values)
        spread = math.sqrt(sum((each - mean) ** 2 for each in values) / max(len(values) - 1, 1))
        low, middle, high = (round(each) for each in (values[0], values[len(values) // 2],
                                                      values[-1]))  # fmt: skip
        lines.append(f"{name:12}{low:5} {round(mean):4} {spread:5.1f} {middle:6} {high:7}")
    total = rows["Total:"]
    if len(total) > 1:
        lines += ["", "Percentage of the requests served within a certain time (ms)"]
        for share in SHARES[:-1]:
            lines.append(f"  {share}%  {round(total[len(total) * share // 100]):5}")
        lines.append(f" 100%  {round(total[-1]):5} (longest request)")
    return lines


COMMAND: Final = Command(
    ab,
    usage=USAGE,
    in_images=("netshoot", "network-multitool", "httpd"),
    interruptible=True,
)
