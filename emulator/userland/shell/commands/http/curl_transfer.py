"""One of curl's transfers: connects, sends the request, follows redirects and writes the output."""

from __future__ import annotations

import asyncio
import contextlib
import posixpath
import ssl
import zlib
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.base.http_head import WHITESPACE, join_head, to_text
from podwire.emulator.base.http_urls import resolved
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.shell.commands.http.credentials import CurlCredentials
from podwire.emulator.userland.shell.commands.http.curl_addresses import addresses_of, sources_of
from podwire.emulator.userland.shell.commands.http.curl_body import (
    Body,
    FileError,
    form,
    posted,
    uploaded,
)
from podwire.emulator.userland.shell.commands.http.curl_options import (
    HELP_HINT,
    Options,
)
from podwire.emulator.userland.shell.commands.http.curl_telnet import session
from podwire.emulator.userland.shell.commands.http.proxy import reject_proxy
from podwire.emulator.userland.shell.commands.http.targets import (
    curl_redirect,
    curl_target,
    curl_url,
)
from podwire.emulator.userland.shell.context import (
    ShellContext,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.http import (
    CHUNK_BYTES,
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
    Url,
)
from podwire.emulator.userland.shell.names import ResolveError
from podwire.emulator.userland.shell.options import not_emulated

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.base.http_head import Head
    from podwire.emulator.userland.shell.commands.http.curl_write_out import (
        Transfer,
    )

_OTHER_SCHEMES: Final = (
    *("dict", "file", "ftp", "ftps", "gopher", "gophers", "imap", "imaps", "ldap", "ldaps"),
    *("mqtt", "pop3", "pop3s", "rtsp", "scp", "sftp", "smb", "smbs", "smtp", "smtps", "tftp"),
)
# The headers of -H that do not follow a redirect to another origin.
_CONFIDENTIAL_HEADERS: Final = ("authorization", "cookie")


class CurlError(Exception):
    """A failed transfer, with curl's exit code and message."""

    def __init__(self, code: int, text: str, *, is_refused: bool = False) -> None:
        super().__init__(text)
        self.code = code
        self.is_refused = is_refused


class _TimedContext(ssl.SSLContext):
    """Reports the start of the TLS handshake, which is when TCP has connected."""

    on_handshake: Callable[[], None]

    def wrap_bio(self, *args: Any, **kwargs: Any) -> ssl.SSLObject:
        self.on_handshake()
        return super().wrap_bio(*args, **kwargs)


def elapsed_s(ctx: ShellContext, transfer: Transfer) -> float:
    return ctx.clock.monotonic() - transfer.started


def user_agent(ctx: ShellContext) -> str:
    """``curl/7.88.1``, or ``curl/7.29.0`` in old eras, as in tutorials of that time."""
    return f"curl/{ctx.tools.curl}"


async def perform(ctx: ShellContext, options: Options, transfer: Transfer) -> None:
    url_text = transfer.url = curl_url(transfer.url)
    credentials = CurlCredentials(options.user)
    while True:
        url = _checked_url(ctx, options, transfer, url_text)
        credentials.visit(url)
        await _one(ctx, options, transfer, url, credentials)
        location = transfer.location
        if not (options.on("location") and location):
            return
        if transfer.redirects >= options.max_redirs:
            raise CurlError(47, f"Maximum ({options.max_redirs:.0f}) redirects followed")
        transfer.redirects += 1
        transfer.redirect_s = elapsed_s(ctx, transfer)
        url_text = transfer.url = curl_redirect(resolved(url_text, location))
        # A POST becomes a GET after 301 to 303, an upload only after 303, but the method of -X
        # stays.  The query of -G belongs to the first URL.
        if options.on("get") or transfer.status in ((303,) if options.upload else (301, 302, 303)):
            options = replace(options, data=[], form=[], upload="")


async def _one(
    ctx: ShellContext, options: Options, transfer: Transfer, url: Url, credentials: CurlCredentials
) -> None:
    # --connect-timeout includes the lookup.
    limit_s = options.connect_timeout
    deadline = asyncio.get_running_loop().time() + limit_s if limit_s else None
    transfer.is_resolving = True
    async with asyncio.timeout_at(deadline):
        addresses = await _addresses(ctx, options, url)
    transfer.is_resolving = False
    transfer.lookup_s = elapsed_s(ctx, transfer)
    exchange = Exchange(
        ctx.network,
        addresses,
        url.port,
        sources=sources_of(ctx, options.interface),
        tls=_tls(ctx, options, transfer) if url.scheme == "https" else None,
        server_name=url.host if url.scheme == "https" else "",
    )
    async with exchange:
        await _connect(ctx, options, exchange, transfer, url, deadline)
        _log(ctx, options, f"* Connected to {url.host} ({transfer.remote_ip}) port {url.port} (#0)")
        if url.scheme == "telnet":
            await _telnet(ctx, exchange, transfer)
            _log(ctx, options, "* Closing connection 0")
            return
        await _send_and_receive(ctx, options, exchange, transfer, url, credentials)
        _log(ctx, options, f"* Connection #0 to host {url.host} left intact")


def _log(ctx: ShellContext, options: Options, line: str) -> None:
    if options.on("verbose"):
        ctx.err(f"{line}\n")


def _checked_url(ctx: ShellContext, options: Options, transfer: Transfer, text: str) -> Url:
    """Parse a URL; reject its protocol, or a proxy for it, if that is not supported."""
    try:
        url = Url.parse(text, partial(curl_target, path_as_is=options.on("path-as-is")))
    except ValueError:
        url = None
    if url is None or "%00" in (url.userinfo or ""):
        raise CurlError(3, "URL using bad/illegal format or missing URL")
    if url.scheme in _OTHER_SCHEMES:
        raise not_emulated(f'the protocol "{url.scheme}"')
    # A redirect must not lead to telnet.
    if url.scheme not in ("http", "https") and (url.scheme != "telnet" or transfer.redirects):
        raise CurlError(1, f'Protocol "{url.scheme}" not supported or disabled in libcurl')
    variables = "https_proxy HTTPS_PROXY" if url.scheme == "https" else f"{url.scheme}_proxy"
    exceptions = options.noproxy or ctx.env.get("no_proxy") or ctx.env.get("NO_PROXY", "")
    reject_proxy(ctx.env, f"{variables} all_proxy ALL_PROXY", url.host, exceptions)
    return url


async def _send_and_receive(
    ctx: ShellContext,
    options: Options,
    exchange: Exchange,
    transfer: Transfer,
    url: Url,
    credentials: CurlCredentials,
) -> None:
    body = await _body(ctx, options)
    target = url.target
    if options.on("get") and body.data:
        target += ("&" if "?" in target else "?") + to_text(body.data)
        body = Body(b"")
    if options.upload and target.endswith("/") and not transfer.redirects:
        target += posixpath.basename(options.upload)
    method, headers = _request(ctx, options, url, body, credentials)
    version = "1.0" if options.on("http1.0") else "1.1"
    lines = [f"{method} {target} HTTP/{version}", *headers]
    transfer.method = method
    transfer.pretransfer_s = elapsed_s(ctx, transfer)
    try:
        await exchange.send_lines(lines, body.data)
        transfer.sent = len(body.data)
        transfer.request_size += len(join_head(lines)) + len(body.data)
        for line in [*lines, ""]:
            _log(ctx, options, f"> {line}")
        head = await exchange.head()
        transfer.first_byte_s = elapsed_s(ctx, transfer)
        _note(transfer, head)
        for line in [*head.lines, ""]:
            _log(ctx, options, f"< {line}")
        await _receive(ctx, options, exchange, transfer, method, head)
    except EmptyReplyError:
        raise CurlError(52, "Empty reply from server") from None
    except zlib.error:
        raise CurlError(61, "Unrecognized or bad HTTP Content or Transfer-Encoding") from None
    except BadReplyError:
        raise CurlError(1, "Received HTTP/0.9 when not allowed") from None
    except ShortBodyError as error:
        raise CurlError(
            18, f"transfer closed with {error.missing} bytes remaining to read"
        ) from None
    except OSError as error:
        if isinstance(error, BrokenPipeError) or linux.errno_of(error) == linux.EPIPE:
            raise
        raise CurlError(56, f"Recv failure: {os_error_text(error)}") from None


async def _telnet(ctx: ShellContext, exchange: Exchange, transfer: Transfer) -> None:
    path = _open_output(ctx, transfer.output)
    try:
        async with contextlib.aclosing(session(ctx, exchange, transfer)) as received:
            async for data in received:
                await _put(ctx, path, data)
    except ConnectionResetError as error:
        raise CurlError(56, f"Recv failure: {os_error_text(error)}") from None


async def _addresses(ctx: ShellContext, options: Options, url: Url) -> list[str]:
    try:
        found = await addresses_of(ctx, options, url)
    except ResolveError:
        raise CurlError(6, f"Could not resolve host: {url.host}") from None
    if not found:
        raise CurlError(7, "Couldn't connect to server")
    return found


def _tls(ctx: ShellContext, options: Options, transfer: Transfer) -> ssl.SSLContext:
    def connected() -> None:
        transfer.connect_s = elapsed_s(ctx, transfer)

    context = _TimedContext(ssl.PROTOCOL_TLS_CLIENT)
    context.on_handshake = connected
    if options.on("insecure"):
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif options.cacert:
        try:
            context.load_verify_locations(cadata=ctx.files.read(ctx.path(options.cacert)).decode())
        except OSError, ValueError:
            raise CurlError(
                77, f"error setting certificate verify locations:  CAfile: {options.cacert}"
            ) from None
    else:
        context.load_default_certs()
    return context


async def _connect(
    ctx: ShellContext,
    options: Options,
    exchange: Exchange,
    transfer: Transfer,
    url: Url,
    deadline: float | None,
) -> None:
    began = ctx.clock.monotonic()

    def failed(code: int, reason: str, *, is_refused: bool = False) -> CurlError:
        took = round((ctx.clock.monotonic() - began) * 1000)
        _log(ctx, options, "* Closing connection 0")
        return CurlError(
            code,
            f"Failed to connect to {url.host} port {url.port} after {took} ms: {reason}",
            is_refused=is_refused,
        )

    def log_attempt(address: str, error: OSError | None) -> None:
        address = address.partition("%")[0]
        if error is None:
            ctx.err(f"*   Trying {join_host_port(address, url.port)}...\n")
        else:
            ctx.err(f"* connect to {address} port {url.port} failed: {os_error_text(error)}\n")

    if options.on("verbose"):
        exchange.on_attempt = log_attempt
    try:
        async with asyncio.timeout_at(deadline) as limit:
            await exchange.connect()
    except ssl.SSLCertVerificationError as error:
        raise CurlError(60, f"SSL certificate problem: {error.verify_message}") from None
    except ssl.SSLError as error:
        raise CurlError(35, f"{error.reason or error}") from None
    except OSError as error:
        if isinstance(error, TimeoutError) and limit.expired():
            raise failed(28, "Timeout was reached") from None
        if exchange.has_connected:
            raise _interrupted_handshake(error, url) from None
        code = 28 if linux.errno_of(error) == linux.ETIMEDOUT else 7
        raise failed(
            code,
            "Couldn't connect to server",
            is_refused=linux.errno_of(error) == linux.ECONNREFUSED,
        ) from None
    if url.scheme == "https":
        transfer.handshake_s = elapsed_s(ctx, transfer)
    else:
        transfer.connect_s = elapsed_s(ctx, transfer)
    transfer.connects += 1
    transfer.remote_ip, transfer.remote_port = exchange.address.partition("%")[0], url.port
    transfer.local = exchange.local


def _interrupted_handshake(error: OSError, url: Url) -> CurlError:
    """Return the error for a connection that ends during the TLS handshake, without an alert."""
    # asyncio aborts a handshake that takes too long, and reports EOF as a reset without errno.
    if isinstance(error, (ConnectionAbortedError, TimeoutError)):
        return CurlError(28, "SSL connection timeout")
    if linux.errno_of(error):
        return CurlError(35, f"Recv failure: {os_error_text(error)}")
    peer = f"{url.host}:{url.port}"
    return CurlError(35, f"OpenSSL SSL_connect: SSL_ERROR_SYSCALL in connection to {peer} ")


async def _body(ctx: ShellContext, options: Options) -> Body:
    try:
        if options.upload:
            return await uploaded(ctx, options.upload)
        if options.form:
            return await form(ctx, options.form)
        if options.data:
            return await posted(ctx, options.data, warns=not options.on("silent"))
    except FileError as error:
        if options.upload:
            ctx.err(f"curl: Can't open '{error}'!\n{HELP_HINT}")
        text = "Failed to open/read local data from file/application"
        raise CurlError(26, text) from None
    return Body(b"")


def _request(
    ctx: ShellContext, options: Options, url: Url, body: Body, credentials: CurlCredentials
) -> tuple[str, list[str]]:
    """Return the method and the header lines."""
    sends = bool(options.data or options.form) and not options.on("get")
    method = "PUT" if options.upload else "POST" if sends else "GET"
    if options.on("head"):
        method = "HEAD"
    own = [
        ("Host", url.authority),
        ("Authorization", credentials.authorization),
        ("Range", f"bytes={options.range}" if options.range else ""),
        ("User-Agent", options.agent or user_agent(ctx)),
        ("Accept", "*/*"),
        ("Accept-Encoding", "deflate, gzip" if options.on("compressed") else ""),
        ("Referer", options.referer),
        ("Cookie", options.cookie),
    ]
    given = [_given_header(each) for each in options.headers]
    replaced = {name for name, _ in given}
    if not credentials.is_first_origin:
        given = [(name, line) for name, line in given if name not in _CONFIDENTIAL_HEADERS]
    # Only the first Host counts, and it keeps the first place.
    lines = [line for name, line in given if name == "host"][:1]
    lines += [f"{name}: {value}" for name, value in own if value and name.lower() not in replaced]
    lines += [line for name, line in given if name != "host"]
    if sends or options.upload:
        if "content-length" not in replaced:
            lines.append(f"Content-Length: {len(body.data)}")
        if body.type and "content-type" not in replaced:
            lines.append(f"Content-Type: {body.type}")
    return options.method or method, [line for line in lines if line]


def _given_header(argument: str) -> tuple[str, str]:
    """Return the lowercase name that ``-H`` replaces, and the line to send, which may be "".

    ``Name:`` only removes curl's own header, and ``Name;`` sends an empty one.
    """
    if argument.lower().startswith(("host:", "host;")):
        return "host", "" if argument.lower() == "host:" else f"Host:{argument[len('Host:') :]}"
    name, colon, value = argument.partition(":")
    if colon:
        return name.lower(), argument if name and value.strip(WHITESPACE) else ""
    name, semicolon, value = argument.partition(";")
    if not semicolon:
        return "", ""
    return name.lower(), f"{name}:" if name and not value else ""


def _note(transfer: Transfer, head: Head) -> None:
    transfer.status = head.status
    transfer.version = head.version
    transfer.location = curl_url(head.get("Location")) if 300 <= head.status < 400 else ""
    transfer.retry_after_s = whole_number(head.get("Retry-After")) or 0
    transfer.content_type = head.get("Content-Type")
    transfer.header_size += len(join_head(head.lines))


async def _receive(
    ctx: ShellContext,
    options: Options,
    exchange: Exchange,
    transfer: Transfer,
    method: str,
    head: Head,
) -> None:
    text = join_head(head.lines)
    if options.dump_header:
        await _put(ctx, "" if options.dump_header == "-" else ctx.path(options.dump_header), text)
    if options.on("fail") and head.status >= 400:
        raise CurlError(22, f"The requested URL returned error: {head.status}")
    redirecting = options.on("location") and 300 <= head.status < 400 and head.get("Location")
    path = _open_output(ctx, transfer.output)
    if options.on("include") or options.on("head"):
        await _put(ctx, path, text)
    is_packed = options.on("compressed") and head.get("Content-Encoding") in ("gzip", "deflate")
    # Detects both formats.
    unpacker = zlib.decompressobj(zlib.MAX_WBITS + 32) if is_packed else None
    async for data in exchange.body(method, head):
        transfer.size += len(data)
        while data and not redirecting:
            await _put(ctx, path, unpacker.decompress(data, CHUNK_BYTES) if unpacker else data)
            data = unpacker.unconsumed_tail if unpacker else b""
    if unpacker is not None and not redirecting:
        await _put(ctx, path, unpacker.flush())


def _open_output(ctx: ShellContext, output: str) -> str:
    """Truncate the output file and return its path; "" means standard output."""
    path = ctx.path(output) if output and output != "-" else ""
    if path:
        _save(ctx, path, b"", append=False)
    return path


async def _put(ctx: ShellContext, path: str, data: bytes) -> None:
    if path:
        _save(ctx, path, data, append=True)
        return
    ctx.stdout.write(data)
    await ctx.stdout.drain()


def _save(ctx: ShellContext, path: str, data: bytes, *, append: bool) -> None:
    try:
        ctx.files.write(path, data, append=append)
    except OSError as error:
        if not append:
            ctx.err(f"Warning: Failed to open the file {path}: {os_error_text(error)}\n")
        raise CurlError(23, "Failure writing output to destination") from None
