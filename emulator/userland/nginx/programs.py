"""nginx as a container's program.

Most pods use the image's defaults, so the code for other configurations is imported lazily.
"""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.net.aio.stack_http import MAX_LINE_BYTES
from podwire.emulator.userland.nginx.connections import ClientConnections
from podwire.emulator.userland.nginx.default_site import DefaultSite
from podwire.emulator.userland.nginx.image_files import (
    DEFAULT_FILES,
    DEFAULT_SERVER,
    UNPRIVILEGED_CONFIG,
    with_ipv6,
)
from podwire.emulator.userland.nginx.pages import error_time, numbers_of
from podwire.emulator.userland.nginx.runtime_files import startup_error
from podwire.emulator.userland.workloads.httpd import HttpService

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Sequence

    from aiohttp import web

    from podwire.emulator.userland.nginx.configured import ConfiguredSite
    from podwire.emulator.userland.nginx.core.request_head import RequestHead
    from podwire.emulator.userland.nginx.core.site import Content
    from podwire.emulator.userland.program_io import Files
    from podwire.emulator.userland.workloads.context import ContainerContext, Program

COMMAND: Final = ("nginx", "-g", "daemon off;")
_UNUSED_VARIABLES: Final = (
    "NGINX_ENTRYPOINT_WORKER_PROCESSES_AUTOTUNE",
    "NGINX_ENVSUBST_STREAM_OUTPUT_DIR",
    "NGINX_ENVSUBST_STREAM_TEMPLATE_SUFFIX",
)
CONFIG: Final = "/etc/nginx/nginx.conf"
LOGS: Final = "/var/log/nginx"
ENTRYPOINT: Final = "docker-entrypoint.sh"
# The first version whose image has an entrypoint.
ENTRYPOINT_SINCE: Final = (1, 19)
# The first version whose default configuration logs startup in the error log.
NOTICES_SINCE: Final = (1, 19, 10)
# The first version whose image has the stop signal SIGQUIT, for a graceful shutdown.
SIGQUIT_SINCE: Final = (1, 19, 5)
# The image's files, before and after the entrypoint.
_DEFAULT_FORMS: Final = {
    path: (file.data, with_ipv6(file.data)) for path, file in DEFAULT_FILES.items()
}
# Containers in which the entrypoint has done its work.
_prepared: Final[weakref.WeakSet[Files]] = weakref.WeakSet()


class Master:
    """A running nginx; ``nginx -s`` finds it by the container's files."""

    __slots__ = (
        "_clients",
        "_config",
        "_content",
        "_extra",
        "_is_graceful",
        "_serves_name",
        "_service",
        "_site",
        "_tls",
        "_version",
        "ctx",
    )

    running: Final[weakref.WeakKeyDictionary[Files, Master]] = weakref.WeakKeyDictionary()
    # Set when a master listens, for the command that has started it.
    started: Final[weakref.WeakKeyDictionary[Files, asyncio.Event]] = weakref.WeakKeyDictionary()
    # The background masters, which ``nginx`` without "daemon off" has started.
    daemons: Final[weakref.WeakKeyDictionary[Files, asyncio.Future[int]]] = (
        weakref.WeakKeyDictionary()
    )

    def __init__(
        self,
        ctx: ContainerContext,
        version: str,
        config: str,
        extra: str,
        content: Content | None = None,
        serves_name: Callable[[int, str], bool] = lambda port, name: True,
    ) -> None:
        """A TLS handshake fails if ``serves_name`` is false for its port and its SNI."""
        self._serves_name = serves_name
        self.ctx = ctx
        self._content = content
        self._version = version
        self._config = config
        self._extra = extra
        self._is_graceful = numbers_of(version) >= SIGQUIT_SINCE
        self._site: DefaultSite | ConfiguredSite = DefaultSite(ctx, version)
        # A listening socket keeps its context through a reload.
        self._tls: dict[tuple[str, int], ssl.SSLContext] = {}
        self._clients = ClientConnections(self._serve)
        self._service = HttpService(
            ctx.network, self._handle, self._error_page, protocol=self._clients.accept
        )

    def _serve(self, head: RequestHead, transport: asyncio.Transport) -> bool:
        return self._site.serve(head, transport)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        return await self._site.handle(request)

    def _error_page(self, request: web.BaseRequest, status: int) -> web.StreamResponse:
        return self._site.page(request, status)

    async def load(self) -> bool:
        """Load or reload the configuration; False after an error, which keeps the old one."""
        ctx = self.ctx
        site: DefaultSite | ConfiguredSite
        tls: dict[tuple[str, int], ssl.SSLContext] = {}
        paths: dict[str, str] = {}
        if self._config == CONFIG and not self._extra and _is_default(ctx.files):
            site = DefaultSite(ctx, self._version)
            has_entrypoint = numbers_of(self._version) >= ENTRYPOINT_SINCE
            ipv6_only = {("::", 80)} if has_entrypoint else set()
            addresses: Sequence[tuple[str, int]] = (("0.0.0.0", 80), *ipv6_only)
        else:
            from podwire.emulator.userland.nginx.loading import load_site

            found = await load_site(ctx, self._version, self._config, self._extra, self._content)
            if found is None:
                return False
            site, addresses, ipv6_only = found, found.addresses, found.ipv6_only
            tls = {each: self._tls.get(each) or self._tls_at(each) for each in found.secure}
            paths = found.runtime_paths
        is_starting = self.running.get(ctx.files) is not self
        if is_starting and (problem := startup_error(ctx.files, paths)):
            self._emergency(problem)
            return False
        try:
            await self._service.listen(addresses, tls, ipv6_only)
        except OSError as error:
            reason = linux.reason(error)
            what = f"bind() to {error.filename} failed ({linux.errno_of(error)}: {reason})"
            self._emergency(what)
            return False
        self._site, self._tls = site, tls
        if tls and not isinstance(site, DefaultSite):
            from podwire.emulator.userland.nginx.secure import allow_protocols

            for address, context in tls.items():
                allow_protocols(context, site.default_server(address))
        configured = 0 if isinstance(site, DefaultSite) else site.max_line_bytes
        self._service.limit_lines(configured or MAX_LINE_BYTES)
        return True

    def _tls_at(self, address: tuple[str, int]) -> ssl.SSLContext:
        """Return a context that selects a certificate by SNI, from the newest configuration."""
        from podwire.emulator.userland.nginx.secure import choosing_context

        def choose(name: str) -> ssl.SSLContext | None:
            site = self._site
            if isinstance(site, DefaultSite) or not self._serves_name(address[1], name):
                return None
            return site.certificate(address, name)

        return choosing_context(choose)

    def _emergency(self, what: str) -> None:
        stamp = error_time(self.ctx.clock.time())
        self.ctx.print_error(f"{stamp} [emerg] 1#1: {what}\nnginx: [emerg] {what}")

    async def run(self) -> int:
        """Serve until stopped by the container or ``nginx -s``."""
        files = self.ctx.files
        try:
            if not await self.load():
                return 1
            self.running[files] = self
            self._log_start()
            if files in self.started:
                self.started[files].set()
            await self.ctx.stop.wait()
            if self._is_graceful:
                await self._drain()
        finally:
            if self.running.get(files) is self:
                del self.running[files]
            self._clients.close()
            await self._service.close()
        return 0

    def stop(self, *, is_graceful: bool) -> None:
        """Begin to shut down, as after SIGQUIT or SIGTERM."""
        self._is_graceful = is_graceful
        self.ctx.stop.set()

    async def _drain(self) -> None:
        """Let the requests in progress finish, for at most ``worker_shutdown_timeout``."""
        self._clients.close()
        timeout_s = None if isinstance(self._site, DefaultSite) else self._site.shutdown_timeout_s
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._service.drain()

    def _log_start(self) -> None:
        """Log the startup notices that scripts wait for, unless nginx.conf or logs are custom."""
        files = self.ctx.files
        if numbers_of(self._version) < NOTICES_SINCE or files.is_dir(LOGS):
            return
        packaged = (DEFAULT_FILES[CONFIG].data, UNPRIVILEGED_CONFIG.data)
        if self._config == CONFIG and files.read(CONFIG) in packaged:
            begin = f"{error_time(self.ctx.clock.time())} [notice] 1#1:"
            for line in ('using the "epoll" event method', f"nginx/{self._version}"):
                self.ctx.print_error(f"{begin} {line}")
            self.ctx.print_error(f"{begin} start worker processes")


def _is_default(files: Files) -> bool:
    """True if the configuration is that of the image."""
    try:
        return (
            files.listdir("/etc/nginx/conf.d") == ["default.conf"]
            and all(files.read(path) in forms for path, forms in _DEFAULT_FORMS.items())
            and not files.is_dir(LOGS)
        )
    except OSError:
        return False


def container_program(version: str) -> Program:
    """The container's program: nginx after the work of the image's entrypoint.

    The entrypoint is no part of the image's command line, so that ``ps`` shows what runs; it also
    does its work if the pod itself names nginx as the command.
    """

    async def nginx(ctx: ContainerContext) -> int:
        argv = ctx.argv
        if argv[0].endswith(ENTRYPOINT):
            argv = argv[1:]
            if argv[:1] != ("nginx",):
                return await ctx.run(
                    argv, stdin=ctx.stdin, stdout=ctx.stdout, stderr=ctx.stderr, interrupt=ctx.stop
                )
        if numbers_of(version) >= ENTRYPOINT_SINCE and ctx.files not in _prepared:
            _prepared.add(ctx.files)
            for name in _UNUSED_VARIABLES:
                if ctx.env.get(name):
                    ctx.print_error(f"/{ENTRYPOINT}: ${name} is not emulated and has no effect")
            if any(":" in each for each in ctx.addresses):
                _listen_on_ipv6(ctx)
            if _has_work(ctx.files):
                from podwire.emulator.userland.nginx.entrypoint import prepare

                if status := await prepare(ctx):
                    return status
            if not ctx.env.get("NGINX_ENTRYPOINT_QUIET_LOGS"):
                ctx.print(f"/{ENTRYPOINT}: Configuration complete; ready for start up")
        if argv == COMMAND:
            return await Master(ctx, version, CONFIG, "").run()
        from podwire.emulator.userland.nginx.command_line import run_command_line

        return await run_command_line(ctx, argv, version)

    return nginx


def _listen_on_ipv6(ctx: ContainerContext) -> None:
    """Do the work of the entrypoint's 10-listen-on-ipv6-by-default.sh."""
    try:
        text = ctx.files.read(DEFAULT_SERVER)
        if with_ipv6(text) == text:
            outcome = f"{DEFAULT_SERVER} differs from the packaged version"
        else:
            ctx.files.write(DEFAULT_SERVER, with_ipv6(text))
            outcome = f"Enabled listen on IPv6 in {DEFAULT_SERVER}"
    except FileNotFoundError:
        outcome = f"{DEFAULT_SERVER} is not a file or does not exist"
    except OSError:
        outcome = f"can not modify {DEFAULT_SERVER} (read-only file system?)"
    if not ctx.env.get("NGINX_ENTRYPOINT_QUIET_LOGS"):
        ctx.print(f"10-listen-on-ipv6-by-default.sh: info: {outcome}")


def _has_work(files: Files) -> bool:
    """True if the entrypoint would change something."""
    return files.is_dir("/docker-entrypoint.d") or files.is_dir("/etc/nginx/templates")
