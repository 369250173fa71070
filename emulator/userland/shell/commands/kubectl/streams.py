"""Connects the shell's streams with a command in a pod, over a WebSocket."""

from __future__ import annotations

import asyncio
import contextlib
import json
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.responses import status_error

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping

    from podwire.emulator.userland.program_io import ByteSink
    from podwire.emulator.userland.shell.commands.kubectl.machine import Host
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

# With the fifth version a client can end the input.
PROTOCOLS: Final = ("v5.channel.k8s.io", "v4.channel.k8s.io")
STDIN, STDOUT, STDERR, ERROR, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255


class NoStreamError(UsageError):
    """The command could not be started, or the container to attach to has exited."""


async def attach(kube: Session, path: str, command: list[str], container: str) -> int:
    """Run a command in a container, or attach to its main process; return the exit status.

    The options ``stdin`` and ``tty`` select which streams are passed on.  Raises ApiError and
    NoStreamError.
    """
    args, has_tty = kube.args, _uses_tty(kube)
    flags = {"stdout": True, "stderr": not has_tty, "stdin": args.on("stdin")}
    socket = await _connect(kube, path, command, container, {**flags, "tty": has_tty})
    # The terminal in the pod repeats what is typed, which the user's side has shown already.
    echo = bytearray()
    feeding = asyncio.create_task(_feed(kube, socket, echo), name="kubectl.stdin")
    try:
        if has_tty and kube.host is not None:
            async with _raw_terminal(kube.host, socket):
                return await _print(kube, socket, echo)
        return await _print(kube, socket, echo)
    finally:
        feeding.cancel()
        with contextlib.suppress(asyncio.CancelledError, ConnectionError):
            await feeding
        await socket.close()


class PipedCommand:
    """Runs commands in a container, with input and output that are not the shell's."""

    def __init__(self, kube: Session, path: str, container: str) -> None:
        self._kube = kube
        self._path = path
        self._container = container
        # The exit code of the last command whose output has ended.
        self.exit_code = 0

    async def run(
        self, command: list[str], *, stdin: Iterable[bytes] | None = None, stderr: ByteSink | None
    ) -> AsyncGenerator[bytes]:
        """Yield a command's output; raises ApiError, NoStreamError and the errors of ``stdin``."""
        flags = {"stdout": True, "stderr": stderr is not None, "stdin": stdin is not None}
        socket = await _connect(self._kube, self._path, command, self._container, flags)
        sending = asyncio.create_task(_send_all(socket, stdin), name="kubectl.stdin")
        try:
            async for message in socket:
                if message.type is not aiohttp.WSMsgType.BINARY or len(message.data) < 2:
                    continue
                channel, data = message.data[0], message.data[1:]
                if channel == ERROR:
                    self.exit_code = _exit_code(json.loads(data))
                    return
                if channel == STDOUT:
                    yield data
                elif stderr is not None:
                    stderr.write(data)
                    await stderr.drain()
            raise NoStreamError(f"the connection closed before {command[0]} had exited")
        finally:
            await socket.close()
            sending.cancel()
            with contextlib.suppress(asyncio.CancelledError, ConnectionError):
                await sending


async def _send_all(socket: aiohttp.ClientWebSocketResponse, stdin: Iterable[bytes] | None) -> None:
    if stdin is None:
        return
    try:
        for data in stdin:
            await socket.send_bytes(bytes((STDIN,)) + data)
    except ConnectionError:
        return  # the command has exited, and its exit code may still be unread
    except Exception:
        # The command exits at the end of its input, and ``run`` then raises this error.
        await _end_input(socket)
        raise
    await _end_input(socket)


async def _end_input(socket: aiohttp.ClientWebSocketResponse) -> None:
    if socket.protocol == PROTOCOLS[0]:
        await socket.send_bytes(bytes((CLOSE, STDIN)))


async def _connect(
    kube: Session, path: str, command: list[str], container: str, flags: Mapping[str, bool]
) -> aiohttp.ClientWebSocketResponse:
    params = [("command", word) for word in command]
    params += [(name, "true") for name, is_on in flags.items() if is_on]
    params += [("container", container)] if container else []
    try:
        return await kube.client.web_socket(path, params=params, protocols=PROTOCOLS)
    except aiohttp.WSServerHandshakeError as error:
        # The reason is in the answer's body, which a failed handshake does not keep.
        raise await _handshake_error(kube, path, params, error) from None


def _uses_tty(kube: Session) -> bool:
    """On the host, as with kubectl, ``-t`` takes effect only with ``-i`` and on a terminal."""
    args = kube.args
    if kube.host is None or not args.on("tty"):
        return args.on("tty")
    if args.on("stdin") and not kube.host.has_terminal():
        kube.ctx.err("Unable to use a TTY - input is not a terminal or the right kind of file\n")
        return False
    return args.on("stdin")


@contextlib.asynccontextmanager
async def _raw_terminal(host: Host, socket: aiohttp.ClientWebSocketResponse) -> AsyncIterator[None]:
    """Pass every key to the pod's terminal, and keep that at the size of the host's."""
    size: dict[str, int] = {}
    changed = asyncio.Event()

    def on_size(columns: int, rows: int) -> None:
        size.update(Width=columns, Height=rows)
        changed.set()

    async def send_sizes() -> None:
        while await changed.wait():
            changed.clear()
            await socket.send_bytes(bytes((RESIZE,)) + json.dumps(size).encode())

    sending = asyncio.create_task(send_sizes(), name="kubectl.resize")
    try:
        with host.raw_terminal(on_size):
            yield
    finally:
        sending.cancel()
        with contextlib.suppress(asyncio.CancelledError, ConnectionError):
            await sending


async def _handshake_error(
    kube: Session, path: str, params: list[tuple[str, str]], error: aiohttp.WSServerHandshakeError
) -> ApiError:
    """The error of a refused WebSocket."""
    pod = path.rpartition("/")[0]
    # Without permission, a plain request gets the same Status.
    response = await kube.client.raw("GET", path if error.status == HTTPStatus.FORBIDDEN else pod)
    if response.status >= 400:
        return status_error(response.status, response.body, response.headers)
    spec = json.loads(response.body)["spec"]
    lists = ("containers", "initContainers", "ephemeralContainers")
    names = [each["name"] for key in lists for each in spec.get(key) or ()]
    wanted = dict(params).get("container") or next(iter(names), "")
    if wanted not in names:
        name = pod.rpartition("/")[2]
        text = f"container {wanted} is not valid for pod {name}"
        return ApiError(error.status, "BadRequest", text)
    return ApiError(error.status, "", error.message or "the command could not be started")


async def _feed(kube: Session, socket: aiohttp.ClientWebSocketResponse, echo: bytearray) -> None:
    if not kube.args.on("stdin"):
        return
    while data := await kube.ctx.read():
        if kube.args.on("tty") and kube.ctx.send_prompt is not None:
            echo[:] = data.replace(b"\n", b"\r\n")
        await socket.send_bytes(bytes((STDIN,)) + data)
    await _end_input(socket)


async def _print(kube: Session, socket: aiohttp.ClientWebSocketResponse, echo: bytearray) -> int:
    args, ctx = kube.args, kube.ctx
    async for message in socket:
        if message.type is not aiohttp.WSMsgType.BINARY or not message.data:
            continue
        channel, data = message.data[0], message.data[1:]
        if channel == ERROR:
            if code := _exit_code(json.loads(data)):
                ctx.err(f"command terminated with exit code {code}\n")
            return code
        if echo:
            pairs = zip(echo, data, strict=False)
            same = next(
                (number for number, (one, two) in enumerate(pairs) if one != two),
                min(len(echo), len(data)),
            )
            # Anything else means that the program there repeats nothing.
            echo[:] = echo[same:] if same == len(data) else b""
            data = data[same:]
        if args.on("tty") and ctx.send_prompt is not None:
            data = data.replace(b"\r\n", b"\n")
        stream = ctx.stderr if channel == STDERR else ctx.stdout
        kube.has_output = True
        stream.write(data)
        await stream.drain()
    return 0


def _exit_code(status: dict[str, Any]) -> int:
    if status.get("status") == "Success":
        return 0
    for cause in (status.get("details") or {}).get("causes") or ():
        if cause.get("reason") == "ExitCode":
            return int(cause["message"])
    raise NoStreamError(str(status.get("message")))
