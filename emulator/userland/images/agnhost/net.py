"""net: two programs that leave a connection half closed, for tests of conntrack's CLOSE_WAIT."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import join_host_port, split_host_port
from podwire.emulator.userland.images.agnhost.core.close_wait import (
    CLIENT,
    SERVER,
    ClientOptions,
    ServerOptions,
    read_options,
    shown,
)
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.core.go_text import parse_port
from podwire.emulator.userland.images.agnhost.http_client import (
    RequestError,
    address_of_name,
    connect_reason,
    os_reason,
)
from podwire.emulator.userland.images.agnhost.server_base import (
    error_response,
    fatal,
    log,
    not_found,
    serve,
    until_stopped,
)
from podwire.emulator.userland.workloads.go_program import listen_host, text_response
from podwire.emulator.userland.workloads.httpd import body_of

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (
    Flag("serve", "", "Address and port to bind to; runners are then started by HTTP requests"),
    Flag("runner", "", f"Runner to execute (available: {CLIENT} {SERVER})"),
    Flag("options", "", "JSON options to the Runner"),
)


class RunnerError(Exception):
    """A runner failed."""


async def run(ctx: ContainerContext, options: Options) -> int:
    """Run one runner, or serve requests to run them."""
    runner, address = options.text("runner"), options.text("serve")
    if not runner and not address:
        return fatal(ctx, "Must set either --runner or --serve, see --help")
    runners = _Runners(ctx)
    try:
        if address:
            return await _listen(ctx, runners, address)
        return await until_stopped(ctx, _once(ctx, runners, options))
    finally:
        runners.close()


async def _once(ctx: ContainerContext, runners: _Runners, options: Options) -> int:
    message: list[str] = []
    status = 0
    try:
        await runners.run(options.text("runner"), options.text("options"), message)
    except RunnerError as error:
        status = fatal(ctx, f"Error: {error}")
    ctx.stdout.write("\n".join(("output:", "", *message, "")).encode())
    return status


async def _listen(ctx: ContainerContext, runners: _Runners, address: str) -> int:
    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        words = request.path.split("/")
        if words[1] != "run":
            return not_found()
        if len(words) != 3:
            return error_response(f"invalid request to run: [{' '.join(words)}]", 400)
        message: list[str] = []
        body = (await body_of(request)).decode("utf-8", "replace")
        try:
            await runners.run(words[2], body, message)
        except RunnerError as error:
            output = "\n".join(("output:", "", *message, ""))
            return error_response(f"Error from runner: {error}\n{output}", 500)
        return text_response("\n".join(("ok", "output:", "", *message, "")))

    try:
        host, port = split_host_port(address)
        number = parse_port(port, "tcp")
    except ValueError as error:
        return fatal(ctx, f"listen tcp: {error}")
    log(ctx, f"Running server on {address}")
    return await serve(ctx, handle, number, host=host)


class _Runners:
    """The runners; ``close`` ends the connection that one of them may have left open."""

    def __init__(self, ctx: ContainerContext) -> None:
        self._ctx = ctx
        self._leaked: asyncio.StreamWriter | None = None

    def close(self) -> None:
        """Close the connection that was left open."""
        if self._leaked is not None:
            self._leaked.close()
            self._leaked = None

    async def run(self, name: str, options: str, message: list[str]) -> None:
        """Run to the end and report in ``message`` what happens; raises RunnerError."""
        try:
            if name == SERVER:
                await self._server(read_options(options, ServerOptions()), message)
            elif name == CLIENT:
                await self._client(read_options(options, ClientOptions()), message)
            else:
                raise RunnerError(f"Invalid runner: '{name}', see --help")
        except (ValueError, RequestError) as error:
            raise RunnerError(str(error)) from None
        except TimeoutError:
            raise RunnerError("read tcp: i/o timeout") from None
        except OSError as error:
            raise RunnerError(os_reason(error)) from None

    async def _server(self, options: ServerOptions, message: list[str]) -> None:
        note = message.append
        note(f"# closewait.go:87: Run {shown(options)}")
        host, port = await self._endpoint(options.LocalAddr)
        accepted: asyncio.Future[asyncio.StreamWriter]
        accepted = asyncio.get_running_loop().create_future()

        def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            if accepted.done():
                writer.transport.abort()
            else:
                accepted.set_result(writer)

        server = await self._ctx.network.start_server(connected, listen_host(host), port)
        try:
            note(f"# closewait.go:100: Server listening on {options.LocalAddr}")
            writer = await accepted
        finally:
            server.close()
        try:
            note("# closewait.go:108: Client connected")
            writer.write_eof()
            wait_s = options.PostFinTimeoutSeconds
            note(f"# closewait.go:117: Server sent FIN, waiting {wait_s} seconds")
            await asyncio.sleep(wait_s)
        finally:
            writer.close()
        note("# closewait.go:122: Done")

    async def _client(self, options: ClientOptions, message: list[str]) -> None:
        note = message.append
        note(f"# closewait.go:166: Run {shown(options)}")
        host, port = await self._endpoint(options.RemoteAddr)
        try:
            reader, writer = await self._ctx.network.open_connection(host or "127.0.0.1", port)
        except OSError as error:
            reason = connect_reason(error)
            raise RunnerError(f"dial tcp {join_host_port(host, port)}: {reason}") from None
        try:
            note("# closewait.go:181: Connected to server")
            async with asyncio.timeout(options.TimeoutSeconds or None):
                if await reader.read(1):
                    raise RunnerError("Got data but expected EOF")
            wait_s = options.PostFinTimeoutSeconds
            note(
                "# closewait.go:200: Server has half-closed the connection, "
                f"waiting {wait_s} seconds"
            )
            if options.LeakConnection:
                note("# closewait.go:204: Leaking client connection (assigning to global variable)")
                self.close()
                self._leaked = writer
            await asyncio.sleep(wait_s)
        finally:
            if self._leaked is not writer:
                writer.close()
        note("# closewait.go:211: Done")

    async def _endpoint(self, address: str) -> tuple[str, int]:
        host, port = split_host_port(address)
        return await address_of_name(self._ctx, host), parse_port(port, "tcp")
