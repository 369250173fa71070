"""kubectl exec and attach: runs a command with the channels of a client.

The client connects with a WebSocket or, like the real API server, with SPDY.  On a WebSocket, each
message starts with its channel: 0 stdin, 1 stdout, 2 stderr, 3 the closing Status, 4 resize, and in
v5 255 followed by the number of a channel that is closed
(k8s.io/apimachinery/pkg/util/remotecommand, k8s.io/apiserver/pkg/util/wsstream).
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING, NoReturn, Protocol

from aiohttp import WSMsgType, web

from podwire.emulator.kube.streaming.channels import (
    CLOSE,
    ERROR,
    MAX_MESSAGE_BYTES,
    RESIZE,
    SPDY_PROTOCOLS,
    STDERR,
    STDIN,
    STDOUT,
    V4,
    WEBSOCKET_PROTOCOLS,
    result_message,
)
from podwire.emulator.userland.shell.context import Pipe

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine

    from podwire.emulator.kube.apimachinery.pod_options import PodAttachOptions
    from podwire.emulator.userland.program_io import ByteSink

    # Runs the command over three streams and an interrupt; its exit code.
    Session = Callable[
        [asyncio.StreamReader | None, ByteSink, ByteSink, asyncio.Event],
        Coroutine[None, None, int],
    ]

INTERRUPT = b"\x03"
END_OF_INPUT = b"\x04"


def success_status() -> bytes:
    """The closing Status of exit code 0."""
    return json.dumps({"metadata": {}, "status": "Success"}, separators=(",", ":")).encode()


def exit_status(code: int) -> bytes:
    """The closing Status of a command: kubectl exits with its code."""
    if code == 0:
        return success_status()
    return json.dumps(
        {
            "metadata": {},
            "status": "Failure",
            "message": "command terminated with non-zero exit code: "
            f"command terminated with exit code {code}",
            "reason": "NonZeroExitCode",
            "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]},
        },
        separators=(",", ":"),
    ).encode()


def error_status(message: str) -> bytes:
    """The closing Status of a command that could not be started."""
    return json.dumps(
        {
            "metadata": {},
            "status": "Failure",
            "message": f"Internal error occurred: {message}",
            "reason": "InternalError",
            "details": {"causes": [{"message": message}]},
            "code": 500,
        },
        separators=(",", ":"),
    ).encode()


class Window:
    """Passes the size of a client's terminal to a program that has a real terminal."""

    def __init__(self) -> None:
        self._size: tuple[int, int] | None = None
        self._show: Callable[[int, int], None] | None = None

    def follow(self, show: Callable[[int, int], None]) -> None:
        """Call ``show`` with columns and rows, now and when they change."""
        self._show = show
        if self._size is not None:
            show(*self._size)

    def resize(self, message: bytes) -> None:
        """Take the client's message: ``{"Width": 80, "Height": 24}``."""
        try:
            size = json.loads(message)
            self._size = int(size["Width"]) & 0xFFFF, int(size["Height"]) & 0xFFFF
        except ValueError, TypeError, KeyError:
            return
        if self._show is not None:
            self._show(*self._size)


class _Client(Protocol):
    """The connection to a client, over either transport."""

    @property
    def closed(self) -> bool:
        """Whether the connection is known to be closed."""

    async def receive(self) -> tuple[int, bytes] | None:
        """Return the next message and its channel, or None when the client has disconnected."""

    async def send(self, channel: int, data: bytes) -> None:
        """Write to a channel; raises ConnectionError."""

    async def finish(self, status: bytes) -> None:
        """Send the closing Status and end the connection; raises ConnectionError."""


class _WebSocketClient:
    """A ``_Client`` on a WebSocket."""

    def __init__(self, socket: web.WebSocketResponse) -> None:
        self._socket = socket

    @property
    def closed(self) -> bool:
        return self._socket.closed

    async def receive(self) -> tuple[int, bytes] | None:
        async for message in self._socket:
            if message.type == WSMsgType.TEXT:
                data = str(message.data).encode()
            elif message.type == WSMsgType.BINARY:
                data = bytes(message.data)
            else:
                break
            if data:
                return data[0], data[1:]
        return None

    async def send(self, channel: int, data: bytes) -> None:
        await self._socket.send_bytes(bytes([channel]) + data)

    async def finish(self, status: bytes) -> None:
        await self.send(ERROR, result_message(status, self._socket.ws_protocol or V4))
        await self._socket.close()


class _Channel:
    """A sink that sends frames of one channel, in order and with back pressure."""

    def __init__(self, client: _Client, channel: int, *, tty: bool, is_wanted: bool) -> None:
        self._is_wanted = is_wanted
        self._client = client
        self._channel = channel
        self._tty = tty
        self._pending = bytearray()
        self._sending = asyncio.Lock()

    def write(self, data: bytes) -> None:
        if not self._is_wanted:
            return
        self._pending += data.replace(b"\n", b"\r\n") if self._tty else data

    async def drain(self) -> None:
        async with self._sending:
            if not self._pending:
                return
            data, self._pending = bytes(self._pending), bytearray()
            if self._client.closed:
                raise BrokenPipeError
            try:
                await self._client.send(self._channel, data)
            except ConnectionError:
                raise BrokenPipeError from None


class _Input:
    """Standard input from the client; with a tty, also the terminal's line discipline."""

    def __init__(self, pipe: Pipe, echo: _Channel | None) -> None:
        self._pipe = pipe
        self._echo = echo
        self._line = bytearray()
        self.ended = False

    def feed(self, data: bytes, interrupt: asyncio.Event) -> None:
        if self._echo is None:
            self._pipe.write(data)
            return
        for value in data:
            byte = bytes([value])
            if self.ended:
                return
            if byte == INTERRUPT:
                self._echo.write(b"^C\n")
                self._line.clear()
                interrupt.set()
            elif byte == END_OF_INPUT and not self._line:
                self.end()
            elif byte in (b"\r", b"\n"):
                self._echo.write(b"\n")
                self._pipe.write(bytes(self._line) + b"\n")
                self._line.clear()
            elif byte in (b"\x7f", b"\x08"):
                if self._line:
                    self._line.pop()
                    self._echo.write(b"\x08 \x08")
            else:
                self._line += byte
                self._echo.write(byte)

    def end(self) -> None:
        if not self.ended:
            self.ended = True
            self._pipe.close_write()

    async def drain(self) -> None:
        """Wait while the program does not read."""
        await self._pipe.drain()


def asks_for_spdy(request: web.BaseRequest) -> bool:
    """Whether a request asks for an upgrade to SPDY."""
    return request.headers.get("Upgrade", "").lower() == "spdy/3.1"


async def serve_streams(
    request: web.Request,
    options: PodAttachOptions,
    session: Session,
    *,
    failure: str = "",
    window: Window | None = None,
) -> web.WebSocketResponse:
    """Upgrade and run ``session``; ``failure`` is sent instead when it cannot be started.

    ``window`` is for a program with a real terminal, which reads and writes bytes unchanged.
    Raises StatusError before the upgrade.
    """

    async def serve(client: _Client) -> None:
        # The client may disconnect at any time.
        with contextlib.suppress(ConnectionError):
            if failure:
                await client.finish(error_status(failure))
            else:
                await _run(client, session, options, window)

    if asks_for_spdy(request):
        await _serve_spdy(request, options, serve)
    socket = web.WebSocketResponse(
        protocols=WEBSOCKET_PROTOCOLS, max_msg_size=MAX_MESSAGE_BYTES, compress=False
    )
    await socket.prepare(request)
    await serve(_WebSocketClient(socket))
    return socket


async def _serve_spdy(
    request: web.Request, options: PodAttachOptions, serve: Callable[[_Client], Awaitable[None]]
) -> NoReturn:
    # Only the real API server speaks SPDY, so most nodes never need this code.
    from podwire.emulator.kube.streaming.remote_command import SpdyChannels, expected_channels
    from podwire.emulator.kube.streaming.upgrade import negotiate, upgraded

    protocol = negotiate(request, SPDY_PROTOCOLS)
    async with upgraded(request, protocol) as connection:
        client = SpdyChannels(connection, protocol)
        if await client.accept(expected_channels(protocol, options)):
            await serve(client)
    raise AssertionError("the connection is no longer HTTP")


async def _run(
    client: _Client, session: Session, options: PodAttachOptions, window: Window | None
) -> None:
    """Run the command with the client's streams, and send its exit code."""
    edits = options.tty and window is None
    stdout = _Channel(client, STDOUT, tty=edits, is_wanted=options.stdout)
    if options.tty:
        # One buffer keeps the order of the echo, the output and the errors.
        stderr = stdout
    else:
        stderr = _Channel(client, STDERR, tty=edits, is_wanted=options.stderr)
    pipe = Pipe() if options.stdin else None
    reader = None if pipe is None else pipe.reader
    interrupt = asyncio.Event()
    source = None if pipe is None else _Input(pipe, stdout if edits else None)
    async with asyncio.TaskGroup() as group:
        command = group.create_task(session(reader, stdout, stderr, interrupt), name="exec.command")
        receiver = group.create_task(
            _receive(client, source, interrupt, command, window), name="exec.receive"
        )
        flusher = group.create_task(_flush(stdout, stderr), name="exec.flush")
        await asyncio.wait([command])
        receiver.cancel()
        flusher.cancel()
    if not client.closed and not command.cancelled():
        await stdout.drain()
        await stderr.drain()
        await client.finish(exit_status(command.result()))


# How often to send output that the command does not flush, such as echoed keystrokes.
FLUSH_S = 0.02


async def _flush(stdout: _Channel, stderr: _Channel) -> None:
    try:
        while True:
            await asyncio.sleep(FLUSH_S)
            await stdout.drain()
            await stderr.drain()
    except BrokenPipeError:
        return


async def _receive(
    client: _Client,
    source: _Input | None,
    interrupt: asyncio.Event,
    command: asyncio.Task[int],
    window: Window | None,
) -> None:
    """Read the client's frames; when it disconnects, end the command, as a closed tty does."""
    while (message := await client.receive()) is not None:
        channel, body = message
        if channel == STDIN and source is not None and not source.ended:
            source.feed(body, interrupt)
            await source.drain()
        elif channel == RESIZE and window is not None:
            window.resize(body)
        elif channel == CLOSE and body[:1] == bytes([STDIN]) and source is not None:
            source.end()
    command.cancel()
