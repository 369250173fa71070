"""httpd-foreground: connections, logs and proxied requests."""

from __future__ import annotations

import asyncio
import datetime
import email.utils
import posixpath
import re
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from podwire.emulator.base import linux
from podwire.emulator.base.http_forwarding import Forwarding
from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.base.patterns import Pattern
from podwire.emulator.net.addr import bracketed, join_host_port, without_port
from podwire.emulator.userland.images.httpd.core.config import ROOT, load
from podwire.emulator.userland.images.httpd.core.site import (
    FilePart,
    Forward,
    HttpdSite,
    RequestInfo,
    SiteResponse,
)
from podwire.emulator.userland.images.httpd.core.syntax import ConfigError
from podwire.emulator.userland.permissions import EXECUTE, WRITE
from podwire.emulator.userland.shell.http import (
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
)
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated
from podwire.emulator.userland.workloads.httpd import HttpService, Response, body_of, peer_of
from podwire.emulator.userland.workloads.web_site import MONTHS, PART_BYTES, log_time

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from aiohttp import web

    from podwire.emulator.userland.images.httpd.core.config import Config
    from podwire.emulator.userland.workloads.context import ContainerContext, Program

CONFIG: Final = f"{ROOT}/conf/httpd.conf"
# The server always stays in the foreground (-X).
_SYNTAX: Final = Syntax("D= f= k= t v X", missing="C c d E e h L l M S T V", most=0)
_DAYS: Final = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
# Apache's own defaults.
COMMON: Final = '%h %l %u %t "%r" %>s %b'
KEEP_ALIVE: Final = "timeout=5, max=100"
PROXY_TIMEOUT_S: Final = 60.0
_FIELD: Final = re.compile(r"%[<>!,\d]*(?:\{([^}]*)\})?([a-zA-Z%])")
_LEVELS: Final = ("emerg", "alert", "crit", "error", "warn", "notice", "info", "debug")
_TOKENS: Final = {"prod": 0, "productonly": 0, "major": 1, "minor": 2, "min": 3, "minimal": 3}
# mod_proxy sets these itself.
_REQUESTS: Final = Forwarding(drops=("host", "x-forwarded-for"))
_RESPONSES: Final = Forwarding(drops=("date", "server"))


class _Httpd:
    """One run with its configuration."""

    def __init__(self, ctx: ContainerContext, config: Config, version: str) -> None:
        numbers = tuple(map(int, version.split(".")))
        self._ctx = ctx
        self._config = config
        self._site = HttpdSite(config, ctx.files, numbers)
        self._version = version
        tokens = _TOKENS.get(config.main.last("servertokens", "full").lower())
        short = version if tokens == 3 else ".".join(version.split(".")[:tokens])
        self.software = f"Apache/{version} (Unix)"
        if tokens is not None:
            self.software = f"Apache/{short}" if tokens else "Apache"
        self._formats = {"common": COMMON}
        for setting in config.main.settings:
            if setting.name == "logformat" and len(setting.args) == 2:
                self._formats[setting.args[1]] = setting.args[0]
        self._errors = config.main.last("errorlog", "logs/error_log")
        level = config.main.last("loglevel", "warn").rpartition(":")[2].lower()
        self._level = _LEVELS.index(level) if level in _LEVELS else len(_LEVELS)

    def write(self, place: str, line: str) -> None:
        """Write a line to a log: a file, or one of the container's streams."""
        match place:
            case "/proc/self/fd/1" | "/dev/stdout":
                self._ctx.print(line)
            case "/proc/self/fd/2" | "/dev/stderr":
                self._ctx.print_error(line)
            case _:
                try:
                    path = self._config.path(place)
                    self._ctx.files.write(path, to_bytes(f"{line}\n"), append=True)
                except OSError:
                    self._ctx.print_error(line)

    def log(self, source: str, text: str, client: str = "") -> None:
        """Write a line to the error log if ``LogLevel`` allows; ``source`` is "module:level"."""
        level = source.rpartition(":")[2]
        if level != "notice" and _LEVELS.index(level) > self._level:
            return
        moment = datetime.datetime.fromtimestamp(self._ctx.clock.time(), datetime.UTC)
        date = f"{_DAYS[moment.weekday()]} {MONTHS[moment.month - 1]} {moment:%d %H:%M:%S.%f %Y}"
        process = f"[client {client}] " if client else ""
        number = 8 if client else 1
        self.write(self._errors, f"[{date}] [{source}] [pid {number}:tid {number}] {process}{text}")

    def _request_info(self, request: web.BaseRequest) -> RequestInfo:
        here = request.transport.get_extra_info("sockname") if request.transport else None
        headers = {name.lower(): value for name, value in request.headers.items()}
        client = peer_of(request)[0]
        return RequestInfo(
            request.method, request.raw_path, headers, client, here[1] if here else 80
        )

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer one request."""
        info = self._request_info(request)
        found = self._site.respond(info)
        if isinstance(found, Forward):
            found = await self._forward(request, info, found)
        return self._response(request, info, found, close=found.status in (400, 501))

    def page(self, request: web.BaseRequest, status: int) -> web.StreamResponse:
        """The answer to a request that could not be parsed."""
        info = self._request_info(request)
        found = self._site.failure(500 if status == 500 else 400, info)
        return self._response(request, info, found, close=True)

    def _response(
        self, request: web.BaseRequest, info: RequestInfo, found: SiteResponse, *, close: bool
    ) -> web.Response:
        client = "{}:{}".format(*peer_of(request))
        for source, text in found.errors:
            self.log(source, text, client)
        date = email.utils.formatdate(self._ctx.clock.time(), usegmt=True)
        headers = [("Date", date), ("Server", self.software), *found.headers]
        extra = []
        if close or not request.keep_alive:
            extra = [("Connection", "close")]
        elif "keep-alive" in info.headers.get("connection", "").lower():
            extra = [("Keep-Alive", KEEP_ALIVE), ("Connection", "Keep-Alive")]
        # The type comes last.
        at = next((i for i, each in enumerate(headers) if each[0] == "Content-Type"), len(headers))
        headers[at:at] = extra
        body = self._part(found.body) if isinstance(found.body, FilePart) else found.body
        response = Response(status=found.status, reason=found.reason, headers=headers, body=body)
        if close:
            response.force_close()
        self._log_access(request, info, found)
        return response

    def _part(self, part: FilePart) -> bytes | AsyncIterator[bytes]:
        files, size = self._ctx.files, part.end - part.begin
        if size <= PART_BYTES:
            return files.read_part(part.path, part.begin, size)

        async def parts() -> AsyncIterator[bytes]:
            for offset in range(part.begin, part.end, PART_BYTES):
                yield files.read_part(part.path, offset, min(PART_BYTES, part.end - offset))

        return parts()

    def _log_access(self, request: web.BaseRequest, info: RequestInfo, found: SiteResponse) -> None:
        version = request.version
        sent = 0 if info.method == "HEAD" else found.size
        now, headers = self._ctx.clock.time(), {k.lower(): v for k, v in found.headers}
        values = {
            "h": info.client,
            "a": info.client,
            "t": f"[{log_time(now)}]",
            "r": f"{info.method} {info.target} HTTP/{version.major}.{version.minor}",
            "s": str(found.status),
            "b": str(sent or "-"),
            "B": str(sent),
            "O": str(sent + sum(len(k) + len(v) + 4 for k, v in found.headers)),
            "m": info.method,
            "U": found.uri or _clean(info.target),
            "q": f"?{info.target.partition('?')[2]}" if "?" in info.target else "",
            "H": f"HTTP/{version.major}.{version.minor}",
            "p": str(info.port),
            "v": without_port(self._site.server(info).last("servername", self._ctx.hostname)),
            "V": without_port(info.headers.get("host", self._ctx.hostname)),
            "P": "8",
            "D": "0",
            "T": "0",
            "%": "%",
        }

        def filled(match: re.Match[str]) -> str:
            name, letter = match[1], match[2]
            if letter == "i":
                return info.headers.get(name.lower(), "-")
            if letter == "o":
                return headers.get(name.lower(), "-")
            return values.get(letter, "-")

        for setting in self._site.server(info).settings:
            if setting.name in ("customlog", "transferlog"):
                wanted = setting.args[1] if len(setting.args) > 1 else COMMON
                line = _FIELD.sub(filled, self._formats.get(wanted, wanted))
                self.write(setting.args[0], line.replace("\\t", "\t"))

    async def _forward(
        self, request: web.BaseRequest, info: RequestInfo, to: Forward
    ) -> SiteResponse:
        """Proxy a request: 502 for an invalid response, 503 if unreachable, 504 on a timeout."""
        body = await body_of(request)
        place = bracketed(to.host) if to.port == 80 else join_host_port(to.host, to.port)
        here = info.headers.get("host", "")
        headers = [("Host", here if to.preserve_host else place)]
        headers += _REQUESTS.apply(request.headers.items())
        before = info.headers.get("x-forwarded-for")
        client = f"{before}, {info.client}" if before else info.client
        headers += [("X-Forwarded-For", client), ("X-Forwarded-Host", here)]
        headers += [("X-Forwarded-Server", self._ctx.hostname), ("Connection", "close")]
        if body or info.method in ("POST", "PUT", "PATCH"):
            headers.append(("Content-Length", str(len(body))))
        try:
            async with (
                asyncio.timeout(PROXY_TIMEOUT_S),
                Exchange(self._ctx.network, to.host, to.port) as exchange,
            ):
                await exchange.connect()
                await exchange.send(info.method, to.target, headers, body)
                head = await exchange.head()
                parts = [part async for part in exchange.body(info.method, head)]
        except TimeoutError:
            line = "AH01102: error reading status line from remote server"
            return self._site.failure(504, info, ("proxy_http:error", f"{line} {place}"))
        except EmptyReplyError, BadReplyError, ShortBodyError:
            line = "AH01102: error reading status line from remote server"
            return self._site.failure(502, info, ("proxy_http:error", f"{line} {place}"))
        except OSError as error:
            reason = error.strerror or str(error)
            line = f"AH00957: http: attempt to connect to {place} failed: {reason}"
            return self._site.failure(503, info, ("proxy:error", line))
        content = b"".join(parts)
        kept = _RESPONSES.apply(head.headers)
        for at, (name, value) in enumerate(kept):
            if name.lower() == "location":
                for url, path in to.reverse:
                    if value.startswith(url):
                        kept[at] = (name, f"http://{here}{path}{value[len(url) :]}")
        return SiteResponse(head.status, [*kept, ("Content-Length", str(len(content)))], content)

    def _check_pid_file(self) -> bool:
        """Return whether the server may create its PID file, or log the error."""
        path = self._config.path(self._config.main.last("pidfile", "logs/httpd.pid"))
        try:
            self._ctx.files.check_access(posixpath.dirname(path), WRITE | EXECUTE)
        except FileNotFoundError:  # the built-in image lacks most directories of the real one
            pass
        except OSError as error:
            cause = f"({linux.errno_of(error)}){linux.reason(error)}"
            self.log("core:error", f"{cause}: AH00099: could not create {path}")
            self.log("core:error", f"AH00100: httpd: could not log pid to file {path}")
            return False
        return True

    async def run(self) -> int:
        """Serve until SIGTERM, or SIGWINCH, which the image asks for."""
        service = HttpService(self._ctx.network, self.handle, self.page)
        try:
            # With a Listen for each family's wildcard, the IPv6 socket serves only its own.
            listens = self._config.listens
            ipv6_only = [("::", port) for host, port in listens if host == "0.0.0.0"]
            await service.listen(listens, ipv6_only=ipv6_only)
        except OSError as error:
            self._ctx.print_error(
                f"({linux.errno_of(error)}){error.strerror}: AH00072: make_sock: "
                "could not bind to address "
                f"{error.filename}\nno listening sockets available, shutting down\n"
                "AH00015: Unable to open logs"
            )
            return 1
        if not self._check_pid_file():
            await service.close()
            return 1
        self.log(
            "mpm_event:notice",
            f"AH00489: Apache/{self._version} (Unix) configured -- resuming normal operations",
        )
        self.log("core:notice", "AH00094: Command line: 'httpd -D FOREGROUND'")
        try:
            await self._ctx.stop.wait()
            self.log("mpm_event:notice", "AH00492: caught SIGWINCH, shutting down gracefully")
        finally:
            await service.close()
        return 0


def _clean(target: str) -> str:
    """The path of a request's target, as the log shows it."""
    path = unquote(target.partition("?")[0])
    clean = f"/{posixpath.normpath(path).lstrip('/')}"
    return f"{clean}/" if path.endswith("/") and clean != "/" else clean


def program(version: str) -> Program:
    """``httpd`` and ``httpd-foreground`` of a version."""

    async def httpd(ctx: ContainerContext) -> int:
        """Flags: ``-f FILE``, ``-t`` (only test the configuration), ``-v``, ``-D``."""
        try:
            args = _SYNTAX.parse(ctx.argv)
            for name in args.values("D"):
                if name not in ("FOREGROUND", "NO_DETACH"):
                    raise not_emulated(f"-D {name}")
            if args.value("k", "start") != "start":
                raise not_emulated(f"-k {args.value('k')}")
        except OptionError as error:
            ctx.print_error(f"httpd: {error}")
            return 1
        if "v" in args:
            ctx.print(f"Server version: Apache/{version} (Unix)")
            return 0
        path = args.value("f", CONFIG)
        path = path if path.startswith("/") else f"{ROOT}/{path}"
        try:
            config = load(ctx.files, path, Pattern)
        except ConfigError as error:
            ctx.print_error(str(error))
            return 1
        if not config.main.last("servername"):
            line = (
                "AH00558: httpd: Could not reliably determine the server's fully qualified domain "
                f"name, using {ctx.address}. Set the 'ServerName' directive globally to "
                "suppress this message"
            )
            for _ in range(1 if "t" in args else 2):
                ctx.print_error(line)
        if "t" in args:
            ctx.print_error("Syntax OK")
            return 0
        return await _Httpd(ctx, config, version).run()

    return httpd
