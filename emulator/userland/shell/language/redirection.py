"""Redirections: connect a command's streams to files, pipes or other streams."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.permissions import WRITE
from podwire.emulator.userland.shell.context import os_error_text
from podwire.emulator.userland.shell.input import FileReader
from podwire.emulator.userland.shell.language.errors import report_redirection
from podwire.emulator.userland.shell.language.tree import HereDocument

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.userland.program_io import ByteSink
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.language.expansion import Expander
    from podwire.emulator.userland.shell.language.state import State
    from podwire.emulator.userland.shell.language.tree import Redirect

_TCP: Final = "/dev/tcp/"
_STREAMS: Final = {"/dev/stdin": 0, "/dev/stdout": 1, "/dev/stderr": 2, "/dev/tty": 1} | {
    f"/dev/fd/{fd}": fd for fd in range(10)
}


class _FileSink:
    """An output stream that appends to a file."""

    def __init__(self, ctx: ShellContext, path: str) -> None:
        self._files = ctx.files
        self._path = path

    def write(self, data: bytes) -> None:
        try:
            self._files.write(self._path, data, append=True, is_open=True)
        except OSError as error:
            # The command does not know the file's name.
            raise linux.error(linux.errno_of(error), error.strerror) from None

    async def drain(self) -> None:
        await asyncio.sleep(0)


class _Closed:
    """What ``>&-`` leaves."""

    def write(self, data: bytes) -> None:
        if data:
            raise linux.error(linux.EBADF)

    async def drain(self) -> None:
        await asyncio.sleep(0)


class _Connection(asyncio.StreamReader):
    """``/dev/tcp/HOST/PORT`` of bash: a connection that is read and written."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        super().__init__()
        self._reader = reader
        self._writer = writer

    async def read(self, n: int = -1) -> bytes:
        try:
            return await self._reader.read(n)
        except ConnectionError:
            return b""

    async def readuntil(self, separator: bytes = b"\n") -> bytes:  # type: ignore[override]
        return await self._reader.readuntil(separator)

    async def readexactly(self, n: int) -> bytes:
        return await self._reader.readexactly(n)

    def write(self, data: bytes) -> None:
        self._writer.write(data)

    async def drain(self) -> None:
        await self._writer.drain()

    def close(self) -> None:
        self._writer.close()


async def _connect(ctx: ShellContext, path: str) -> _Connection:
    """Connect to the address in a file name; Ctrl-C aborts the attempt."""
    host, port = path.removeprefix(_TCP).rsplit("/", 1)
    dial = asyncio.create_task(ctx.network.open_connection(host, int(port)), name="shell.connect")
    interrupted = asyncio.create_task(ctx.interrupt.wait(), name="shell.interrupt")
    try:
        await asyncio.wait((dial, interrupted), return_when=asyncio.FIRST_COMPLETED)
        if not dial.done():
            raise linux.error(linux.EINTR, path=path)
        return _Connection(*dial.result())
    except OSError as error:
        raise linux.error(linux.errno_of(error), os_error_text(error), path=path) from None
    finally:
        dial.cancel()
        interrupted.cancel()


def reader_of(text: str) -> asyncio.StreamReader:
    """A stream with this content."""
    reader = asyncio.StreamReader()
    reader.feed_data(text.encode("utf-8", "surrogateescape"))
    reader.feed_eof()
    return reader


class Streams:
    """The streams of a shell at one time, to be restored after a command with redirections."""

    def __init__(self, ctx: ShellContext, state: State) -> None:
        self._ctx = ctx
        self._state = state
        self._before = (ctx.stdin, ctx.stdout, ctx.stderr, ctx.tty, ctx.send_prompt)
        self._descriptors = state.descriptors
        self._connections = self._open_connections()

    def _open_connections(self) -> dict[int, _Connection]:
        ctx = self._ctx
        streams = (ctx.stdin, ctx.stdout, ctx.stderr, *self._state.descriptors.values())
        return {id(each): each for each in streams if isinstance(each, _Connection)}

    def keep(self) -> None:
        """Let the redirections stay, as those of ``exec`` do."""
        now = self._open_connections()
        for key, connection in self._connections.items():
            if key not in now:
                connection.close()

    def restore(self) -> None:
        """Put the streams back."""
        ctx = self._ctx
        for key, connection in self._open_connections().items():
            if key not in self._connections:
                connection.close()
        ctx.stdin, ctx.stdout, ctx.stderr, ctx.tty, ctx.send_prompt = self._before
        self._state.descriptors = self._descriptors


class RedirectionError(Exception):
    """The file of a redirection cannot be opened; ``name`` is as it was written."""

    def __init__(self, name: str, error: OSError, *, reads: bool) -> None:
        super().__init__(name)
        self.name = name
        self.error = error
        self.reads = reads


async def redirect(
    ctx: ShellContext, state: State, expander: Expander, redirects: Sequence[Redirect]
) -> bool:
    """Change the shell's streams; False, with a message, if a file cannot be opened."""
    try:
        await _redirect(ctx, state, expander, redirects)
    except RedirectionError as error:
        report_redirection(ctx, error)
        return False
    return True


async def _redirect(
    ctx: ShellContext, state: State, expander: Expander, redirects: Sequence[Redirect]
) -> None:
    streams: dict[int, ByteSink | asyncio.StreamReader | None] = {
        0: ctx.stdin, 1: ctx.stdout, 2: ctx.stderr, **state.descriptors,
    }  # fmt: skip
    for each in redirects:
        fd, mode = each.fd, each.mode
        if isinstance(each.target, HereDocument):
            streams[fd] = reader_of(await expander.text(each.target.body))
            continue
        name = await expander.text(each.target)
        if mode == "<<<":
            streams[fd] = reader_of(f"{name}\n")
            continue
        if mode in ("<&", ">&") and (name == "-" or name.isdecimal()):
            if name != "-" and int(name) not in streams:
                raise UsageError(f"{name}: bad file descriptor")
            streams[fd] = _Closed() if name == "-" else streams[int(name)]
            continue
        if name in _STREAMS:
            streams[fd] = streams.get(_STREAMS[name])
            continue
        if not name:
            raise UsageError("syntax error: redirection without a file name")
        try:
            streams[fd] = await _opened(ctx, state, name, mode)
        except OSError as error:
            raise RedirectionError(name, error, reads=mode[0] == "<") from None
        if mode in ("&>", "&>>", ">&"):
            streams[1] = streams[2] = streams[fd]
    stdin, stdout, stderr = streams.pop(0), streams.pop(1), streams.pop(2)
    if stdin is not ctx.stdin:
        ctx.stdin = stdin if isinstance(stdin, asyncio.StreamReader) else None
        ctx.tty, ctx.send_prompt = False, None
    ctx.stdout, ctx.stderr = _sink(stdout), _sink(stderr)
    state.descriptors = {fd: stream for fd, stream in streams.items() if stream is not None}


def _sink(stream: ByteSink | asyncio.StreamReader | None) -> ByteSink:
    if stream is None or (
        isinstance(stream, asyncio.StreamReader) and not isinstance(stream, _Connection)
    ):
        return _Closed()
    return stream


async def _opened(
    ctx: ShellContext, state: State, name: str, mode: str
) -> ByteSink | asyncio.StreamReader:
    if ctx.has_bash and re.fullmatch(_TCP + r"[^/]+/\d{1,5}", name):
        return await _connect(ctx, name)
    path = ctx.path(name)
    if mode not in ("<", "<>", "<&"):
        return _open(ctx, state, path, mode)
    if mode == "<>" and not ctx.files.exists(path):
        ctx.files.write(path, b"", umask=ctx.umask)
    return FileReader(ctx, name)


def _open(ctx: ShellContext, state: State, path: str, mode: str) -> ByteSink:
    exists = ctx.files.exists(path)
    if exists and mode == ">" and "C" in state.options and not path.startswith("/dev/"):
        raise linux.error(linux.EEXIST, path=path)
    if not mode.endswith(">>") or not exists:
        ctx.files.write(path, b"", umask=ctx.umask)
    else:
        ctx.files.check_access(path, WRITE)
    return _FileSink(ctx, path)
