"""curl, with the messages and exit codes of 7.88; in 2017 and 2018, the user agent is 7.29's."""

from __future__ import annotations

import asyncio
import base64
import errno
import posixpath
import ssl
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final
from urllib.parse import urljoin

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.http.curl_body import (
    JSON,
    Body,
    FileError,
    form,
    posted,
    uploaded,
)
from podwire.emulator.userland.shell.commands.http.curl_options import (
    HELP_HINT,
    Options,
    parse_options,
)
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.http import (
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
    Url,
)
from podwire.emulator.userland.shell.names import ResolveError, resolve

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.http import Head

# curl's default for --max-redirs.
MAX_REDIRECTS = 50
USAGE = """Usage: curl [options...] <url>
 -d, --data <data>          HTTP POST data
 -f, --fail                 Fail fast with no output on HTTP errors
 -h, --help <category>      Get help for commands
 -i, --include              Include protocol response headers in the output
 -o, --output <file>        Write to file instead of stdout
 -O, --remote-name          Write output to a file named as the remote file
 -s, --silent               Silent mode
 -T, --upload-file <file>   Transfer local FILE to destination
 -u, --user <user:password> Server user and password
 -A, --user-agent <name>    Send User-Agent <name> to server
 -v, --verbose              Make the operation more talkative
 -V, --version              Show version number and quit

This is not the full help, this menu is stripped into categories.
Use "--help category" to get an overview of all categories.
For all options use the manual or "--help all".
"""


class CurlError(Exception):
    """A failed transfer, with curl's exit code and message."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


@dataclass(slots=True)
class Transfer:
    """The data of one transfer for ``-w``; times are seconds since its start."""

    url: str
    started: float
    status: int = 0
    remote_ip: str = ""
    remote_port: int = 0
    local: tuple[str, int] = ("", 0)
    size: int = 0
    sent: int = 0
    header_size: int = 0
    connect_s: float = 0.0
    pretransfer_s: float = 0.0
    first_byte_s: float = 0.0
    total_s: float = 0.0
    redirects: int = 0
    content_type: str = ""


async def curl(ctx: ShellContext, argv: list[str]) -> int:
    """Transfer each URL; returns the exit code of the last failure, else 0."""
    if argv[1:2] in (["-h"], ["--help"], ("-h",), ("--help",)):
        ctx.out(COMMAND.usage)
        return 0
    if argv[1:2] in (["-V"], ["--version"], ("-V",), ("--version",)):
        ctx.out(f"{user_agent(ctx).replace('/', ' ')} (x86_64-pc-linux-gnu)\nProtocols: http \n")
        return 0
    try:
        options = parse_options(argv)
    except UsageError as error:
        ctx.err(str(error))
        return 2
    if not options.urls:
        ctx.err(HELP_HINT)
        return 2
    status = 0
    for url in options.urls:
        transfer = Transfer(url, ctx.clock.monotonic())
        try:
            async with asyncio.timeout(options.max_time or None):
                await _transfer(ctx, options, transfer)
        except TimeoutError:
            status = 28
            elapsed = round((ctx.clock.monotonic() - transfer.started) * 1000)
            what = (
                f"Operation timed out after {elapsed} milliseconds with "
                f"{transfer.size} bytes received"
                if transfer.connect_s
                else f"Connection timed out after {elapsed} milliseconds"
            )
            _print_error(ctx, options, 28, what)
        except CurlError as error:
            status = error.code
            _print_error(ctx, options, error.code, str(error))
        except BrokenPipeError:
            return 23
        transfer.total_s = ctx.clock.monotonic() - transfer.started
        if options.write_out:
            ctx.out(render_write_out(options.write_out, transfer, status))
    return status


def _print_error(ctx: ShellContext, options: Options, code: int, text: str) -> None:
    if not options.on("silent") or options.on("show_error"):
        ctx.err(f"curl: ({code}) {text}\n")


def user_agent(ctx: ShellContext) -> str:
    """``curl/7.88.1``, or ``curl/7.29.0`` in old eras, as in tutorials of that time."""
    return f"curl/{ctx.tools.curl}"


async def _transfer(ctx: ShellContext, options: Options, transfer: Transfer) -> None:
    url_text = transfer.url
    while True:
        head = await _one(ctx, options, transfer, url_text)
        location = head.get("Location")
        if not (options.on("location") and 300 <= head.status < 400 and location):
            return
        transfer.redirects += 1
        if transfer.redirects > MAX_REDIRECTS:
            raise CurlError(47, f"Maximum ({MAX_REDIRECTS}) redirects followed")
        base = url_text if "://" in url_text else f"http://{url_text}"
        try:
            url_text = transfer.url = urljoin(base, location)
        except ValueError:
            raise CurlError(3, "URL using bad/illegal format or missing URL") from None


async def _one(ctx: ShellContext, options: Options, transfer: Transfer, text: str) -> Head:
    try:
        url = Url.parse(text)
    except ValueError:
        raise CurlError(3, "URL using bad/illegal format or missing URL") from None
    if url.scheme not in ("http", "https"):
        raise CurlError(1, f'Protocol "{url.scheme}" not supported or disabled in libcurl')
    address = await _address(ctx, options, url)

    def log(line: str) -> None:
        if options.on("verbose"):
            ctx.err(f"{line}\n")

    exchange = Exchange(
        ctx.network,
        address,
        url.port,
        source=options.interface,
        tls=_tls(ctx, options) if url.scheme == "https" else None,
        server_name=url.host if url.scheme == "https" else "",
    )
    async with exchange:
        log(f"*   Trying {address}:{url.port}...")
        await _connect(ctx, options, exchange, transfer, url, address)
        log(f"* Connected to {url.host} ({address}) port {url.port} (#0)")
        body = await _body(ctx, options)
        target = url.target
        if options.on("get") and body.data:
            target += ("&" if "?" in target else "?") + body.data.decode("latin-1")
            body = Body(b"")
        if options.upload and target.endswith("/"):
            target += posixpath.basename(options.upload)
        method, headers = _request(ctx, options, url, body)
        try:
            lines = await exchange.send(
                method, target, headers, body.data, version="1.0" if options.on("http10") else "1.1"
            )
            transfer.sent = len(body.data)
            transfer.pretransfer_s = ctx.clock.monotonic() - transfer.started
            for line in [*lines, ""]:
                log(f"> {line}")
            head = await exchange.head()
            transfer.first_byte_s = ctx.clock.monotonic() - transfer.started
            _note(transfer, head)
            for line in [*head.lines, ""]:
                log(f"< {line}")
            await _receive(ctx, options, exchange, transfer, method, head)
        except EmptyReplyError:
            raise CurlError(52, "Empty reply from server") from None
        except BadReplyError:
            raise CurlError(1, "Received HTTP/0.9 when not allowed") from None
        except ShortBodyError as error:
            raise CurlError(
                18, f"transfer closed with {error.missing} bytes remaining to read"
            ) from None
        except OSError as error:
            if isinstance(error, BrokenPipeError) or error.errno == errno.EPIPE:
                raise
            raise CurlError(56, f"Recv failure: {os_error_text(error)}") from None
        log(f"* Connection #0 to host {url.host} left intact")
    return head


async def _address(ctx: ShellContext, options: Options, url: Url) -> str:
    for entry in options.resolve:
        host, port, address = [*entry.split(":", 2), "", ""][:3]
        if host == url.host and port == str(url.port):
            return address
    try:
        return await resolve(ctx, url.host)
    except ResolveError:
        raise CurlError(6, f"Could not resolve host: {url.host}") from None


def _tls(ctx: ShellContext, options: Options) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if options.on("insecure"):
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif options.cacert:
        try:
            context.load_verify_locations(cadata=ctx.files.read(ctx.path(options.cacert)).decode())
        except (OSError, ValueError):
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
    address: str,
) -> None:
    began = ctx.clock.monotonic()

    def failed(code: int, reason: str) -> CurlError:
        took = round((ctx.clock.monotonic() - began) * 1000)
        if options.on("verbose"):
            ctx.err("* Closing connection 0\n")
        return CurlError(
            code, f"Failed to connect to {url.host} port {url.port} after {took} ms: {reason}"
        )

    try:
        async with asyncio.timeout(options.connect_timeout or None) as limit:
            await exchange.connect()
    except ssl.SSLCertVerificationError as error:
        raise CurlError(60, f"SSL certificate problem: {error.verify_message}") from None
    except ssl.SSLError as error:
        raise CurlError(35, f"{error.reason or error}") from None
    except OSError as error:
        if isinstance(error, TimeoutError) and limit.expired():
            raise failed(28, "Timeout was reached") from None
        if options.on("verbose"):
            ctx.err(f"* connect to {address} port {url.port} failed: {os_error_text(error)}\n")
        code = 28 if error.errno == errno.ETIMEDOUT else 7
        raise failed(code, "Couldn't connect to server") from None
    transfer.connect_s = ctx.clock.monotonic() - transfer.started
    transfer.remote_ip, transfer.remote_port = address, url.port
    transfer.local = exchange.local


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
    ctx: ShellContext, options: Options, url: Url, body: Body
) -> tuple[str, list[tuple[str, str]]]:
    """The method and the headers."""
    sends = bool(options.data or options.form) and not options.on("get")
    method = "PUT" if options.upload else "POST" if sends else "GET"
    if options.on("head"):
        method = "HEAD"
    user = base64.b64encode(options.user.encode()).decode()
    own = [
        ("Host", url.authority),
        ("Authorization", f"Basic {user}" if user else ""),
        ("Range", f"bytes={options.range}" if options.range else ""),
        ("User-Agent", options.agent or user_agent(ctx)),
        ("Accept", JSON if body.type == JSON else "*/*"),
        ("Referer", options.referer),
        ("Cookie", options.cookie),
    ]
    given = [header.partition(":") for header in options.headers]
    replaced = {name.strip().lower() for name, _, _ in given}
    headers = [(name, value) for name, value in own if value and name.lower() not in replaced]
    headers += [(name.strip(), value.strip()) for name, _, value in given if value.strip()]
    if sends or options.upload:
        headers.append(("Content-Length", str(len(body.data))))
        if body.type and "content-type" not in replaced:
            headers.append(("Content-Type", body.type))
    return options.method or method, headers


def _note(transfer: Transfer, head: Head) -> None:
    transfer.status = head.status
    transfer.content_type = head.get("Content-Type")
    transfer.header_size += sum(len(line) + 2 for line in head.lines) + 2


async def _receive(
    ctx: ShellContext,
    options: Options,
    exchange: Exchange,
    transfer: Transfer,
    method: str,
    head: Head,
) -> None:
    if options.on("fail") and head.status >= 400:
        raise CurlError(22, f"The requested URL returned error: {head.status}")
    redirecting = options.on("location") and 300 <= head.status < 400 and head.get("Location")
    output = options.output
    if options.on("remote_name"):
        output = transfer.url.rpartition("/")[2]
    path = ctx.path(output) if output and output != "-" else ""
    if path:
        _save(ctx, path, b"", append=False)
    if options.on("include") or options.on("head"):
        text = "\r\n".join([*head.lines, "", ""])
        await _put(ctx, path, text.encode("latin-1", "replace"))
    async for data in exchange.body(method, head):
        transfer.size += len(data)
        if not redirecting:
            await _put(ctx, path, data)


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


def render_write_out(template: str, transfer: Transfer, status: int) -> str:
    """Expand ``-w``: variables, ``\\n``, ``\\t``, ``\\r``."""
    values = {
        "http_code": f"{transfer.status:03d}",
        "response_code": f"{transfer.status:03d}",
        "url_effective": transfer.url,
        "remote_ip": transfer.remote_ip,
        "remote_port": str(transfer.remote_port),
        "local_ip": str(transfer.local[0]),
        "local_port": str(transfer.local[1]),
        "size_download": str(transfer.size),
        "size_upload": str(transfer.sent),
        "speed_download": str(int(transfer.size / (transfer.total_s or 1))),
        "size_header": str(transfer.header_size),
        "time_connect": f"{transfer.connect_s:.6f}",
        "time_namelookup": f"{0:.6f}",
        "time_pretransfer": f"{transfer.pretransfer_s:.6f}",
        "time_starttransfer": f"{transfer.first_byte_s:.6f}",
        "time_total": f"{transfer.total_s:.6f}",
        "num_redirects": str(transfer.redirects),
        "num_connects": str(int(transfer.connect_s > 0)),
        "content_type": transfer.content_type,
        "exitcode": str(status),
        "http_version": "1.1",
    }
    text = template.replace("\\n", "\n").replace("\\t", "\t").replace("\\r", "\r")
    for name, value in values.items():
        text = text.replace(f"%{{{name}}}", value)
    return text.replace("%%", "%")


COMMAND: Final = Command(curl, usage=USAGE, interruptible=True)
