"""GNU wget."""

from __future__ import annotations

import asyncio
import datetime
from typing import TYPE_CHECKING

from podwire.emulator.base.http_urls import resolved, split_url, with_scheme
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.shell.commands.http.credentials import with_hidden_password
from podwire.emulator.userland.shell.commands.http.wget_transfer import (
    GNU_TIMEOUT_S,
    MAX_REDIRECTS,
    FailureError,
    check_resume,
    file_name,
    parse_url,
    proxy_for,
    save,
    send_request,
)
from podwire.emulator.userland.shell.context import os_error_text, whole_number
from podwire.emulator.userland.shell.http import Exchange, Url
from podwire.emulator.userland.shell.names import ResolveError, resolve_all
from podwire.emulator.userland.shell.options import not_emulated

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.base.http_head import Head
    from podwire.emulator.userland.shell.commands.http.wget_options import Options
    from podwire.emulator.userland.shell.context import ShellContext

_DOTS_PER_LINE_BYTES = 50 * 1024
_TIMED_OUT = "Connection timed out"
_SHOWN_ADDRESSES = 3


def _stamp(ctx: ShellContext) -> str:
    moment = datetime.datetime.fromtimestamp(ctx.clock.time(), datetime.UTC)
    return f"{moment:%Y-%m-%d %H:%M:%S}"


async def gnu_wget(ctx: ShellContext, options: Options, text: str) -> int:
    """Retrieve a URL, with retries after timeouts; returns the exit status."""
    log = (lambda line: None) if options.quiet or options.terse else ctx.err
    address = with_scheme(text)
    if not split_url(address)[2]:
        address += "/"
    shown = with_hidden_password(address)
    for attempt in range(1, options.tries + 1):
        again = f"(try:{attempt:2d})  " if attempt > 1 else ""
        log(f"--{_stamp(ctx)}--  {again}{shown}\n")
        try:
            await _gnu_once(ctx, options, address, log)
        except FailureError as error:
            log(f"{error}\n")
            _log_terse(ctx, options, f"{shown}:\n{str(error).rstrip()}")
            if not error.retry:
                return error.code
            log("Retrying.\n\n" if attempt < options.tries else "Giving up.\n\n")
            if attempt < options.tries:
                await asyncio.sleep(min(attempt, 10))
            continue
        return 0
    return 4


async def _gnu_once(
    ctx: ShellContext, options: Options, address: str, log: Callable[[str], None]
) -> None:
    redirects = 0
    # GNU wget sends the URL's credentials only after the server has asked for them.
    is_challenged = False
    while redirects < MAX_REDIRECTS:
        url = parse_url(ctx, address)
        proxy = proxy_for(ctx, options, url)
        addresses = await _addresses(ctx, options, proxy or url, log)
        async with await _connect(ctx, options, proxy or url, addresses, log) as exchange:
            log(f"connected.\n{'Proxy' if proxy else 'HTTP'} request sent, awaiting response... ")
            userinfo = url.userinfo if is_challenged else None
            method, head = await send_request(ctx, options, exchange, url, userinfo)
            log(f"{head.status} {head.reason}\n")
            if options.server_response:
                log("".join(f"  {line}\n" for line in head.lines))
            location = head.get("Location")
            if 300 <= head.status < 400 and location:
                log(f"Location: {location} [following]\n")
                address = resolved(address, location, normalizes_base=False)
                log(f"--{_stamp(ctx)}--  {with_hidden_password(address)}\n")
                redirects += 1
                is_challenged = False
                continue
            if head.status == 401:
                challenge = "" if is_challenged else _basic_challenge(url, head)
                if not challenge:
                    raise FailureError(6, "\nUsername/Password Authentication Failed.")
                log(f"Authentication selected: {challenge}\n")
                is_challenged = True
                continue
            if head.status >= 400:
                raise FailureError(8, f"{_stamp(ctx)} ERROR {head.status}: {head.reason}.\n")
            await _gnu_save(ctx, options, exchange, method, head, url, log)
            return
    raise FailureError(8, f"{MAX_REDIRECTS} redirections exceeded.")


def _basic_challenge(url: Url, head: Head) -> str:
    """Return the Basic challenge of a response if the URL has a password for it, else ""."""
    if ":" not in (url.userinfo or ""):
        return ""
    challenges = {}
    for line in head.lines[1:]:
        name, _, value = line.partition(":")
        if name.lower() == "www-authenticate":
            challenge = value.strip()
            challenges[challenge.partition(" ")[0].lower()] = challenge
    if "basic" not in challenges and challenges.keys() & {"digest", "ntlm"}:
        raise not_emulated("authentication other than Basic")
    return challenges.get("basic", "")


async def _connect(
    ctx: ShellContext, options: Options, url: Url, addresses: list[str], log: Callable[[str], None]
) -> Exchange:
    """Try the addresses in turn; raises FailureError for the last one."""
    reason = ""
    for address in addresses:
        place = join_host_port(url.host, url.port)
        if address != url.host and ":" not in url.host:
            place = f"{url.host} ({url.host})|{address}|:{url.port}"
        log(f"failed: {reason}.\n" * bool(reason) + f"Connecting to {place}... ")
        exchange = Exchange(ctx.network, address, url.port)
        try:
            async with asyncio.timeout(options.connect_timeout_s or GNU_TIMEOUT_S):
                await exchange.connect()
        except OSError as error:
            reason = _TIMED_OUT if isinstance(error, TimeoutError) else os_error_text(error)
        else:
            return exchange
    # wget retries only after a timeout, not if the connection is refused.
    raise FailureError(4, f"failed: {reason}.", retry=reason == _TIMED_OUT)


async def _gnu_save(
    ctx: ShellContext,
    options: Options,
    exchange: Exchange,
    method: str,
    head: Head,
    url: Url,
    log: Callable[[str], None],
) -> None:
    length, kind = head.get("Content-Length"), head.get("Content-Type").partition(";")[0]
    size = whole_number(length)
    known = f"{length}{_human(size)}" if size is not None else "unspecified"
    log(f"Length: {known} [{kind}]\n" if kind else f"Length: {known}\n")
    shown = f"http://{url.authority}{url.target}"
    if options.spider:
        log("Remote file exists.\n\n")
        _log_terse(ctx, options, f"{_stamp(ctx)} URL: {shown} {head.status} {head.reason}")
        return
    name = options.output or file_name(url, options)
    check_resume(ctx, options, name)
    to_stdout = name == "-"
    if not options.output:
        name = _unused_name(ctx, name)
    log(f"Saving to: ‘{'STDOUT' if to_stdout else name}’\n\n")
    began = ctx.clock.monotonic()
    saved = await save(ctx, options, exchange, method, head, name)
    took = max(ctx.clock.monotonic() - began, 1e-6)
    log(_dots(saved, took))
    done = "written to stdout" if to_stdout else f"‘{name}’ saved"
    total = f"{saved}/{length}" if size is not None else str(saved)
    log(f"{_stamp(ctx)} ({_rate(saved / took)}) - {done} [{total}]\n\n")
    _log_terse(ctx, options, f'{_stamp(ctx)} URL:{shown} [{total}] -> "{name}" [1]')


def _log_terse(ctx: ShellContext, options: Options, line: str) -> None:
    """Print a line of --no-verbose."""
    if options.terse and not options.quiet:
        ctx.err(f"{line}\n")


def _dots(size: int, took: float) -> str:
    """The progress in dots that wget prints if its output is not a terminal."""
    lines = []
    done = 0
    while True:
        row = min(size - done, _DOTS_PER_LINE_BYTES)
        dots = "." * (row // 1024)
        groups = " ".join(dots[index : index + 10] for index in range(0, 50, 10)).rstrip()
        done += row
        percent = round(done * 100 / size) if size else 100
        tail = f"{percent:3d}% {_short_rate(size / took):>5}"
        last = done >= size
        start = (done - row) // 1024
        lines.append(f"{start:6d}K {groups:<54}{tail}{'=' if last else ' 0s'}")
        if last:
            return "\n".join(lines) + f"{_seconds(took)}\n\n"


def _seconds(took: float) -> str:
    if took < 0.001:
        return "0s"
    return f"{took:.3f}s" if took < 1 else f"{took:.1f}s"


def _short_rate(rate: float) -> str:
    for unit in ("", "K", "M"):
        if rate < 1024:
            return f"{_three_digits(rate)}{unit}" if unit else f"{rate:.0f}"
        rate /= 1024
    return f"{_three_digits(rate)}G"


def _three_digits(value: float) -> str:
    if value >= 99.95:
        return f"{value:.0f}"
    return f"{value:.1f}" if value >= 9.995 else f"{value:.2f}"


def _rate(rate: float) -> str:
    for unit in ("B/s", "KB/s", "MB/s"):
        if rate < 1024:
            return f"{_three_digits(rate)} {unit}"
        rate /= 1024
    return f"{_three_digits(rate)} GB/s"


def _human(size: int) -> str:
    for unit in ("", "K", "M"):
        if size < 1024:
            return f" ({size}{unit})" if unit else ""
        size //= 1024
    return f" ({size}G)"


async def _addresses(
    ctx: ShellContext, options: Options, url: Url, log: Callable[[str], None]
) -> list[str]:
    literal = ":" in url.host or url.host.replace(".", "").isdigit()
    if not literal:
        log(f"Resolving {url.host} ({url.host})... ")
    try:
        found = await resolve_all(ctx, url.host, version=options.version)
    except ResolveError:
        reason = "Name or service not known"
        if literal and options.version:
            reason = "Address family for hostname not supported"
        raise FailureError(
            4,
            f"failed: {reason}.\nwget: unable to resolve host address ‘{url.host}’",
        ) from None
    if not literal:
        more = ", ..." * (len(found) > _SHOWN_ADDRESSES)
        log(f"{', '.join(found[:_SHOWN_ADDRESSES])}{more}\n")
    return found


def _unused_name(ctx: ShellContext, name: str) -> str:
    """A file name that does not exist; like GNU wget, appends a number if necessary."""
    candidate, number = name, 0
    while ctx.files.exists(ctx.path(candidate)):
        number += 1
        candidate = f"{name}.{number}"
    return candidate
