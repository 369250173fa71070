"""awk's I/O other than its main input: files and command pipes."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.patterns import Pattern
from podwire.emulator.userland.shell.awk.values import to_text
from podwire.emulator.userland.shell.batched_output import BatchedOutput
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.regex import compile_posix
from podwire.emulator.userland.shell.run import run_command

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.userland.shell.awk.values import Value
    from podwire.emulator.userland.shell.context import ShellContext

# The limit of a record; a program can join records to larger texts, but not read them.
MAX_RECORD_CHARS: Final = 8 * 1024 * 1024
# The limit of the texts for commands, which run when the program closes them.
MAX_WAITING_CHARS: Final = 32 * 1024 * 1024
# The limit of open files and commands, as of most processes.
MAX_STREAMS: Final = 1024


class Records:
    """Splits text into records; ``read`` returns the next bytes, none at the end."""

    def __init__(self, read: Callable[[], Awaitable[bytes]]) -> None:
        self._read = read
        self._text = ""
        self._at = 0
        self._is_ended = False

    async def next(self, separator: str) -> str | None:
        """The next record, None at the end; ``separator`` is the value of RS."""
        expression = _separator(separator)
        begin = self._at
        while True:
            found = expression.search(self._text, begin)
            # A separator at the end of the text can be longer than what has come of it.
            if found and (self._is_ended or len(separator) == 1 or found.end() < len(self._text)):
                record = self._text[self._at : found.start()]
                self._at = found.end()
                if separator or record:
                    return record
                begin = self._at
                continue
            if self._is_ended:
                record, self._text, self._at = self._text[self._at :], "", 0
                return (record.removesuffix("\n") if not separator else record) or None
            data = await self._read()
            self._is_ended = not data
            rest = self._text[self._at :]
            begin = len(rest) if len(separator) == 1 else 0
            self._text, self._at = rest + data.decode("utf-8", "surrogateescape"), 0
            if len(self._text) > MAX_RECORD_CHARS + len(data):
                raise UsageError(f"a record of more than {MAX_RECORD_CHARS} characters")


@lru_cache(32)
def _separator(text: str) -> Pattern:
    if not text:
        return Pattern(r"\n\n+")
    if len(text) == 1:
        return Pattern(re.escape(text))
    return compile_posix(text, extended=True)


class Streams:
    """The open files and commands of one program, by name."""

    def __init__(self, ctx: ShellContext) -> None:
        self._ctx = ctx
        self.output = BatchedOutput(ctx.stdout)
        self._inputs: dict[tuple[str, str], Records] = {}
        # Texts for commands, which run when they are closed, and the names of files.
        self._commands: dict[str, list[str]] = {}
        self._files: dict[str, None] = {}
        self._waiting = 0

    async def read_stdin(self) -> bytes:
        """Flush the output, then read the next bytes of standard input."""
        await self.output.drain()
        return await self._ctx.read()

    async def read(self, mode: str, name: str, separator: str) -> str | None:
        """The next record of a file (``<``) or of a command's output (``|``)."""
        records = self._inputs.get((mode, name))
        if records is None:
            self._check_limit()
            if mode == "|":
                buffer = Buffer()
                await self.run(name, stdout=buffer)
                data = bytes(buffer.data)
            elif name in ("-", "/dev/stdin"):
                self._inputs[mode, name] = Records(self.read_stdin)
                return await self._inputs[mode, name].next(separator)
            else:
                data = self._ctx.files.read(self._ctx.path(name))
            records = self._inputs[mode, name] = Records(read_once(data))
        return await records.next(separator)

    def write(self, mode: str, name: str, text: str) -> None:
        """Write to a file (``>``, ``>>``) or a command (``|``)."""
        if mode == "|":
            if name not in self._commands:
                self._check_limit()
            self._commands.setdefault(name, []).append(text)
            self._waiting += len(text)
            if self._waiting > MAX_WAITING_CHARS:
                raise UsageError(f"more than {MAX_WAITING_CHARS} characters queued for commands")
        elif name in ("/dev/stdout", "-"):
            self.output.write(text)
        elif name == "/dev/stderr":
            self._ctx.err(text)
        else:
            if name not in self._files:
                self._check_limit()
                if mode == ">":
                    self._ctx.files.write(self._ctx.path(name), b"")
                self._files[name] = None
            data = text.encode("utf-8", "surrogateescape")
            self._ctx.files.write(self._ctx.path(name), data, append=True)

    async def close(self, name: str) -> float:
        """Close a file or command; returns its status, -1 if it is not open."""
        status = -1.0
        for mode in "<|":
            if self._inputs.pop((mode, name), None) is not None:
                status = 0.0
        if name in self._files:
            del self._files[name]
            status = 0.0
        if name in self._commands:
            text = "".join(self._commands.pop(name))
            self._waiting -= len(text)
            status = float(await self.run(name, text=text))
        return status

    async def close_all(self) -> None:
        """Run the commands that wait for their input."""
        for name in list(self._commands):
            await self.close(name)

    async def run(self, command: str, *, text: str = "", stdout: Buffer | None = None) -> int:
        """Run a command of the shell."""
        await self.output.drain()
        reader = self._ctx.stdin
        if text:
            reader = asyncio.StreamReader()
            reader.feed_data(text.encode("utf-8", "surrogateescape"))
            reader.feed_eof()
        ctx = self._ctx.redirected(stdin=reader, stdout=stdout)
        return await run_command(replace(ctx, depth=ctx.depth + 1), ["sh", "-c", command])

    def _check_limit(self) -> None:
        if len(self._inputs) + len(self._commands) + len(self._files) >= MAX_STREAMS:
            raise UsageError(f"more than {MAX_STREAMS} open files")


def read_once(data: bytes) -> Callable[[], Awaitable[bytes]]:
    """A reader of these bytes."""
    parts = [data]

    async def read() -> bytes:
        return parts.pop() if parts else b""

    return read


def name_of(value: Value) -> str:
    """The name of a file or command."""
    name = to_text(value)
    if not name:
        raise UsageError("expression for a file or command is empty")
    return name
